/**
 * Keeps a worker's in-memory copy (the window) of the first tasks of one shard up to date. A shard
 * is a partition of a queue's waiting tasks. The follower reads the first page of the shard, and
 * then watches the shard from that revision. `ReadyFeed` applies the events to the window, and
 * reads more when the window runs low.
 *
 * Three kinds of tasks stay out of the window: those in another worker's share of the shard, those
 * that this worker cannot run (`skipped`), and for a short time the retries of tasks that have
 * failed here (`#hidden`), so that another worker gets them.
 *
 * If the store is unreachable, `run` throws and the caller runs it again.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import type { ReadyEntry } from "../../broker/moves/take.ts";
import { RangeFollower } from "../../coordination/follower.ts";
import { afterKey } from "../../store/range.ts";
import type { Entry, KeyRange, RangePage, Revision, WatchBatch } from "../../store/store.ts";
import { shardPrefix, shardRange } from "../../task/keys/ready-keys.ts";
import { type FeedDeps, ReadyFeed } from "./ready-feed.ts";
import type { ReadyWindow } from "./ready-window.ts";
import { retrySoon } from "./retry-soon.ts";

interface ShardDeps extends FeedDeps {
  readonly runtime: Runtime;
  readonly capacity: number;
  /** Whether a task is in the share of the shard that this follower is responsible for. */
  includes(entry: ReadyEntry): boolean;
  /** For how long a task stays out of the window, because it is left to other workers. */
  leftToOthersMs(entry: ReadyEntry): number;
  /** Called with the revision of each batch of events that may change which task is next. */
  onChangeAt(revision: Revision): void;
}

/** The first entries of a shard. */
export interface ShardHead {
  readonly entries: readonly Entry[];
  /** Every entry of the shard below this key is in `entries`. */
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
  /** The key prefix of the shard. */
  readonly prefix: string;
  /** The revision up to which it knows of changes. */
  revision: Revision = 0;
  /** When tasks last left the window without this worker having taken them, and how many. */
  takenByOthers: { readonly at: number; readonly count: number } = { at: -Infinity, count: 0 };
  /** About how many tasks wait that this worker cannot run. */
  skipped = 0;
  readonly #deps: ShardDeps;
  readonly #feed: ReadyFeed;
  readonly #follower = new RangeFollower();
  readonly #retrySoon: () => void;
  /** The timers of the hidden tasks, by key. */
  readonly #hidden = new Map<string, CancelTimer>();
  #initialHead: FirstHead | undefined;

  /** If the caller has read the shard's `head` already, the follower begins without a read. */
  constructor(deps: ShardDeps, queue: string, shard: number, head?: FirstHead) {
    this.#initialHead = head;
    this.#deps = deps;
    this.queue = queue;
    this.prefix = shardPrefix(queue, shard);
    const knows = (entry: ReadyEntry) => this.#admit(entry);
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
    return this.#follower.run(range, signal, async (passSignal) => {
      await this.#restart(passSignal);
      if (passSignal.aborted) return;
      const options = { after: this.revision, signal: passSignal };
      for await (const batch of this.#deps.store.watch(range, options)) this.#apply(batch);
    });
  }

  /** Reads the shard again from its start, so that skipped tasks are looked at again. */
  rescan(): void {
    this.#follower.relist();
  }

  /** Returns whether a task enters the window now. If not, it may be `skipped` or hidden. */
  #admit(entry: ReadyEntry): boolean {
    if (!this.#deps.includes(entry)) return false;
    if (this.#deps.knows(entry)) return !this.#hideIfLeftToOthers(entry);
    this.skipped += 1;
    return false;
  }

  #apply({ events, revision }: WatchBatch): void {
    const { runtime, changed, onChangeAt, onQueued } = this.#deps;
    this.revision = revision;
    let mayChangeNext = false;
    let takenCount = 0;
    for (const event of events) {
      const affectsWindow = this.#feed.apply(event);
      mayChangeNext ||= affectsWindow;
      if (event.type === "put") {
        onQueued?.(event.entry);
        continue;
      }
      this.#forgetHidden(event.key);
      // If the task was still in the window, someone else has removed it. Any other deletion may
      // be that of a skipped task.
      if (affectsWindow) takenCount += 1;
      else if (this.skipped > 0) this.skipped -= 1;
    }
    if (takenCount > 0) this.takenByOthers = { at: runtime.clock.monotonic(), count: takenCount };
    if (!mayChangeNext) return;
    onChangeAt(revision);
    changed();
  }

  /** Replaces the content of the window. Until the head has been read, the old content is used. */
  async #restart(signal: AbortSignal): Promise<void> {
    const { store, changed } = this.#deps;
    const { range, capacity } = this.window;
    const first = this.#initialHead;
    let head = first instanceof Promise ? await within(first, { signals: [signal] }) : first;
    if (signal.aborted) return;
    this.#initialHead = undefined;
    head ??= headIn(await store.range(range, { limit: capacity }), range);
    this.revision = head.revision;
    this.skipped = 0;
    this.#feed.restart();
    this.window.extend(head.horizon);
    for (const entry of head.entries) this.#feed.insert(entry);
    // The caller need not be notified of a head that it has read and passed in itself.
    if (head !== first) changed();
  }

  /**
   * Returns whether the task must stay out of the window for now. If so, a timer checks again and
   * then inserts it, unless the task is deleted first.
   */
  #hideIfLeftToOthers(entry: ReadyEntry): boolean {
    const ms = this.#deps.leftToOthersMs(entry);
    this.#forgetHidden(entry.key);
    if (ms === 0) return false;
    const show = () => {
      if (this.#hideIfLeftToOthers(entry)) return;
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

  /** Reads further tasks into the window, unless it has all of them or is well filled. */
  refill(): Promise<void> {
    return this.#feed.refill();
  }

  /** Refills in the background. After a failure, `changed` is called so that the worker retries. */
  refillSoon(): void {
    if (this.#feed.isLow) this.refill().catch(this.#retrySoon);
  }
}
