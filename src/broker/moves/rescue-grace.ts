/**
 * Decides whether the rescue of a lost worker spares an `atMostOnce` task that has begun.
 *
 * Such a task must not run again, so a rescue would fail it. But a worker whose lease has expired
 * may be alive, and may still finish the task. So the task and its permits are left alone:
 *
 * - for one lease time after an outage of the store, which gives the worker time to reconnect;
 * - while the key `reclaimed/{worker}` exists. The worker writes it after reconnecting, to claim
 *   back such tasks, which it still runs (`worker/reclaim.ts`).
 */
import { keyAbsent, type Part } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { reclaimedKey } from "../../task/keys/keyspace.ts";
import { readOr, type StoredTask } from "../../task/read/task-reader.ts";
import { decodeReclaimed } from "../../task/records/process-records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";

/** Whether the task has begun under `atMostOnce`, and its worker has a `reclaimed/` key. */
export async function isReclaimed(
  store: Pick<Store, "get">,
  { began, worker }: StateRecord,
): Promise<boolean> {
  if (!began || worker === undefined) return false;
  return (await store.get(reclaimedKey(worker))) !== undefined;
}

/**
 * What one rescue of one worker spares. First call `trySpare` for each task that has begun.
 * Afterwards `retryInMs` and `needsLentPermit` describe the tasks that were spared.
 */
export class RescueGrace {
  /**
   * When to try the rescue again; `undefined` if nothing was spared. `Infinity` means: not before
   * the worker's `reclaimed/` key changes.
   */
  retryInMs: number | undefined;
  readonly #store: Store;
  readonly #reclaimedKey: string;
  readonly #sinceOutageMs: () => number;
  #pendingRead: Promise<Entry | undefined> | undefined;
  #reclaimedPermits: readonly string[] | undefined;
  #hasSparedLimitedTask = false;

  constructor(store: Store, worker: string, sinceOutageMs: () => number = () => Infinity) {
    this.#store = store;
    this.#reclaimedKey = reclaimedKey(worker);
    this.#sinceOutageMs = sinceOutageMs;
  }

  /** Spares the task if a reason above applies. `leaseMs` is the lease time of its worker. */
  async trySpare({ spec }: StoredTask, leaseMs: number): Promise<boolean> {
    // Concurrent calls share one read. Later calls read again, since the key may appear meanwhile.
    this.#pendingRead ??= this.#store.get(this.#reclaimedKey);
    const reclaimed = await this.#pendingRead;
    this.#pendingRead = undefined;
    const graceMs = reclaimed ? Infinity : Math.ceil(leaseMs - this.#sinceOutageMs());
    if (graceMs <= 0) return false;
    this.retryInMs = Math.min(graceMs, this.retryInMs ?? Infinity);
    this.#reclaimedPermits = reclaimed && readOr(reclaimed, decodeReclaimed)?.permits;
    this.#hasSparedLimitedTask ||= spec.limits !== undefined;
    return true;
  }

  /**
   * Whether a spared task may be using this lent permit, which names only the worker and no task.
   * The `reclaimed/` record lists those in use. Without it, any spared task with limits may.
   */
  needsLentPermit(key: string): boolean {
    return this.#reclaimedPermits?.includes(key) ?? this.#hasSparedLimitedTask;
  }

  /** Adds a guard to a rescue's part, which fails if `reclaimed/` is written first. */
  unlessReclaimed(part: Part): Part {
    return { ...part, guards: [...part.guards, keyAbsent(this.#reclaimedKey)] };
  }
}
