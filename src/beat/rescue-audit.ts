/**
 * Rescues the tasks of vanished workers when no worker is left to do it.
 *
 * Workers rescue each other's tasks immediately (`worker/peers/rescuer.ts`). But if the last one
 * vanishes, its tasks would appear to be running until a new worker comes. So every
 * {@link AUDIT_MS} the leading Beat, too, compares the in-flight lists (`hand/`) and the entries
 * under `signal/` with the live workers. Each rescue is guarded by "the worker is gone" and by the
 * task's fence, so it does not matter who else does the same. If the process dies half-way, the
 * next audit continues.
 *
 * While none of these keys changes, the audit is skipped.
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
  const waits = handover.waitsOf("workers");
  const sparedMs = (worker: string) => {
    // An outage may be the reason for this election.
    const ms = Math.max(beat.clock.monotonic() - electedAt, waits.waitedMs(worker));
    return Math.min(ms, beat.sinceOutageMs?.() ?? Infinity);
  };
  const audit = async (goneMs = 0) => {
    let nextAuditMs = Number.POSITIVE_INFINITY;
    const spared = new Set<string>();
    for await (const worker of workersWithTraces(store)) {
      if (await store.get(workerKey(worker))) continue;
      const who = { worker, by: beat.leader, sinceOutageMs: () => sparedMs(worker) };
      const isTooRecent = goneMs > 0 && waits.waitedMs(worker) < goneMs;
      if (isTooRecent || Number.isFinite(await rescueWorker(store, beat, who, signal))) {
        spared.add(worker);
      }
      nextAuditMs = 0;
    }
    waits.keep((worker) => spared.has(worker));
    return nextAuditMs;
  };
  // A short leadership may end within the pause below, so it audits at once. It skips workers that
  // vanished less than a pause ago: only workers can tell an outage from a crash.
  if (handover.mayBeShort && !signal.aborted) await audit(AUDIT_MS);
  const ranges = [WORKERS_RANGE, inFlightRange(), signalRange()];
  const audits = new AuditWhenChanged(store, beat.clock, ranges);
  while (!signal.aborted) {
    // A worker that has just vanished is left to the other workers.
    await pause(beat, AUDIT_MS * (0.75 + beat.random.next() / 2), signal);
    await audits.run(signal, audit);
  }
}
