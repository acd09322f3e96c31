import type { Clock } from "../../base/time/clock.ts";
import { QuietRanges } from "../../coordination/quiet-ranges.ts";
import type { KeyRange, Store } from "../../store/store.ts";
import { currentRevision } from "./current-revision.ts";

/** Returns for how long another audit is needless unless the ranges change. */
type Audit = () => Promise<number>;

/** A periodic audit of some ranges, which is skipped while it would find nothing new. */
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
    let restMs = 0;
    try {
      const revision = await currentRevision(this.#store);
      restMs = await audit();
      if (restMs > 0) this.#ranges.readAt(revision, signal);
    } finally {
      this.#dueAt = Math.min(this.#dueAt, this.#clock.monotonic() + restMs);
    }
  }
}
