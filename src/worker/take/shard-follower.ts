/**
 * Keeps the window of one shard up to date while this worker follows the shard: reads the shard's
 * head, then watches it from an earlier revision (`ready-feed.ts`).
 *
 * Every 30 s the shard is read afresh (`rounds.ts`), unless nothing waits in any queue of this
 * worker. Reads that began earlier are void then. If the store is away, the surrounding loop
 * restarts this one, and a failed `refill` is asked for again.
 */

import type { Runtime } from "../../base/async/loop.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import type { ReadyEntry } from "../../broker/moves/take.ts";
import type { Entry, Revision } from "../../store/store.ts";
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
  /** Whether a task is in the part of the shard that is followed. */
  includes(entry: ReadyEntry): boolean;
  /** For how long a task stays out of the window, because it is left to other workers. */
  hiddenMs(entry: ReadyEntry): number;
  /** Called with each revision at which tasks were seen. */
  seen(revision: Revision): void;
}

/** The first entries of a shard. */
export interface ShardHead {
  readonly entries: readonly Entry[];
  /** Every entry below this key is among them. */
  readonly horizon: string;
  readonly revision: Revision;
}

/** Follows one shard. */
export class ShardFollower {
  readonly queue: string;
  /** The revision up to which it knows of changes. */
  revision: Revision = 0;
  /** When tasks last left the window that this worker had not taken, and how many. */
  takenByOthers: { readonly at: number; readonly count: number } = { at: -Infinity, count: 0 };
  /** The number of tasks that this worker cannot run. */
  skipped = 0;
  readonly #deps: ShardDeps;
  readonly #feed: ReadyFeed;
  readonly #rounds: Rounds;
  /** The timers of the hidden tasks, by key. */
  readonly #hidden = new Map<string, CancelTimer>();
  #head: ShardHead | undefined;

  /** With a `head` that has just been read, the first round needs no read. */
  constructor(deps: ShardDeps, queue: string, shard: number, head?: ShardHead) {
    this.#head = head;
    this.#deps = deps;
    this.queue = queue;
    const knows = (entry: ReadyEntry) => {
      if (!deps.includes(entry)) return false;
      if (deps.knows(entry)) return !this.#hide(entry);
      this.skipped += 1;
      return false;
    };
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
    const { store, runtime, changed, seen } = this.#deps;
    const after = await this.#restart();
    this.revision = after;
    for await (const { events, revision } of store.watch(this.window.range, { after, signal })) {
      this.revision = revision;
      let isNews = false;
      let count = 0;
      for (const event of events) {
        if (event.type === "delete") this.#forgetHidden(event.key);
        if (!this.#feed.apply(event)) continue;
        isNews = true;
        if (event.type === "delete") count += 1;
      }
      if (count > 0) this.takenByOthers = { at: runtime.clock.monotonic(), count };
      if (isNews) seen(revision);
      if (isNews) changed();
    }
  }

  /** Fills the window afresh, and returns the revision from which to watch. */
  async #restart(): Promise<Revision> {
    const head = this.#head;
    this.#head = undefined;
    const after = head?.revision ?? (await currentRevision(this.#deps.store));
    this.#feed.restart(after);
    if (head) {
      this.window.extend(head.horizon);
      for (const entry of head.entries) this.#feed.insert(entry);
    } else await this.refill();
    return after;
  }

  /** Returns whether the task is hidden. It enters the window later, unless it is gone by then. */
  #hide(entry: ReadyEntry): boolean {
    const ms = this.#deps.hiddenMs(entry);
    this.#forgetHidden(entry.key);
    if (ms === 0) return false;
    const show = () => {
      if (this.#hide(entry)) return;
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
