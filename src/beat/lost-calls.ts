/**
 * Cleans up calls that an agent has accepted (`task/nodes/acceptances.ts`) and that no worker waits
 * for any more.
 *
 * Such a call is marked as lost when its agent has restarted, has been absent for
 * {@link ABSENT_MS}, or is late from a reboot. Then its task can be requeued. Once the task has
 * ended, the call's record is deleted; a result or a program's exit moves to the task first. The
 * record of a late reboot stays until its node is back or forgotten. Permits that no call needs any
 * more are freed.
 *
 * Each write is guarded by what was read, so any number of these loops is harmless.
 */

import { pause } from "../base/async/loop.ts";
import { releaseHolds } from "../broker/limits/held-permits.ts";
import { lateExitPart } from "../broker/moves/late-exit.ts";
import { lateResultPart } from "../broker/moves/late-result.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { del, type Part } from "../store/part.ts";
import { prefixRange } from "../store/range.ts";
import type { Store } from "../store/store.ts";
import { taskAsRead } from "../task/changes/change.ts";
import { acceptanceKey, acceptancesRange, restartKey } from "../task/keys/call-keys.ts";
import { PREFIX } from "../task/keys/families.ts";
import { AGENTS_RANGE, workerKey } from "../task/keys/keyspace.ts";
import {
  type Acceptance,
  acceptanceAsRead,
  isDown,
  isOfEdition,
  judgeCall,
  listAcceptances,
} from "../task/nodes/acceptances.ts";
import { AuditWhenChanged } from "../task/read/audit-when-changed.ts";
import { listLiveAgents } from "../task/read/live-agents.ts";
import { mustKeepEntries, readRecords, type StoredTask } from "../task/read/task-reader.ts";
import { editionOf } from "../task/records/current.ts";
import { isFinal } from "../task/records/state.ts";
import { handoverOf } from "./handover.ts";
import type { BeatDeps } from "./leadership.ts";

/** Interval of the checks while there are records, and while there are none. */
const POLL_MS = 2_000;
const QUIET_MS = 10_000;
/** How long an agent without a key may be cut off, as in `kinds/rpc/whereabouts.ts`. */
const ABSENT_MS = 20_000;
/** How long the record of a lost call waits for a late result. */
const LATE_MS = 86_400_000;
const UNTIL_CHANGED = Number.POSITIVE_INFINITY;

/** Checks until `signal` aborts; throws what the store throws. */
export async function runLostCalls(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  const { store, clock } = beat;
  const handover = await handoverOf(beat);
  const waits = handover.waitsOf("agents");
  let ms = handover.mayBeShort ? 0 : QUIET_MS;
  const check = async () => {
    const all = await listAcceptances(store);
    ms = all.length > 0 ? POLL_MS : QUIET_MS;
    const liveAgents = all.length > 0 ? await listLiveAgents(store) : undefined;
    const gone = all.filter(
      ({ agent, record }) => liveAgents?.get(agent)?.incarnation !== record.incarnation,
    );
    const absent = new Set(gone.map(({ record }) => record.incarnation));
    const open = gone.filter(({ record }) => !record.end);
    const awaited = new Set(open.map(({ record }) => record.incarnation));
    waits.keep((incarnation) => awaited.has(incarnation));
    // For each call: how long until it needs another check.
    const delaysMs = await readBounded(store, all, async (call, store) => {
      const { end, incarnation, at } = call.record;
      const isAbsent = absent.has(incarnation);
      const isReplaced = isAbsent && liveAgents?.has(call.agent);
      if (isDown(call)) {
        if (!isReplaced) return UNTIL_CHANGED;
        await judgeCall(store, call, undefined, clock.now());
      } else if (!end) {
        if (!isAbsent) return UNTIL_CHANGED;
        await markIfLost({ ...beat, store }, call, waits.waitedMs(incarnation) >= ABSENT_MS);
      } else {
        const mayReturnMs = end.is === "lost" && !isReplaced ? at + LATE_MS - clock.now() : 0;
        if (mayReturnMs > 0) return mayReturnMs;
        await deleteIfTaskEnded(store, call, clock.now());
      }
      return 0;
    });
    if (signal.aborted || (await releaseHolds(store)) === 0) {
      return delaysMs.reduce((least, each) => Math.min(least, each), UNTIL_CHANGED);
    }
    ms = POLL_MS;
    return 0;
  };
  const ranges = [acceptancesRange(), AGENTS_RANGE, prefixRange(PREFIX.held)];
  const audits = new AuditWhenChanged(store, clock, ranges);
  while (!signal.aborted) {
    await pause(beat, ms, signal);
    await audits.run(signal, check);
  }
}

async function markIfLost(
  { store, clock }: BeatDeps,
  call: Acceptance,
  isGone: boolean,
): Promise<void> {
  const { state, unreadable } = await readRecords(store, call.id);
  if (unreadable && !state) return;
  // Its worker can ask the agent, and knows better.
  if (state?.state === "running" && (await store.get(workerKey(state.worker as string)))) return;
  await judgeCall(store, call, isGone ? "AGENT_GONE" : undefined, clock.now());
}

async function deleteIfTaskEnded(store: Store, call: Acceptance, now: number): Promise<void> {
  const read = await readRecords(store, call.id);
  if (mustKeepEntries(read)) return;
  const { task, state } = read;
  const isSameRun = task && state && isOfEdition(call.record, editionOf(task.spec, state));
  if (isSameRun && !isFinal(state.state)) return;
  const late = isSameRun ? (lateResult(task, call, now) ?? lateExit(task, call, now)) : undefined;
  const guards = [acceptanceAsRead(call), ...taskAsRead(read), ...(late?.guards ?? [])];
  const writes = [
    del(acceptanceKey(call.agent, call.id)),
    // Another run's restart entry may be for a call that its agent does not record.
    ...(isSameRun ? [del(restartKey(call.agent, call.id))] : []),
    ...(late?.writes ?? []),
  ];
  await store.commit([{ guards, writes }]);
}

function lateResult(task: StoredTask, { agent, record }: Acceptance, at: number): Part | undefined {
  if (record.end?.is !== "result" || task.state?.state === "succeeded") return undefined;
  const { end, ...call } = record;
  return lateResultPart(task, { agent, result: end.result }, at, call);
}

/** The exit of the last attempt's program, unless a worker has recorded it. */
function lateExit(task: StoredTask, { agent, record }: Acceptance, at: number): Part | undefined {
  const { state, progress, attempts } = task;
  const failure = record.end && "failure" in record.end ? record.end.failure : undefined;
  if (!failure || (failure.exitCode ?? failure.signal) === undefined) return undefined;
  if (!state || state.state === "succeeded" || record.retriedAs !== undefined) return undefined;
  const isKnown = progress?.lateExit?.attempt === state.attempt;
  // An attempt that only waited for an earlier call has begun none.
  const hasCalled = progress?.attempt === state.attempt && progress.agent === agent;
  const isLast = hasCalled || attempts.length === 0;
  return isLast && !isKnown ? lateExitPart(task, failure, at) : undefined;
}
