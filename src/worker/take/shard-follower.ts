/**
 * Keeps the window of one shard up to date while this worker prefers the shard: reads the shard's
 * head, then watches it from an earlier revision (`ready-feed.ts`).
 *
 * Every 30 s the shard is read afresh, because old etcd versions can lose a watch event, and its
 * task must not wait for ever. Reads that began earlier are void then. While nothing waits in any
 * queue of this worker, there is nothing to read. If the store is away, the surrounding loop
 * restarts this one, and a failed `refill` is asked for again.
 */

import type { CancelTimer } from "../../base/clock.ts";
import { publish } from "../../base/events.ts";
import type { LoopWorld } from "../../base/loop.ts";
import type { Revision } from "../../store/store.ts";
import { HistoryLostError } from "../../store/store-errors.ts";
import { currentRevision } from "../../task/current-revision.ts";
import { shardRange } from "../../task/ready-keys.ts";
import { type FeedWorld, ReadyFeed } from "./ready-feed.ts";
import type { ReadyWindow } from "./ready-window.ts";

const RESCAN_MS = 30_000;
const RETRY_MS = 500;

/** Context of a {@link ShardFollower}. */
export interface ShardWorld extends FeedWorld {
  readonly world: LoopWorld;
  /** Whether no task waits in any queue of this worker; the answer may be cached. */
  nothingWaits(): Promise<boolean>;
  readonly capacity: number;
}

/** Follows one shard. */
export class ShardFollower {
  readonly queue: string;
  /** The revision up to which it knows of changes. */
  revision: Revision = 0;
  readonly #with: ShardWorld;
  readonly #feed: ReadyFeed;
  #round: AbortController | undefined;
  #retryDue = false;

  constructor(world: ShardWorld, queue: string, shard: number) {
    this.#with = world;
    this.queue = queue;
    this.#feed = new ReadyFeed(world, shardRange(queue, shard), world.capacity);
  }

  /** The tasks of the shard that may be taken. */
  get window(): ReadyWindow {
    return this.#feed.window;
  }

  /** Follows until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    const { store } = this.#with;
    const { range } = this.window;
    while (!signal.aborted) {
      const round = new AbortController();
      this.#round = round;
      const cancel = this.#endWhenDue(round);
      try {
        const after = await currentRevision(store);
        this.#feed.restart(after);
        await this.refill();
        this.revision = after;
        const ends = AbortSignal.any([signal, round.signal]);
        for await (const { events, revision } of store.watch(range, { after, signal: ends })) {
          this.revision = revision;
          let isNews = false;
          for (const event of events) isNews = this.#feed.apply(event) || isNews;
          if (isNews) this.#with.changed();
        }
      } catch (error) {
        if (!(error instanceof HistoryLostError)) throw error;
        publish("etask:watch:relisted", { range: range.start, reason: error.message });
      } finally {
        cancel();
      }
    }
  }

  /** Reads the shard afresh. */
  lookAgain(): void {
    this.#round?.abort();
  }

  /** Ends a round after a while, unless there is nothing to read. Returns how to cancel that. */
  #endWhenDue(round: AbortController): CancelTimer {
    const { clock, random } = this.#with.world;
    let cancel: CancelTimer = () => {};
    const wait = () => {
      cancel = clock.after(RESCAN_MS * (1 + random.next()), async () => {
        const again = cancel;
        const idle = this.window.size === 0 && (await this.#with.nothingWaits().catch(() => false));
        if (!idle) round.abort();
        else if (cancel === again) wait();
      });
    };
    wait();
    return () => {
      cancel();
      cancel = () => {};
    };
  }

  /** Reads on beyond the horizon, unless the window is complete or well filled. */
  refill(): Promise<void> {
    return this.#feed.refill();
  }

  /** Whether it is reading on; `changed` is called afterwards. */
  get refilling(): boolean {
    return this.#feed.refilling;
  }

  /** Refills in the background; after a failure, `changed` is called to ask again. */
  refillSoon(): void {
    if (!this.#feed.isLow) return;
    this.refill().catch(() => {
      if (this.#retryDue) return;
      this.#retryDue = true;
      this.#with.world.clock.after(RETRY_MS, () => {
        this.#retryDue = false;
        this.#with.changed();
      });
    });
  }
}
