/**
 * Keeps the window of one shard up to date while this worker follows the shard: reads the shard's
 * head, then watches it from there (`ready-feed.ts`).
 *
 * If the store is away, the surrounding loop restarts this one, and a failed `refill` is asked for
 * again.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import type { ReadyEntry } from "../../broker/moves/take.ts";
import { RangeFollower } from "../../coordination/follower.ts";
import { afterKey } from "../../store/range.ts";
import type { Entry, KeyRange, RangePage, Revision, WatchBatch } from "../../store/store.ts";
import { shardRange } from "../../task/keys/ready-keys.ts";
import { type FeedDeps, ReadyFeed } from "./ready-feed.ts";
import type { ReadyWindow } from "./ready-window.ts";
import { retrySoon } from "./retry-soon.ts";

interface ShardDeps extends FeedDeps {
  readonly runtime: Runtime;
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

/** The head of a range, from its first page. */
export function headIn({ entries, more, revision }: RangePage, range: KeyRange): ShardHead {
  const last = entries.at(-1);
  return { entries, revision, horizon: more && last ? afterKey(last.key) : range.end };
}

/** A head that has just been read, or a read under way that may yield one. */
type FirstHead = ShardHead | Promise<ShardHead | undefined>;

/** Follows one shard. */
export class ShardFollower {
  readonly queue: string;
  /** The revision up to which it knows of changes. */
  revision: Revision = 0;
  /** When tasks last left the window that this worker had not taken, and how many. */
  takenByOthers: { readonly at: number; readonly count: number } = { at: -Infinity, count: 0 };
  /** About how many tasks wait that this worker cannot run. */
  skipped = 0;
  readonly #deps: ShardDeps;
  readonly #feed: ReadyFeed;
  readonly #follower = new RangeFollower();
  readonly #retrySoon: () => void;
  /** The timers of the hidden tasks, by key. */
  readonly #hidden = new Map<string, CancelTimer>();
  #head: FirstHead | undefined;

  /** With a `head`, it begins without a read. */
  constructor(deps: ShardDeps, queue: string, shard: number, head?: FirstHead) {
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
    this.#retrySoon = retrySoon(deps.runtime.clock, deps.changed);
  }

  /** The tasks of the shard that may be taken. */
  get window(): ReadyWindow {
    return this.#feed.window;
  }

  /** Follows until `signal` aborts; throws what the store throws. */
  run(signal: AbortSignal): Promise<void> {
    const { range } = this.window;
    return this.#follower.run(range, signal, async (ends) => {
      await this.#restart(ends);
      if (ends.aborted) return;
      const options = { after: this.revision, signal: ends };
      for await (const batch of this.#deps.store.watch(range, options)) this.#apply(batch);
    });
  }

  rescan(): void {
    this.#follower.relist();
  }

  #apply({ events, revision }: WatchBatch): void {
    const { runtime, changed, seen } = this.#deps;
    this.revision = revision;
    let isNew = false;
    let count = 0;
    for (const event of events) {
      const matters = this.#feed.apply(event);
      isNew ||= matters;
      if (event.type === "put") continue;
      this.#forgetHidden(event.key);
      if (matters) count += 1;
      else if (this.skipped > 0) this.skipped -= 1;
    }
    if (count > 0) this.takenByOthers = { at: runtime.clock.monotonic(), count };
    if (isNew) seen(revision);
    if (isNew) changed();
  }

  /** Replaces the content of the window. Until the head has been read, the old one is in use. */
  async #restart(signal: AbortSignal): Promise<void> {
    const { store, changed } = this.#deps;
    const { range, capacity } = this.window;
    const given = this.#head;
    let head = given instanceof Promise ? await within(given, { signals: [signal] }) : given;
    if (signal.aborted) return;
    this.#head = undefined;
    head ??= headIn(await store.range(range, { limit: capacity }), range);
    this.revision = head.revision;
    this.skipped = 0;
    this.#feed.restart();
    this.window.extend(head.horizon);
    for (const entry of head.entries) this.#feed.insert(entry);
    if (head !== given) changed();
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

  /** Reads beyond the horizon, unless the window is complete or well filled. */
  refill(): Promise<void> {
    return this.#feed.refill();
  }

  /** Refills in the background; after a failure, `changed` is called to ask again. */
  refillSoon(): void {
    if (this.#feed.isLow) this.refill().catch(this.#retrySoon);
  }
}
