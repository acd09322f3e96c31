import { inRange, type KeyRange } from "../range.ts";
import type { Revision } from "../store.ts";

/** So many revisions are remembered, for watches that start in the recent past. */
const REVISIONS_MAX = 1_000;

/** The keys that recent revisions may have changed, from hints and this process's own commits. */
export class RecentKeys {
  /** A ring, by revision. */
  #slots: { readonly revision: Revision; readonly keys: readonly string[] }[] = [];

  add(revision: Revision, keys: readonly string[]): void {
    this.#slots[revision % REVISIONS_MAX] = { revision, keys };
  }

  has(revision: Revision): boolean {
    return this.#keysOf(revision) !== undefined;
  }

  clear(): void {
    this.#slots = [];
  }

  /** The last revision up to which `range` is known to be as it was at `after`. */
  unchangedUntil(range: KeyRange, after: Revision): Revision {
    let until = after;
    while (this.#keysOf(until + 1)?.every((key) => !inRange(range, key))) until += 1;
    return until;
  }

  /** Whether a known revision above `after`, up to `until`, has a key in `range`. */
  concerns(range: KeyRange, after: Revision, until: Revision): boolean {
    for (let revision = after + 1; revision <= until; revision += 1) {
      if (this.#keysOf(revision)?.some((key) => inRange(range, key))) return true;
    }
    return false;
  }

  #keysOf(revision: Revision): readonly string[] | undefined {
    const slot = this.#slots[revision % REVISIONS_MAX];
    return slot?.revision === revision ? slot.keys : undefined;
  }
}
