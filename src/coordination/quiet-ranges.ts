import type { KeyRange, Revision, Store, WatchBatch, WatchOptions } from "../store/store.ts";
import { heartbeatOf } from "./heartbeats.ts";
import { untilKeys } from "./until-keys.ts";

/**
 * Tells a periodic reader that some ranges have not changed since its last read, so that it can
 * skip the next one. A watch ends at its first change, so a busy range costs one batch a read.
 */
export class QuietRanges {
  readonly #store: Store;
  readonly #ranges: readonly KeyRange[];
  readonly #options: Pick<WatchOptions, "background" | "check">;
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
      // After an error, the next read reports what is wrong.
      const end = () => this.#quiet.delete(range);
      const wait = { ...this.#options, after: revision, signal };
      untilKeys(this.#store, [range], wait, change).then(end, end);
    }
  }
}
