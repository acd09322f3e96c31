/**
 * Keeps the window of one shard up to date while this worker prefers the shard: reads the shard's
 * head, then watches it from an earlier revision (`ready-feed.ts`).
 *
 * Every 30 s the shard is read afresh (`rounds.ts`), unless nothing waits in any queue of this
 * worker. Reads that began earlier are void then. If the store is away, the surrounding loop
 * restarts this one, and a failed `refill` is asked for again.
 */

import type { Runtime } from "../../base/async/loop.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import type { ReadyEntry } from "../../broker/moves/take.ts";
import type { Revision } from "../../store/store.ts";
import { shardRange } from "../../task/keys/ready-keys.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { type FeedDeps, ReadyFeed } from "./ready-feed.ts";
import type { ReadyWindow } from "./ready-window.ts";
import { Rounds } from "./rounds.ts";

const RESCAN_MS = 30_000;

/** Context of a {@link ShardFollower}. */
interface ShardDeps extends FeedDeps {
  readonly runtime: Runtime;
  /** Whether no task waits in any queue of this worker; the answer may be cached. */
  nothingWaits(): Promise<boolean>;
  readonly capacity: number;
  /** For how long a task stays out of the window, because it is left to other workers. */
  hiddenMs(entry: ReadyEntry): number;
}

/** Follows one shard. */
export class ShardFollower {
  readonly queue: string;
  /** The revision up to which it knows of changes. */
  revision: Revision = 0;
  readonly #deps: ShardDeps;
  readonly #feed: ReadyFeed;
  readonly #rounds: Rounds;
  /** The timers of the hidden tasks, by key. */
  readonly #hidden = new Map<string, CancelTimer>();

  constructor(deps: ShardDeps, queue: string, shard: number) {
    this.#deps = deps;
    this.queue = queue;
    const knows = (entry: ReadyEntry) => deps.knows(entry) && !this.#hide(entry);
    this.#feed = new ReadyFeed({ ...deps, knows }, shardRange(queue, shard), deps.capacity);
    const isIdle = () => this.window.size === 0 && deps.nothingWaits();
    this.#rounds = new Rounds(deps.runtime, this.window.range, RESCAN_MS, isIdle);
  }

  /** The tasks of the shard that may be taken. */
  get window(): ReadyWindow {
    return this.#feed.window;
  }

  /** Follows until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) await this.#rounds.next(signal, (ends) => this.#follow(ends));
  }

  /** Reads the shard afresh. */
  rescan(): void {
    this.#rounds.end();
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const { store, changed } = this.#deps;
    const after = await currentRevision(store);
    this.#feed.restart(after);
    await this.refill();
    this.revision = after;
    for await (const { events, revision } of store.watch(this.window.range, { after, signal })) {
      this.revision = revision;
      let isNews = false;
      for (const event of events) {
        if (event.type === "delete") this.#forgetHidden(event.key);
        isNews = this.#feed.apply(event) || isNews;
      }
      if (isNews) changed();
    }
  }

  /** Returns whether the task is hidden. It enters the window later, unless it is gone by then. */
  #hide(entry: ReadyEntry): boolean {
    const ms = this.#deps.hiddenMs(entry);
    this.#forgetHidden(entry.key);
    if (ms === 0) return false;
    const show = () => {
      this.#hidden.delete(entry.key);
      if (this.window.wants(entry)) this.window.insert(entry);
      this.#deps.changed();
    };
    this.#hidden.set(entry.key, this.#deps.runtime.clock.after(ms, show));
    return true;
  }

  #forgetHidden(key: string): void {
    if (this.#hidden.size === 0) return;
    this.#hidden.get(key)?.();
    this.#hidden.delete(key);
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
    if (this.#feed.isLow) this.#rounds.retryAfter(this.refill(), this.#deps.changed);
  }
}
