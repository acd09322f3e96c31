/**
 * Decides whether the rescue of a lost worker spares an `atMostOnce` task that has begun.
 *
 * When a worker's lease expires, another process *rescues* its tasks, normally by requeueing them.
 * An `atMostOnce` task that has begun must not run again, so a rescue would fail it. But the worker
 * may be alive, and may still finish the task. So the task and its permits are left alone:
 *
 * - for one lease time after an outage of the store, which gives the worker time to reconnect;
 * - while the key `reclaimed/{worker}` exists, by which the worker says that it still runs such
 *   tasks (`worker/reclaim.ts`). That key is read only if there is such a task.
 */
import { keyAbsent, type Part } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { reclaimedKey } from "../../task/keys/keyspace.ts";
import { readOr, type StoredTask } from "../../task/read/task-reader.ts";
import { decodeReclaimed } from "../../task/records/decode-members.ts";
import type { StateRecord } from "../../task/records/state-record.ts";

/** Whether the task has begun under `atMostOnce`, and its worker has a `reclaimed/` key. */
export async function isReclaimed(
  store: Pick<Store, "get">,
  { began, worker }: StateRecord,
): Promise<boolean> {
  if (!began || worker === undefined) return false;
  return (await store.get(reclaimedKey(worker))) !== undefined;
}

/** What one rescue of one worker spares. */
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

  /** Whether to spare a task that has begun. `leaseMs` is the lease time of its worker. */
  async spares({ spec }: StoredTask, leaseMs: number): Promise<boolean> {
    // Concurrent calls share one read. It is not cached, so a rescue that is refused reads again.
    this.#pendingRead ??= this.#store.get(this.#reclaimedKey);
    const reclaimed = await this.#pendingRead;
    this.#pendingRead = undefined;
    const leftMs = reclaimed ? Infinity : Math.ceil(leaseMs - this.#sinceOutageMs());
    if (leftMs <= 0) return false;
    this.retryInMs = Math.min(leftMs, this.retryInMs ?? Infinity);
    this.#reclaimedPermits = reclaimed && readOr(reclaimed, decodeReclaimed)?.permits;
    this.#hasSparedLimitedTask ||= spec.limits !== undefined;
    return true;
  }

  /**
   * Whether a spared task may be using this permit, which the worker holds in its own name. The
   * `reclaimed/` record lists such permits. Without it, any spared task with limits may need it.
   */
  needsPermit(key: string): boolean {
    return this.#reclaimedPermits?.includes(key) ?? this.#hasSparedLimitedTask;
  }

  /** Adds a guard to a rescue's transaction, which fails if `reclaimed/` is written first. */
  unlessReclaimed(part: Part): Part {
    return { ...part, guards: [...part.guards, keyAbsent(this.#reclaimedKey)] };
  }
}
