import { isSingleKey, type KeyRange } from "./range.ts";

/** So many ranges are cheaper to compare with each key than a set is to build. */
const SCANNED_MAX = 16;

/**
 * The keys that some revisions have changed, for a process with many watches. Each workflow that
 * waits in memory watches single keys, so comparing all watches with all keys would be quadratic.
 */
export class ChangedKeys {
  readonly #list: () => Iterable<string>;
  #keys: Set<string> | undefined;
  #asked = 0;

  /** `list` is called at most once, and only if there are many watches. */
  constructor(list: () => Iterable<string>) {
    this.#list = list;
  }

  /** False only if no key is in the range. Otherwise the caller has to compare the keys itself. */
  mayTouch(range: KeyRange): boolean {
    this.#asked += 1;
    if (this.#asked <= SCANNED_MAX || !isSingleKey(range)) return true;
    this.#keys ??= new Set(this.#list());
    return this.#keys.has(range.start);
  }
}
