/**
 * A loop of the leading Beat that rescues (requeues or ends) the tasks of dead workers when no
 * worker is left to do it.
 *
 * Normally workers rescue each other's tasks immediately (`worker/peers/rescuer.ts`). But if the
 * last one dies, its tasks would appear to be running until a new worker comes. So every
 * {@link AUDIT_MS} the Beat looks for keys that belong to a worker which is no longer registered:
 * its lists of taken tasks (`hand/`) and the messages to it (`signal/`). While none of these keys
 * and no worker changes, the audit is skipped.
 *
 * A rescue applies only if the worker is gone and the task is still in the same attempt, so it does
 * not matter who else does the same. If the process dies half-way, the next audit continues.
 */
import { pause } from "../base/async/loop.ts";
import { rescueWorker, workersWithTraces } from "../broker/moves/rescue-worker.ts";
import { inFlightRange, signalRange, WORKERS_RANGE, workerKey } from "../task/keys/keyspace.ts";
import { AuditWhenChanged } from "../task/read/audit-when-changed.ts";
import { handoverOf } from "./handover.ts";
import type { Leadership } from "./leadership.ts";

const AUDIT_MS = 15_000;

/** Checks until `signal` aborts; throws what the store throws. */
export async function runRescueAudit(
  beat: Omit<Leadership, "options">,
  signal: AbortSignal,
): Promise<void> {
  const { store } = beat;
  const electedAt = beat.clock.monotonic();
  const handover = await handoverOf(beat);
  const absences = handover.stopwatchesOf("workers");
  // After an outage of the store, `rescueWorker` spares some tasks for a while, because their
  // worker may only have lost its lease. This is how much of that time has passed for a worker.
  const msSinceOutage = (worker: string) => {
    // An outage may be the reason for this election, so the election counts as the end of one. But
    // if leaders change every few seconds, only the worker's stopwatch ever gets far enough.
    const sinceElectionMs = beat.clock.monotonic() - electedAt;
    const ms = Math.max(sinceElectionMs, absences.measureMs(worker));
    // An outage that this process has seen since then starts the time again.
    return Math.min(ms, beat.sinceOutageMs?.() ?? Infinity);
  };
  // Rescues the workers that have been gone for `minGoneMs`. Resolves to how long further audits
  // can be skipped if no key changes: for ever, unless it has found a dead worker.
  const audit = async (minGoneMs = 0) => {
    let nextAuditMs = Number.POSITIVE_INFINITY;
    const spared = new Set<string>();
    for await (const worker of workersWithTraces(store)) {
      if (await store.get(workerKey(worker))) continue;
      const who = { worker, by: beat.leader, sinceOutageMs: () => msSinceOutage(worker) };
      const isTooRecent = minGoneMs > 0 && absences.measureMs(worker) < minGoneMs;
      // The time for which some of its tasks are spared; infinite if none is.
      const sparedMs = isTooRecent ? 0 : await rescueWorker(store, beat, who, signal);
      if (Number.isFinite(sparedMs)) spared.add(worker);
      nextAuditMs = 0;
    }
    absences.keepOnly((worker) => spared.has(worker));
    return nextAuditMs;
  };
  // If leaders have been changing quickly, this one may not outlast the pause below, so it audits
  // at once. It skips workers that vanished less than a pause ago: only workers can tell an outage
  // from a crash.
  if (handover.mayBeShort && !signal.aborted) await audit(AUDIT_MS);
  const ranges = [WORKERS_RANGE, inFlightRange(), signalRange()];
  const audits = new AuditWhenChanged(store, beat.clock, ranges);
  while (!signal.aborted) {
    // A worker that has just vanished is left to the other workers.
    await pause(beat, AUDIT_MS * (0.75 + beat.random.next() / 2), signal);
    await audits.run(signal, audit);
  }
}
