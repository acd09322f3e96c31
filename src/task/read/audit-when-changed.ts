import type { Clock } from "../../base/time/clock.ts";
import { QuietRanges } from "../../coordination/quiet-ranges.ts";
import type { KeyRange, Store } from "../../store/store.ts";
import { currentRevision } from "./current-revision.ts";

/** Resolves to how many ms the next audit can be skipped, as long as the ranges do not change. */
type Audit = () => Promise<number>;

/** Skips a periodic check of some key ranges while watches show that they have not changed. */
export class AuditWhenChanged {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #ranges: QuietRanges;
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
