/**
 * Keeps the window of a range of the ready index filled: applies the events of a watch, and reads
 * more when the window runs low. The window's *horizon* is the key up to which the range was read.
 * Tasks of kinds that this worker does not know are skipped and left to other workers. Foreign and
 * damaged entries are reported and skipped. The more is skipped, the further a read goes.
 *
 * Reads and the watch overtake each other. A task that is put beyond the horizon during a read may
 * be missing from its pages, so the horizon moves no further than that task. If the watch reports a
 * deletion before the page with that entry arrives, the window gets a stale entry, which is
 * harmless.
 */
import type { ReadyEntry } from "../../broker/moves/take.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import type { KeyRange } from "../../store/range.ts";
import type { Entry, Store, WatchEvent } from "../../store/store.ts";
import { readReady } from "./read-ready.ts";
import { ReadyScan } from "./ready-scan.ts";
import { ReadyWindow } from "./ready-window.ts";

/** Dependencies of a {@link ReadyFeed}. */
export interface FeedDeps {
  readonly store: Store;
  /** Whether this worker can run tasks of that kind. */
  knows(entry: ReadyEntry): boolean;
  /** Called after each refill. */
  changed(): void;
}

/** Fills the window of one range. */
export class ReadyFeed {
  readonly window: ReadyWindow;
  readonly #deps: FeedDeps;
  /** Created by the first read: most subqueues are known without one. */
  #scan: ReadyScan | undefined;
  #scanning: Promise<void> | undefined;
  /** Least size of the next read; it grows while reads find only entries to skip. */
  #readSizeMin = 0;
  /** The result of a scan that began before the last restart is dropped. */
  #restarts = 0;
  /** The smallest key put beyond the horizon since the current scan started. */
  #putBeyond: string | undefined;

  constructor(deps: FeedDeps, range: KeyRange, capacity: number) {
    this.#deps = deps;
    this.window = new ReadyWindow(range, capacity);
  }

  /** Whether the window needs a refill. */
  get isLow(): boolean {
    return !this.window.complete && this.window.size * 2 < this.window.capacity;
  }

  /** Starts afresh, once the revision is known after which the watch begins. */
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
      if (this.#scanning === scanning) this.#scanning = undefined;
    });
    this.#scanning = scanning;
    return scanning;
  }

  /**
   * Applies an event of the watch. Returns whether it may matter for the next take: most deletions
   * only confirm this worker's own takes.
   */
  apply(event: WatchEvent): boolean {
    if (event.type === "delete") return !!this.window.remove(event.key, event.modRevision);
    this.insert(event.entry);
    return true;
  }

  /** Adds an entry if it belongs in the window; `read`: the same, if it was decoded already. */
  insert(entry: Entry, read?: ReadyEntry): void {
    if (!this.window.wants(entry)) {
      if (entry.key >= this.window.horizon) this.#noteBeyond(entry);
      return;
    }
    const ready = read ?? readReady(entry);
    if (ready && this.#deps.knows(ready)) this.window.insert(ready);
  }

  async #readMore(restarts: number): Promise<void> {
    const { horizon, capacity, size } = this.window;
    this.#putBeyond = undefined;
    const wanted = Math.max(capacity - size, this.#readSizeMin);
    this.#scan ??= new ReadyScan(this.#deps.store, this.window.range);
    const page = await this.#scan.next(horizon, wanted, this.window.beyond);
    // The page is useless if the window was restarted or had to drop its end meanwhile.
    if (this.#restarts === restarts && this.window.horizon === horizon) {
      const left = (this.window.beyond ?? 0) - page.entries.length;
      // An estimate that is used up before the end was wrong.
      this.window.extend(firstOf(page.horizon, this.#putBeyond), left > 0 ? left : undefined);
      for (const entry of page.entries) this.insert(entry);
      const passedAll = page.entries.length > 0 && this.window.size === size;
      this.#readSizeMin = passedAll ? Math.min(2 * wanted, RANGE_LIMIT_MAX) : 0;
    }
    this.#deps.changed();
  }

  #noteBeyond({ key }: Entry): void {
    this.window.countBeyond();
    if (this.#putBeyond === undefined || key < this.#putBeyond) this.#putBeyond = key;
  }
}

function firstOf(key: string, other: string | undefined): string {
  return other !== undefined && other < key ? other : key;
}
