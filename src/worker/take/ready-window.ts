import type { ReadyEntry } from "../../broker/moves/take.ts";
import { inRange, type KeyRange } from "../../store/range.ts";
import type { Revision } from "../../store/store.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { idlePrefix, readyOrder } from "../../task/keys/ready-keys.ts";
import { type EntryVersion, PickedEntries } from "./picked-entries.ts";
import type { TakingWindow } from "./taking-source.ts";

const SIZE_MIN = 32;
const SIZE_MAX = 512;

/** Capacity of the windows of a worker that runs these tasks: several times what it can take. */
export function windowSize(concurrency: number, tasks: readonly RegisteredTask[]): number {
  const together = tasks.reduce((most, { batch }) => Math.max(most, batch?.size ?? 1), 1);
  return Math.min(SIZE_MAX, Math.max(SIZE_MIN, 4 * concurrency * together));
}

/**
 * A bounded view of the head of one shard's ready index: its smallest keys, at most `capacity`.
 *
 * Every task below `horizon` that this worker may run is in the window or was taken from it. What
 * is beyond the horizon is unknown, and is read when the window runs low. So memory does not grow
 * with the backlog, and a change beyond the horizon costs nothing.
 *
 * A stale entry starts nothing, because the guard of its take fails. If a task returns to the key
 * from which it was taken, its revision distinguishes it from a late event about the earlier entry.
 */
export class ReadyWindow implements TakingWindow {
  readonly range: KeyRange;
  #capacity: number;
  #entries: ReadyEntry[] = [];
  #horizon = "";
  #beyond: number | undefined;
  /** The `readyOrder` of the horizon and the head are cached, because each pick compares them. */
  #horizonOrder = "";
  #headOrder: string | undefined;
  /** The entry that `#headOrder` belongs to. */
  #ordered: ReadyEntry | undefined;
  /**
   * Entries taken lately, so that an event from before the take does not bring them back. Most
   * windows belong to subqueues from which nothing is taken for long, so they have none.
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
  get ordinary(): number {
    return this.#find(idlePrefix(this.range.start));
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

  /**
   * Everything before this position in taking order is known; `undefined`: everything is. See
   * `readyOrder`.
   */
  get knownBefore(): string | undefined {
    return this.complete ? undefined : this.#horizonOrder;
  }

  /** The first entry in taking order. */
  get head(): ReadyEntry | undefined {
    return this.#entries[0];
  }

  /** The position of {@link head} in taking order; see `readyOrder`. */
  get headOrder(): string | undefined {
    const { head } = this;
    if (head !== this.#ordered) {
      this.#ordered = head;
      this.#headOrder = head && readyOrder(head.key);
    }
    return this.#headOrder;
  }

  /** Starts afresh: the next scan begins at the shard's start. Taken entries stay taken. */
  restart(): void {
    this.#entries = [];
    this.#beyond = undefined;
    this.#moveHorizon(this.range.start);
  }

  /** Puts back an entry that was taken out but could not be taken from the store. */
  putBack(entry: ReadyEntry): void {
    if (!this.#picked?.wasDeleted(entry)) this.restore(entry);
  }

  /** The same for an entry that may have been taken out of an earlier window of this range. */
  restore(entry: ReadyEntry): void {
    this.pass(entry);
    if (this.wants(entry)) this.insert(entry);
  }

  /** Forgets that an entry was picked, so that it may return when the shard is read afresh. */
  pass(entry: ReadyEntry): void {
    this.#picked?.forget(entry);
  }

  /** Whether an entry belongs in the window. */
  wants(entry: EntryVersion): boolean {
    if (!inRange(this.range, entry.key) || entry.key >= this.#horizon) return false;
    return !this.#picked?.has(entry);
  }

  /** Inserts an entry that {@link wants} has accepted. */
  insert(entry: ReadyEntry): void {
    const at = this.#find(entry.key);
    const same = this.#entries[at];
    if (same?.key !== entry.key) this.#entries.splice(at, 0, entry);
    else if (same.modRevision < entry.modRevision) this.#entries[at] = entry;
    if (this.#entries.length <= this.#capacity) return;
    const dropped = this.#entries.pop();
    if (!dropped) return;
    this.#moveHorizon(dropped.key);
    this.countBeyond();
  }

  /** Applies a deletion at `revision`. Returns the entry if it was in the window. */
  remove(key: string, revision: Revision): ReadyEntry | undefined {
    this.#picked?.deleted(key, revision);
    const at = this.#find(key);
    const entry = this.#entries[at];
    if (entry?.key !== key || entry.modRevision >= revision) return undefined;
    this.#entries.splice(at, 1);
    return entry;
  }

  /** Its entries in taking order. */
  get entries(): readonly ReadyEntry[] {
    return this.#entries;
  }

  /** Removes and returns the head, to take it from the store. */
  takeHead(): ReadyEntry | undefined {
    return this.takeAt(0);
  }

  /** The same for the entry at `index`. */
  takeAt(index: number): ReadyEntry | undefined {
    const entry = index === 0 ? this.#entries.shift() : this.#entries.splice(index, 1)[0];
    if (!entry) return undefined;
    this.#picked ??= new PickedEntries();
    this.#picked.add(entry);
    return entry;
  }

  /** Notes that a scan has seen everything below `horizon`, and how many entries are left. */
  extend(horizon: string, beyond?: number): void {
    if (horizon <= this.#horizon) return;
    this.#moveHorizon(horizon);
    this.#beyond = this.complete ? 0 : beyond;
  }

  #moveHorizon(key: string): void {
    this.#horizon = key;
    this.#horizonOrder = readyOrder(key);
  }

  #find(key: string): number {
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
