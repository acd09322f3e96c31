/**
 * An *audit* is a periodic check that reads whole key ranges, such as the search for tasks whose
 * worker has died. On an idle store these reads would be wasted. So after an audit this class
 * watches the ranges, and skips further audits until a key changes or a time limit passes.
 */

import type { Clock } from "../../base/time/clock.ts";
import { QuietRanges } from "../../coordination/quiet-ranges.ts";
import type { KeyRange, Store } from "../../store/store.ts";
import { currentRevision } from "./current-revision.ts";

/** Performs the check. Resolves to the time in ms for which it may be skipped if no key changes. */
type Audit = () => Promise<number>;

/** Skips a periodic check of some key ranges while watches show that they have not changed. */
export class AuditWhenChanged {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #ranges: QuietRanges;
  /** The monotonic time from which an audit runs even without a change. */
  #dueAt = Number.NEGATIVE_INFINITY;

  constructor(store: Store, clock: Clock, ranges: readonly KeyRange[]) {
    this.#store = store;
    this.#clock = clock;
    this.#ranges = new QuietRanges(store, ranges);
  }

  /** Keeps the next audit from being skipped. */
  require(): void {
    this.#dueAt = Number.NEGATIVE_INFINITY;
  }

  /** Runs the audit if it is needed. `signal` ends the watches. Throws what the audit throws. */
  async run(signal: AbortSignal, audit: Audit): Promise<void> {
    if (signal.aborted || (this.#ranges.areQuiet && this.#clock.monotonic() < this.#dueAt)) return;
    // Reset first, so that a call of `require` during the audit survives the `Math.min` below.
    this.#dueAt = Number.POSITIVE_INFINITY;
    let skipMs = 0;
    try {
      const revision = await currentRevision(this.#store);
      skipMs = await audit();
      if (skipMs > 0) this.#ranges.readAt(revision, signal);
    } finally {
      this.#dueAt = Math.min(this.#dueAt, this.#clock.monotonic() + skipMs);
    }
  }
}
