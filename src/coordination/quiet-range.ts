import type { KeyRange, Revision, Store } from "../store/store.ts";
import { firstChange, untilKeys } from "./until-keys.ts";

/**
 * Tells a periodic reader that a range has not changed since its last read, so that it can skip the
 * next one. The watch ends at the first change, so a busy range costs one batch for each read.
 *
 * On a store whose watches can lose events, a range is never quiet.
 */
export class QuietRange {
  readonly #store: Store;
  readonly #range: KeyRange;
  #isQuiet = false;

  constructor(store: Store, range: KeyRange) {
    this.#store = store;
    this.#range = range;
  }

  /** Whether no change has arrived since the last read. */
  get isQuiet(): boolean {
    return this.#isQuiet;
  }

  /** Notes that the range was read at `revision` or later. Watches it until `signal` aborts. */
  readAt(revision: Revision, signal: AbortSignal): void {
    if (this.#isQuiet || !this.#store.hasLosslessWatches) return;
    this.#isQuiet = true;
    // After an error, the next read reports what is wrong.
    const end = () => {
      this.#isQuiet = false;
    };
    untilKeys(this.#store, [this.#range], { after: revision, signal }, firstChange).then(end, end);
  }
}
