import type { KeyRange, Revision, Store, WatchBatch, WatchOptions } from "../store/store.ts";
import { heartbeatOf } from "./heartbeats.ts";
import { untilKeys } from "./until-keys.ts";

/**
 * Lets code that reads some key ranges periodically skip a read when nothing has changed.
 *
 * After each read, the caller calls `readAt`, which watches the ranges. A range is *quiet* until
 * its watch delivers a change, and the caller may skip its reads while `areQuiet` is true. Each
 * watch ends at its first change, so a busy range costs only one batch of events per read. The
 * heartbeat key, which the Beat rewrites periodically in some ranges, does not count as a change.
 */
export class QuietRanges {
  readonly #store: Store;
  readonly #ranges: readonly KeyRange[];
  readonly #options: Pick<WatchOptions, "background" | "check">;
  /** The ranges that are being watched, and have not changed so far. */
  readonly #quiet = new Set<KeyRange>();

  constructor(
    store: Store,
    ranges: readonly KeyRange[],
    options: Pick<WatchOptions, "background" | "check"> = {},
  ) {
    this.#store = store;
    this.#ranges = ranges;
    this.#options = options;
  }

  /** Whether no change has arrived since the last read, apart from heartbeats. */
  get areQuiet(): boolean {
    return this.#quiet.size === this.#ranges.length;
  }

  /** Notes a read of the ranges at `revision` or later, and watches them until `signal` aborts. */
  readAt(revision: Revision, signal: AbortSignal): void {
    for (const range of this.#ranges) {
      if (this.#quiet.has(range)) continue;
      this.#quiet.add(range);
      const heartbeat = heartbeatOf(range);
      const change = ({ events }: WatchBatch) => events.find(({ key }) => key !== heartbeat);
      // A failed watch counts as a change, so the caller reads again and sees any lasting error.
      const end = () => this.#quiet.delete(range);
      const wait = { ...this.#options, after: revision, signal };
      untilKeys(this.#store, [range], wait, change).then(end, end);
    }
  }
}
