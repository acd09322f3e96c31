/**
 * Keeps the tasks with `atMostOnce` that had begun when their worker lost its lease.
 *
 * No other worker may run them, so aborting their handlers would only fail them. The handlers go
 * on under their old fences, beside the worker's next life. As soon as the store answers, the key
 * `reclaimed/{worker}` is written on a new lease, and rescuers fail no such task while it exists
 * (`broker/moves/rescue-grace.ts`). If the process dies, the key expires like that of a worker.
 *
 * If a rescuer was faster, the store refuses the attempt's writes, and its handler is aborted here.
 * So it is if the store has lost the attempt's start; see `survivors.ts`.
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
  /** The lease that was lost. */
  readonly lease: Lease;
  readonly executor: Pick<Executor, "survivors">;
}

/** Keeps `reclaimed/{worker}` until no attempt needs it or `signal` aborts. Never rejects. */
export function reclaimTasks(own: ReclaimDeps, signal: AbortSignal): Promise<void> {
  return runLoop("reclaim", own.runtime, signal, async () => {
    while (isNeeded(own, signal)) {
      try {
        await holdReclaimed(own, signal);
      } catch (error) {
        if (!isUnavailable(error)) throw error;
        // The usual backoff could outlast a short lease, for which rescuers wait.
        await pause(own.runtime, own.lease.ttlMs / 20, signal);
      }
    }
  });
}

function isNeeded({ executor }: ReclaimDeps, signal: AbortSignal): boolean {
  return !signal.aborted && executor.survivors.length > 0;
}

/** Writes the key and renews its lease, until that is gone or no longer needed. */
async function holdReclaimed(own: ReclaimDeps, signal: AbortSignal): Promise<void> {
  const { store, runtime } = own;
  const { ttlMs } = own.lease;
  // A lease thread may be slow to start, so a first lease covers that time.
  await writeReclaimed(own, await store.grant(ttlMs));
  // From now on rescuers may return the worker's other tasks. A failure only delays that.
  store.revoke(own.lease.id, workerKey(own.worker)).catch(() => {});
  const keeper = await startLeaseKeeper(store, runtime);
  try {
    const askedAt = runtime.clock.monotonic();
    const lease = await store.grant(ttlMs);
    keeper.keep(lease, askedAt);
    const gone = new AbortController();
    void keeper.gone.then(() => gone.abort());
    const ends = AbortSignal.any([signal, gone.signal]);
    let written = await writeReclaimed(own, lease);
    // A failed read must not end the renewals.
    await runLoop("reclaim", runtime, ends, async () => {
      while (isNeeded(own, ends)) {
        await mapConcurrent(own.executor.survivors, (run) => abortIfLost(store, run));
        if (lentPermits(own).length < written.length) written = await writeReclaimed(own, lease);
        await pause(runtime, ttlMs / 5, ends);
      }
    });
    // A renewal would wait for the revocation, and hold up those of other leases.
    await keeper.stop();
    await store.revoke(lease.id).catch(() => {});
  } finally {
    await keeper.stop();
  }
}

/**
 * Returns the permits that it has listed. The guard keeps a late copy from moving the key back to a
 * lease that nobody renews.
 */
async function writeReclaimed(own: ReclaimDeps, lease: Lease): Promise<readonly string[]> {
  const key = reclaimedKey(own.worker);
  const permits = lentPermits(own);
  const writes = [put(key, encodeRecord({ permits }), lease.id)];
  let seen: Revision = 0;
  const write = async () => {
    const guards = [keyUnchanged(key, seen)];
    const [result] = await own.store.commit([{ guards, writes, otherwise: [key] }]);
    seen = result?.reads[0]?.modRevision ?? 0;
    return result?.applied ? permits : AGAIN;
  };
  return untilHeld(write, () => new StoreBusyError(`The key ${key} kept changing.`));
}

function lentPermits({ executor }: ReclaimDeps): readonly string[] {
  return executor.survivors.flatMap(({ attempt }) => attempt.lent ?? []).map(({ key }) => key);
}

async function abortIfLost(store: Store, run: AttemptRun): Promise<void> {
  const entry = await store.get(taskKey(run.attempt.id, "state"));
  const state = entry && readOr(entry, decodeState);
  const { worker, began } = run.attempt.state;
  const holds = state?.state === "running" && state.worker === worker && !(began && !state.began);
  if (!holds && !run.recorded) run.loseLease();
}
