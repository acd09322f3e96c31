/**
 * Counts the ended tasks and their bytes for queues with a `keep` limit, by the minute of their
 * expiry.
 *
 * It is updated with each new or removed expire entry, and keeps only sums: its size is the number
 * of minutes in which something of a limited queue expires. A removal does not say which queue it
 * concerns. Those announced by `sweeping` are known. Any other (a task that was removed or retried
 * by hand) leaves the sums of its minute too high, as does an entry that was written twice. Such a
 * minute is *doubtful* until it is counted again. So:
 *
 * 1. Once everything was counted, a sum is never too low.
 * 2. Without doubtful minutes all sums are exact, up to what the watch has delivered.
 *
 * Workers that know of a limit write an entry for each task. An entry shared by several tasks dates
 * from before, and stays or goes as a whole; a task that was taken out of it by hand counts until
 * then.
 *
 * A recount reads one revision, so changes up to that revision are ignored when the watch delivers
 * them.
 */
import { readExpire } from "../broker/moves/sweep.ts";
import type { Entry, Revision } from "../store/store.ts";
import { expireTime } from "../task/keys/keyspace.ts";
import type { QueueRecord } from "../task/records/queue-record.ts";
import type { ExpireRecord } from "../task/records/records.ts";

/**
 * Size of a task beyond the values of its records: keys, the expire entry, the store's own data and
 * unusable space. Measured on etcd 3.5: 850 bytes for tasks with 100 bytes of input, more for
 * larger ones.
 */
export const TASK_OVERHEAD_BYTES = 800;

/** The limits of a queue for its ended tasks. */
export type Keep = NonNullable<QueueRecord["keep"]>;

/** A number of ended tasks and their approximate size. */
export interface Held {
  readonly count: number;
  readonly bytes: number;
}

/** Number and approximate size of the tasks that an entry stands for. */
export function heldBy({ bytes, ids }: ExpireRecord): Held {
  const count = ids?.length ?? 1;
  return { count, bytes: bytes + count * TASK_OVERHEAD_BYTES };
}

/** The sums of all limited queues. */
export class KeepLedger {
  readonly #limits: ReadonlyMap<string, Keep>;
  readonly #held = new Map<string, Map<number, Held>>();
  readonly #doubtful = new Set<number>();
  readonly #countedAt = new Map<number, Revision>();
  readonly #sweeping = new Set<string>();

  constructor(limits: ReadonlyMap<string, Keep>) {
    this.#limits = limits;
    for (const queue of limits.keys()) this.#held.set(queue, new Map());
  }

  /** Adds an entry that was read or written. */
  added(entry: Entry): void {
    const minute = expireTime(entry.key);
    if (minute === undefined || this.#isCounted(minute, entry.modRevision)) return;
    if (this.#add(minute, entry, 1) && entry.version > 1) this.#doubtful.add(minute);
  }

  /** Notes that somebody has deleted an entry. */
  removed(key: string, modRevision: Revision): void {
    if (this.#sweeping.delete(key)) return;
    const minute = expireTime(key);
    if (minute === undefined || this.#isCounted(minute, modRevision)) return;
    for (const minutes of this.#held.values()) if (minutes.has(minute)) this.#doubtful.add(minute);
  }

  /** Announces that these entries are about to be deleted. */
  sweeping(entries: readonly Entry[]): void {
    for (const { key } of entries) this.#sweeping.add(key);
  }

  /** Notes which of the announced entries were deleted; the others were not. */
  swept(announced: readonly Entry[], deleted: readonly Entry[]): void {
    const gone = new Set(deleted);
    for (const entry of announced) {
      if (gone.has(entry)) this.#add(expireTime(entry.key) ?? 0, entry, -1);
      // Somebody else deleted it first, and that was mistaken for our deletion.
      else if (!this.#sweeping.delete(entry.key)) this.#doubtful.add(expireTime(entry.key) ?? 0);
    }
  }

  /** Drops the minutes before `minute`, because the sweeper removes their tasks. */
  passed(minute: number): void {
    for (const minutes of [...this.#held.values(), this.#countedAt]) {
      for (const each of minutes.keys()) if (each < minute) minutes.delete(each);
    }
    for (const each of this.#doubtful) if (each < minute) this.#doubtful.delete(each);
  }

  /** How far a queue exceeds its limits; `undefined` if it does not. */
  excess(queue: string): Held | undefined {
    const { count = Number.POSITIVE_INFINITY, bytes = Number.POSITIVE_INFINITY } =
      this.#limits.get(queue) ?? {};
    const held = this.total(queue);
    const above = { count: held.count - count, bytes: held.bytes - bytes };
    return above.count > 0 || above.bytes > 0 ? above : undefined;
  }

  total(queue: string): Held {
    let count = 0;
    let bytes = 0;
    for (const held of this.#held.get(queue)?.values() ?? []) {
      count += held.count;
      bytes += held.bytes;
    }
    return { count, bytes };
  }

  /** The first minute in which something of the queue expires. */
  soonest(queue: string): number | undefined {
    const minutes = [...(this.#held.get(queue)?.keys() ?? [])];
    return minutes.length === 0 ? undefined : minutes.reduce((a, b) => Math.min(a, b));
  }

  doubt(minute: number): void {
    this.#doubtful.add(minute);
  }

  /** The minutes whose sums may be too high for this queue. */
  doubtful(queue: string): number[] {
    return [...this.#doubtful].filter((minute) => this.#held.get(queue)?.has(minute));
  }

  /** Starts to count a minute again. Call `recounted` with each of its entries at `revision`. */
  recount(minute: number, revision: Revision): void {
    for (const minutes of this.#held.values()) minutes.delete(minute);
    this.#doubtful.delete(minute);
    this.#countedAt.set(minute, revision);
  }

  recounted(minute: number, entry: Entry): void {
    this.#add(minute, entry, 1);
  }

  #isCounted(minute: number, modRevision: Revision): boolean {
    return modRevision <= (this.#countedAt.get(minute) ?? 0);
  }

  /** Returns whether the entry belongs to a limited queue. */
  #add(minute: number, { value }: Entry, sign: 1 | -1): boolean {
    const record = readExpire(value);
    const minutes = record && this.#held.get(record.queue);
    if (!minutes) return false;
    const { count, bytes } = minutes.get(minute) ?? { count: 0, bytes: 0 };
    const more = heldBy(record);
    const held = { count: count + sign * more.count, bytes: bytes + sign * more.bytes };
    if (held.count > 0) minutes.set(minute, held);
    else minutes.delete(minute);
    return true;
  }
}
