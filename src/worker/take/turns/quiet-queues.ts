import { onAbort } from "../../../base/async/aborted.ts";
import type { Clock } from "../../../base/time/clock.ts";
import { QuietRange } from "../../../coordination/quiet-range.ts";
import type { Revision, Store } from "../../../store/store.ts";
import { readyRange } from "../../../task/keys/ready-keys.ts";
import type { ShardToRead } from "./shard-search.ts";

/** Busy queues are watched again only this often, because each watch receives a batch of tasks. */
const WATCH_EVERY_MS = 10_000;

/** Knows whether another search of some shards would find the same as the last one. */
export class QuietQueues {
  readonly #clock: Clock;
  readonly #ranges: readonly QuietRange[];
  readonly #ending = new AbortController();
  #watchedAt: number;

  constructor(store: Store, clock: Clock, shards: readonly ShardToRead[], ends: AbortSignal) {
    const queues = new Set(shards.map(({ queue }) => queue));
    this.#clock = clock;
    this.#ranges = Array.from(queues, (queue) => new QuietRange(store, readyRange(queue)));
    this.#watchedAt = clock.monotonic();
    const forget = onAbort(ends, () => this.end());
    onAbort(this.#ending.signal, forget);
  }

  /** Whether no task has entered or left their queues since the last search. */
  get areQuiet(): boolean {
    return this.#ranges.every(({ isQuiet }) => isQuiet);
  }

  /** Notes a search that has read them at `revision` or later. */
  searchedAt(revision: Revision): void {
    const now = this.#clock.monotonic();
    if (now < this.#watchedAt + WATCH_EVERY_MS) return;
    this.#watchedAt = now;
    for (const range of this.#ranges) range.readAt(revision, this.#ending.signal);
  }

  /** Ends the watches. */
  end(): void {
    this.#ending.abort();
  }
}
