/**
 * The bookkeeping for `keeper.ts`, which removes ended tasks early when a queue exceeds its `keep`
 * limit. The ledger sums up the number and size of each limited queue's ended tasks, by the minute
 * in which they expire. It does no I/O.
 *
 * Ended tasks are listed in the index `expire/`, and the keeper reports each new or deleted entry
 * of that index. Only sums are kept, and a deletion event has only the key, which does not name the
 * queue. So the keeper announces its own deletions (`sweeping`, then `swept`), and those are
 * subtracted exactly. Any other deletion, as when a task is removed or retried by hand, leaves the
 * sums of its minute too high; so does an entry that was written twice. Such a minute is *doubtful*
 * until it is counted again.
 *
 * So once everything was counted, a sum is never too low. Without doubtful minutes, all sums are
 * exact up to what the watch has delivered.
 *
 * Workers that know of a limit write one entry per task. An entry that is shared by several tasks
 * dates from before the limit, and stays or goes as a whole; a task that was removed from it by
 * hand still counts until then.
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
  /** The sums by queue, and then by minute of expiry. */
  readonly #sums = new Map<string, Map<number, Held>>();
  readonly #doubtfulMinutes = new Set<number>();
  /**
   * For each recounted minute, the revision that was read. The recount includes all changes up to
   * that revision, so they are ignored when the watch delivers them.
   */
  readonly #countedAt = new Map<number, Revision>();
  /** The keys that the keeper is deleting, until the watch reports their deletion. */
  readonly #announcedKeys = new Set<string>();

  constructor(limits: ReadonlyMap<string, Keep>) {
    this.#limits = limits;
    for (const queue of limits.keys()) this.#sums.set(queue, new Map());
  }

  /** Adds an entry that was read or written. */
  added(entry: Entry): void {
    const minute = expireTime(entry.key);
    if (minute === undefined || this.#isCounted(minute, entry.modRevision)) return;
    if (this.#add(minute, entry, 1) && entry.version > 1) this.#doubtfulMinutes.add(minute);
  }

  /** Notes that somebody has deleted an entry. */
  removed(key: string, modRevision: Revision): void {
    if (this.#announcedKeys.delete(key)) return;
    const minute = expireTime(key);
    if (minute === undefined || this.#isCounted(minute, modRevision)) return;
    for (const minutes of this.#sums.values())
      if (minutes.has(minute)) this.#doubtfulMinutes.add(minute);
  }

  /** Announces that these entries are about to be deleted. */
  sweeping(entries: readonly Entry[]): void {
    for (const { key } of entries) this.#announcedKeys.add(key);
  }

  /** Subtracts the `deleted` entries, and withdraws the announcement of the others. */
  swept(announced: readonly Entry[], deleted: readonly Entry[]): void {
    const gone = new Set(deleted);
    for (const entry of announced) {
      if (gone.has(entry)) this.#add(expireTime(entry.key) ?? 0, entry, -1);
      // If the announcement is used up, somebody else deleted the entry, and `removed` mistook that
      // for our deletion.
      else if (!this.#announcedKeys.delete(entry.key))
        this.#doubtfulMinutes.add(expireTime(entry.key) ?? 0);
    }
  }

  /** Drops the minutes before `minute`. Their tasks have expired, and the sweeper removes them. */
  passed(minute: number): void {
    for (const minutes of [...this.#sums.values(), this.#countedAt]) {
      for (const each of minutes.keys()) if (each < minute) minutes.delete(each);
    }
    for (const each of this.#doubtfulMinutes) if (each < minute) this.#doubtfulMinutes.delete(each);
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
    for (const held of this.#sums.get(queue)?.values() ?? []) {
      count += held.count;
      bytes += held.bytes;
    }
    return { count, bytes };
  }

  /** The first minute in which something of the queue expires. */
  soonest(queue: string): number | undefined {
    const minutes = [...(this.#sums.get(queue)?.keys() ?? [])];
    return minutes.length === 0 ? undefined : minutes.reduce((a, b) => Math.min(a, b));
  }

  /** Marks a minute's sums as possibly too high. */
  doubt(minute: number): void {
    this.#doubtfulMinutes.add(minute);
  }

  /** The minutes whose sums may be too high for this queue. */
  doubtful(queue: string): number[] {
    return [...this.#doubtfulMinutes].filter((minute) => this.#sums.get(queue)?.has(minute));
  }

  /** Starts to count a minute again. Call `recounted` with each of its entries at `revision`. */
  recount(minute: number, revision: Revision): void {
    for (const minutes of this.#sums.values()) minutes.delete(minute);
    this.#doubtfulMinutes.delete(minute);
    this.#countedAt.set(minute, revision);
  }

  recounted(minute: number, entry: Entry): void {
    this.#add(minute, entry, 1);
  }

  #isCounted(minute: number, modRevision: Revision): boolean {
    return modRevision <= (this.#countedAt.get(minute) ?? 0);
  }

  /** Adds or subtracts an entry. Returns whether it belongs to a limited queue. */
  #add(minute: number, { value }: Entry, sign: 1 | -1): boolean {
    const record = readExpire(value);
    const minutes = record && this.#sums.get(record.queue);
    if (!minutes) return false;
    const { count, bytes } = minutes.get(minute) ?? { count: 0, bytes: 0 };
    const more = heldBy(record);
    const held = { count: count + sign * more.count, bytes: bytes + sign * more.bytes };
    if (held.count > 0) minutes.set(minute, held);
    else minutes.delete(minute);
    return true;
  }
}
