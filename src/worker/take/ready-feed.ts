/**
 * Fills a window: a worker's in-memory copy of the first waiting tasks in a key range, which is
 * complete up to a key called the horizon (`ready-window.ts`). The owner of a feed passes it the
 * events of a watch, and calls `refill` to read beyond the horizon when the window runs low.
 *
 * Tasks that this worker cannot run are skipped and left to other workers. Damaged entries are
 * reported and skipped. If a read finds only entries to skip, the next one is twice as large.
 *
 * Reads and the watch run concurrently, which causes two races. A task that is added beyond the
 * horizon during a read may be missing from the read's result, so the horizon then advances only up
 * to that task. And if the watch reports a deletion before the read returns that entry, it is
 * removed again. The store would refuse to take it, but the attempt would use up its key's turn.
 */
import type { ReadyEntry } from "../../broker/moves/take.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import type { KeyRange } from "../../store/range.ts";
import type { Entry, Revision, Store, WatchEvent } from "../../store/store.ts";
import { readReady } from "./read-ready.ts";
import { ReadyScan } from "./ready-scan.ts";
import { ReadyWindow } from "./ready-window.ts";

/** Dependencies of a {@link ReadyFeed}. */
export interface FeedDeps {
  readonly store: Store;
  /** Whether this worker can run the task at all. */
  knows(entry: ReadyEntry): boolean;
  /** Called when there may be more to take, as after a refill. */
  changed(): void;
  /** Called by the owner of the watch with each task that it shows entering the range. */
  onQueued?(entry: Entry): void;
}

/** Fills the window of one range. */
export class ReadyFeed {
  readonly window: ReadyWindow;
  readonly #deps: FeedDeps;
  /** Created on first use, because most ranges of tasks with limits never need a further read. */
  #scan: ReadyScan | undefined;
  #scanning: Promise<void> | undefined;
  /** Least size of the next read; it grows while reads find only entries to skip. */
  #readSizeMin = 0;
  /** Counts the restarts. The result of a scan that began before the last one is dropped. */
  #restarts = 0;
  /** The smallest key that was added beyond the horizon since the current scan started. */
  #firstAddedBeyond: string | undefined;
  /** The revisions of the deletions beyond the horizon during the current scan, by key. */
  #deletedBeyond: Map<string, Revision> | undefined;

  constructor(deps: FeedDeps, range: KeyRange, capacity: number) {
    this.#deps = deps;
    this.window = new ReadyWindow(range, capacity);
  }

  /** Whether the window needs a refill. */
  get isLow(): boolean {
    return !this.window.complete && this.window.size * 2 < this.window.capacity;
  }

  /** Empties the window. Call it once the revision is known from which the watch begins. */
  restart(): void {
    this.#restarts += 1;
    this.#scanning = undefined;
    this.window.restart();
  }

  /** Reads beyond the horizon, unless the window is complete or well filled. */
  refill(): Promise<void> {
    // Before the watch has a start revision, everything read would have to be read again.
    if (this.#restarts === 0 || !this.isLow) return Promise.resolve();
    if (this.#scanning) return this.#scanning;
    const scanning = this.#readMore(this.#restarts).finally(() => {
      if (this.#scanning !== scanning) return;
      this.#scanning = undefined;
      this.#deletedBeyond = undefined;
    });
    this.#scanning = scanning;
    return scanning;
  }

  /**
   * Applies an event of the watch. Returns whether it may change which task is next. Most deletions
   * do not: they only confirm tasks that this worker has taken itself.
   */
  apply(event: WatchEvent): boolean {
    if (event.type === "delete") return !!this.remove(event.key, event.modRevision);
    this.insert(event.entry);
    return true;
  }

  /** Applies a deletion at `revision`. Returns the entry if it was in the window. */
  remove(key: string, revision: Revision): ReadyEntry | undefined {
    if (this.#scanning && key >= this.window.horizon) {
      this.#deletedBeyond ??= new Map();
      if (this.#deletedBeyond.size < RANGE_LIMIT_MAX) this.#deletedBeyond.set(key, revision);
    }
    return this.window.remove(key, revision);
  }

  /** Adds an entry if it belongs in the window. Pass `decoded` if it was decoded already. */
  insert(entry: Entry, decoded?: ReadyEntry): void {
    if (!this.window.wants(entry)) {
      if (entry.key < this.window.horizon) return;
      this.window.countBeyond();
      this.#firstAddedBeyond = smallerKey(entry.key, this.#firstAddedBeyond);
      return;
    }
    const ready = decoded ?? readReady(entry);
    if (ready && this.#deps.knows(ready)) this.window.insert(ready);
  }

  async #readMore(restarts: number): Promise<void> {
    const { horizon, capacity, size } = this.window;
    this.#firstAddedBeyond = undefined;
    const wanted = Math.max(capacity - size, this.#readSizeMin);
    this.#scan ??= new ReadyScan(this.#deps.store, this.window.range);
    const page = await this.#scan.next(horizon, wanted, this.window.beyond);
    // The page is useless if the window was restarted or had to drop its end meanwhile.
    if (this.#restarts === restarts && this.window.horizon === horizon) {
      const left = (this.window.beyond ?? 0) - page.entries.length;
      // `beyond` estimates the unread entries. If the page has used the estimate up, their number
      // is unknown from now on.
      this.window.extend(
        smallerKey(page.horizon, this.#firstAddedBeyond),
        left > 0 ? left : undefined,
      );
      for (const entry of page.entries) this.insert(entry);
      const skippedAll = page.entries.length > 0 && this.window.size === size;
      this.#readSizeMin = skippedAll ? Math.min(2 * wanted, RANGE_LIMIT_MAX) : 0;
      for (const [key, revision] of this.#deletedBeyond ?? []) this.window.remove(key, revision);
    }
    this.#deps.changed();
  }
}

function smallerKey(key: string, other: string | undefined): string {
  return other !== undefined && other < key ? other : key;
}
