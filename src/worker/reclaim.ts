/**
 * Lets handlers with `atMostOnce` finish after their worker has lost its lease.
 *
 * Normally a lost lease aborts all handlers, and a rescuer requeues their tasks. But a task with
 * `atMostOnce` that has begun may not run again, so that would only fail it. Its handler goes on
 * instead, as a survivor, under the worker's old id.
 *
 * As soon as the store answers again, this file writes the key `reclaimed/{worker}` on a new lease,
 * and keeps it until the last survivor has ended. Rescuers fail no such task while the key exists
 * (`broker/moves/rescue-grace.ts`). If the process dies, the key expires like that of a worker.
 *
 * If a rescuer was faster, the store refuses the attempt's writes, and its handler is aborted here.
 * The handler is also aborted if the store has lost the record that it began (`survivors.ts`).
 * `test/system/protocols` checks this protocol state by state.
 */

import { pause, type Runtime, runLoop } from "../base/async/loop.ts";
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { startLeaseKeeper } from "../coordination/lease-keeper.ts";
import { AGAIN, untilHeld } from "../coordination/until-held.ts";
import { keyUnchanged, put } from "../store/part.ts";
import type { Lease, Revision, Store } from "../store/store.ts";
import { isUnavailable, StoreBusyError } from "../store/store-errors.ts";
import { reclaimedKey, taskKey, workerKey } from "../task/keys/keyspace.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeState } from "../task/records/decode.ts";
import { encodeRecord } from "../task/records/records.ts";
import type { AttemptRun } from "./run/attempt-run.ts";
import type { Executor } from "./run/executor.ts";

interface ReclaimDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly worker: string;
  readonly lostLease: Lease;
  readonly executor: Pick<Executor, "survivors">;
}

/** Keeps `reclaimed/{worker}` until no attempt needs it or `signal` aborts. Never rejects. */
export function reclaimTasks(deps: ReclaimDeps, signal: AbortSignal): Promise<void> {
  return runLoop("reclaim", deps.runtime, signal, async () => {
    while (isNeeded(deps, signal)) {
      try {
        await holdReclaimed(deps, signal);
      } catch (error) {
        if (!isUnavailable(error)) throw error;
        // Rescuers wait for only one lease time, which the usual backoff could exceed.
        await pause(deps.runtime, deps.lostLease.ttlMs / 20, signal);
      }
    }
  });
}

function isNeeded({ executor }: ReclaimDeps, signal: AbortSignal): boolean {
  return !signal.aborted && executor.survivors.length > 0;
}

/** Writes the key and renews its lease, until that is gone or no longer needed. */
async function holdReclaimed(deps: ReclaimDeps, signal: AbortSignal): Promise<void> {
  const { store, runtime } = deps;
  const { ttlMs } = deps.lostLease;
  // The thread that renews leases may be slow to start, so an interim lease covers that time.
  const interimLease = await store.grant(ttlMs);
  await writeReclaimed(deps, interimLease);
  // Revoke the old lease, so that rescuers requeue the worker's other tasks without waiting for it
  // to expire. A failure only delays that.
  store.revoke(deps.lostLease.id, workerKey(deps.worker)).catch(() => {});
  const keeper = await startLeaseKeeper(store, runtime);
  try {
    const askedAt = runtime.clock.monotonic();
    const keptLease = await store.grant(ttlMs);
    keeper.keep(keptLease, askedAt);
    const gone = new AbortController();
    void keeper.gone.then(() => gone.abort());
    const ends = AbortSignal.any([signal, gone.signal]);
    let listedPermits = await writeReclaimed(deps, keptLease);
    // `runLoop` restarts after an error, so that a failed read does not end the renewals.
    await runLoop("reclaim", runtime, ends, async () => {
      while (isNeeded(deps, ends)) {
        await mapConcurrent(deps.executor.survivors, (run) => abortIfLost(store, run));
        // A survivor has ended, so the key must no longer protect its permits.
        if (lentPermits(deps).length < listedPermits.length)
          listedPermits = await writeReclaimed(deps, keptLease);
        await pause(runtime, ttlMs / 5, ends);
      }
    });
    // Stop renewing first: a renewal would wait for the revocation, and delay other leases.
    await keeper.stop();
    await store.revoke(keptLease.id).catch(() => {});
  } finally {
    await keeper.stop();
  }
}

/**
 * Writes the key on `lease`, with the permits that the survivors use, and returns these. The write
 * is guarded by the key's revision, so that a delayed duplicate cannot move the key back to a lease
 * that nobody renews. If the guard fails, `otherwise` reads the revision for the next try.
 */
async function writeReclaimed(deps: ReclaimDeps, lease: Lease): Promise<readonly string[]> {
  const key = reclaimedKey(deps.worker);
  const permits = lentPermits(deps);
  const writes = [put(key, encodeRecord({ permits }), lease.id)];
  let seenRevision: Revision = 0;
  const write = async () => {
    const guards = [keyUnchanged(key, seenRevision)];
    const [result] = await deps.store.commit([{ guards, writes, otherwise: [key] }]);
    seenRevision = result?.reads[0]?.modRevision ?? 0;
    return result?.applied ? permits : AGAIN;
  };
  return untilHeld(write, () => new StoreBusyError(`The key ${key} kept changing.`));
}

/**
 * The keys of the permits (shares of limits) lent to the survivors. These belong to the worker and
 * not to a task, so a rescuer would otherwise free them once the worker's key is gone.
 */
function lentPermits({ executor }: ReclaimDeps): readonly string[] {
  return executor.survivors.flatMap(({ attempt }) => attempt.lent ?? []).map(({ key }) => key);
}

/** Aborts a survivor if the store no longer shows its task as running, and begun, in its worker. */
async function abortIfLost(store: Store, run: AttemptRun): Promise<void> {
  const entry = await store.get(taskKey(run.attempt.id, "state"));
  const state = entry && readOr(entry, decodeState);
  const { worker, began } = run.attempt.state;
  const hasLostBegin = began && !state?.began;
  const stillHoldsTask = state?.state === "running" && state.worker === worker && !hasLostBegin;
  if (!stillHoldsTask && !run.recorded) run.loseLease();
}
