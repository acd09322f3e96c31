import type { ReadyEntry } from "../../broker/moves/take.ts";
import { inRange, type KeyRange } from "../../store/range.ts";
import type { Revision } from "../../store/store.ts";
import { BATCH } from "../../task/define/internal-members.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { idlePrefix, readyOrder } from "../../task/keys/ready-keys.ts";
import { type EntryVersion, PickedEntries } from "./picked-entries.ts";
import type { TakingWindow } from "./taking-source.ts";

const SIZE_MIN = 32;
const SIZE_MAX = 512;

/** The capacity for the windows of a worker: four times what its slots and batches can hold. */
export function windowSize(concurrency: number, tasks: readonly RegisteredTask[]): number {
  const largestBatch = tasks.reduce((most, task) => Math.max(most, task[BATCH]?.size ?? 1), 1);
  return Math.min(SIZE_MAX, Math.max(SIZE_MIN, 4 * concurrency * largestBatch));
}

/**
 * A worker's in-memory copy of the first waiting tasks in one key range, such as a shard of a
 * queue. Keys sort in the order in which tasks start, so the window is a sorted list of the
 * smallest keys, at most `capacity` of them. `ready-feed.ts` fills it.
 *
 * The *horizon* is the key up to which the range has been read. Every task below it that this
 * worker may run is in the window, or was *picked*: removed so that the worker can take it. What
 * lies beyond is unknown, and is read when the window runs low. So memory does not grow with the
 * backlog, and a change beyond the horizon costs nothing.
 *
 * A stale entry starts nothing, because the store refuses to take it. If a task returns to the key
 * from which it was taken, its revision distinguishes it from a late event about the earlier entry.
 *
 * An order (`readyOrder`) is the end of a key, priority and age, which compares across windows.
 */
export class ReadyWindow implements TakingWindow {
  readonly range: KeyRange;
  #capacity: number;
  #entries: ReadyEntry[] = [];
  #horizon = "";
  #beyond: number | undefined;
  /** The orders of the horizon and of the first entry are cached, because each pick needs them. */
  #horizonOrder = "";
  #headOrder: string | undefined;
  /** The entry that `#headOrder` belongs to. */
  #headOfCachedOrder: ReadyEntry | undefined;
  /**
   * The entries that were picked lately, so that a late event does not bring them back. Created on
   * first use, because there may be many windows from which nothing is picked for long.
   */
  #picked: PickedEntries | undefined;

  constructor(range: KeyRange, capacity: number) {
    this.range = range;
    this.#capacity = capacity;
    this.#moveHorizon(range.start);
  }

  get size(): number {
    return this.#entries.length;
  }

  get capacity(): number {
    return this.#capacity;
  }

  grow(capacity: number): void {
    this.#capacity = Math.max(this.#capacity, capacity);
  }

  /** Number of its entries that are not idle; these come first. */
  get ordinaryCount(): number {
    return this.#lowerBound(idlePrefix(this.range.start));
  }

  /** Where the next scan starts. */
  get horizon(): string {
    return this.#horizon;
  }

  /**
   * Estimated number of entries beyond the horizon; `undefined` if unknown. Deletions there are not
   * counted.
   */
  get beyond(): number | undefined {
    return this.#beyond;
  }

  /** Notes an entry that was put beyond the horizon. */
  countBeyond(): void {
    if (this.#beyond !== undefined) this.#beyond += 1;
  }

  /** Whether nothing lies beyond the horizon, as far as is known. */
  get complete(): boolean {
    return this.#horizon >= this.range.end;
  }

  /** All tasks before this order have been read; `undefined` if the whole range has. */
  get knownBefore(): string | undefined {
    return this.complete ? undefined : this.#horizonOrder;
  }

  /** The first entry in taking order. */
  get head(): ReadyEntry | undefined {
    return this.#entries[0];
  }

  get headOrder(): string | undefined {
    const { head } = this;
    if (head !== this.#headOfCachedOrder) {
      this.#headOfCachedOrder = head;
      this.#headOrder = head && readyOrder(head.key);
    }
    return this.#headOrder;
  }

  /** Empties the window, so the next scan begins at the range's start. Picks are remembered. */
  restart(): void {
    this.#entries = [];
    this.#beyond = undefined;
    this.#moveHorizon(this.range.start);
  }

  /** Puts back a picked entry whose take has failed, unless it was deleted from the store since. */
  putBack(entry: ReadyEntry): void {
    if (!this.#picked?.wasDeleted(entry)) this.restore(entry);
  }

  /**
   * Like {@link putBack}, without the check for a deletion. The entry may have been picked from an
   * earlier window of this range.
   */
  restore(entry: ReadyEntry): void {
    this.drop(entry);
    if (this.wants(entry)) this.insert(entry);
  }

  /** Forgets that an entry was picked, so that it may return when the range is read afresh. */
  drop(entry: ReadyEntry): void {
    this.#picked?.forget(entry);
  }

  /** Whether an entry belongs in the window. */
  wants(entry: EntryVersion): boolean {
    if (!inRange(this.range, entry.key) || entry.key >= this.#horizon) return false;
    return !this.#picked?.has(entry);
  }

  /**
   * Inserts an entry that {@link wants} has accepted. If the window overflows, its last entry is
   * dropped, and the horizon moves back to that key.
   */
  insert(entry: ReadyEntry): void {
    const at = this.#lowerBound(entry.key);
    const existing = this.#entries[at];
    if (existing?.key !== entry.key) this.#entries.splice(at, 0, entry);
    else if (existing.modRevision < entry.modRevision) this.#entries[at] = entry;
    if (this.#entries.length <= this.#capacity) return;
    const dropped = this.#entries.pop();
    if (!dropped) return;
    this.#moveHorizon(dropped.key);
    this.countBeyond();
  }

  /** Applies a deletion at `revision`. Returns the entry if it was in the window. */
  remove(key: string, revision: Revision): ReadyEntry | undefined {
    this.#picked?.deleted(key, revision);
    const at = this.#lowerBound(key);
    const entry = this.#entries[at];
    if (entry?.key !== key || entry.modRevision >= revision) return undefined;
    this.#entries.splice(at, 1);
    return entry;
  }

  /** Its entries in taking order. */
  get entries(): readonly ReadyEntry[] {
    return this.#entries;
  }

  /** Picks the first entry: removes and returns it, so that the worker can take it in the store. */
  takeHead(): ReadyEntry | undefined {
    return this.takeAt(0);
  }

  takeAt(index: number): ReadyEntry | undefined {
    const entry = index === 0 ? this.#entries.shift() : this.#entries.splice(index, 1)[0];
    if (!entry) return undefined;
    this.#picked ??= new PickedEntries();
    this.#picked.add(entry);
    return entry;
  }

  /** Notes that a scan has seen everything below `horizon`, and that about `beyond` are left. */
  extend(horizon: string, beyond?: number): void {
    if (horizon <= this.#horizon) return;
    this.#moveHorizon(horizon);
    this.#beyond = this.complete ? 0 : beyond;
  }

  #moveHorizon(key: string): void {
    this.#horizon = key;
    this.#horizonOrder = readyOrder(key);
  }

  /** The index of the first entry whose key is not less than `key`. */
  #lowerBound(key: string): number {
    let low = 0;
    let high = this.#entries.length;
    // Most keys were just taken from the head, or are new and belong at the end.
    if (high === 0 || key <= (this.#entries[0] as ReadyEntry).key) return 0;
    if (key > (this.#entries[high - 1] as ReadyEntry).key) return high;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#entries[middle] as ReadyEntry).key < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
