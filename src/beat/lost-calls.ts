/**
 * A loop of the leading Beat that cleans up calls to agents for which no worker waits any more.
 *
 * Before an agent runs a method for a task, it stores a record of the call, an `Acceptance`.
 * Normally the task's worker deletes that record with the attempt's outcome. This loop handles the
 * records that stay behind:
 *
 * - A call without a recorded `end` is marked as lost when its agent has restarted, has been absent
 *   for {@link ABSENT_MS}, or is late from an announced reboot. Then its task can be requeued.
 * - A call with an `end` is deleted once its task has ended, but a lost one first waits up to
 *   {@link LATE_MS} for its result. If it has a result or a program's exit status that the task
 *   lacks, that is copied to the task first.
 * - The record of a late reboot stays until its node is back, or an operator forgets the node.
 *
 * The loop also frees the permits of limits that were kept only for such calls (`releaseHolds`).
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
  hasLeftNodeDown,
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
import type { Stopwatches } from "./stopwatches.ts";

/** Interval of the checks while there are records, and while there are none. */
const POLL_MS = 2_000;
const QUIET_MS = 10_000;
/** How long an unregistered agent may merely be cut off, as in `kinds/rpc/agent-status.ts`. */
const ABSENT_MS = 20_000;
/** How long the record of a lost call waits for a late result. */
const LATE_MS = 86_400_000;
const UNTIL_CHANGED = Number.POSITIVE_INFINITY;

/** What has become of the agent process (`incarnation`) that accepted a call. */
type AgentStatus = "live" | "absent" | "restarted";

/** Checks until `signal` aborts; throws what the store throws. */
export async function runLostCalls(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  const { store, clock } = beat;
  const handover = await handoverOf(beat);
  const absences = handover.stopwatchesOf("agents");
  // If leaders have been changing quickly, this one may not outlast a first pause.
  let pauseMs = handover.mayBeShort ? 0 : QUIET_MS;
  // Resolves to how long further checks can be skipped, provided that no watched key changes.
  const check = async () => {
    const calls = await listAcceptances(store);
    pauseMs = calls.length > 0 ? POLL_MS : QUIET_MS;
    const liveAgents = calls.length > 0 ? await listLiveAgents(store) : undefined;
    const orphans = calls.filter(
      ({ agent, record }) => liveAgents?.get(agent)?.incarnation !== record.incarnation,
    );
    const unregistered = new Set(orphans.map(({ record }) => record.incarnation));
    const openOrphans = orphans.filter(({ record }) => !record.end);
    const withOpenCalls = new Set(openOrphans.map(({ record }) => record.incarnation));
    absences.keepOnly((incarnation) => withOpenCalls.has(incarnation));
    const agentStatusOf = ({ agent, record }: Acceptance): AgentStatus => {
      if (!unregistered.has(record.incarnation)) return "live";
      return liveAgents?.has(agent) ? "restarted" : "absent";
    };
    const delaysMs = await readBounded(store, calls, (call, store) =>
      checkCall({ ...beat, store }, call, agentStatusOf(call), absences),
    );
    const holdsWithoutCall = signal.aborted ? 0 : await releaseHolds(store);
    if (holdsWithoutCall === 0) {
      return delaysMs.reduce((least, each) => Math.min(least, each), UNTIL_CHANGED);
    }
    // Such permits may be kept for reasons that the watches do not show.
    pauseMs = POLL_MS;
    return 0;
  };
  const ranges = [acceptancesRange(), AGENTS_RANGE, prefixRange(PREFIX.held)];
  const audits = new AuditWhenChanged(store, clock, ranges);
  while (!signal.aborted) {
    await pause(beat, pauseMs, signal);
    await audits.run(signal, check);
  }
}

/** Handles the record of one call. Returns how long it needs no further check. */
async function checkCall(
  beat: BeatDeps,
  call: Acceptance,
  agent: AgentStatus,
  absences: Stopwatches,
) {
  const { store, clock } = beat;
  const { end, incarnation, at } = call.record;
  if (hasLeftNodeDown(call)) {
    // The node is not back in time from an announced reboot. Once its agent is back, `judgeCall`
    // records the success.
    if (agent !== "restarted") return UNTIL_CHANGED;
    await judgeCall(store, call, undefined, clock.now());
  } else if (!end) {
    if (agent === "live") return UNTIL_CHANGED;
    await markIfLost(beat, call, absences.measureMs(incarnation) >= ABSENT_MS);
  } else {
    // An agent that was only cut off may still deliver the result of a lost call.
    const mayReturnMs = end.is === "lost" && agent !== "restarted" ? at + LATE_MS - clock.now() : 0;
    if (mayReturnMs > 0) return mayReturnMs;
    await deleteIfTaskEnded(store, call, clock.now());
  }
  return 0;
}

/**
 * Records an open call as lost if its agent has restarted, or has been absent too long.
 * After an announced reboot, `judgeCall` instead records a success, or that the node is late.
 */
async function markIfLost({ store, clock }: BeatDeps, call: Acceptance, isAbsentTooLong: boolean) {
  const { state, unreadable } = await readRecords(store, call.id);
  if (unreadable && !state) return;
  // If the task runs in a live worker, that worker decides, because it can ask the agent.
  if (state?.state === "running" && (await store.get(workerKey(state.worker as string)))) return;
  await judgeCall(store, call, isAbsentTooLong ? "AGENT_GONE" : undefined, clock.now());
}

/** Deletes the record of an ended call, unless the task's run that made it is still active. */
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
    // An entry under `restart/` announces a reboot. If the task has another run by now, the entry
    // may belong to that run's call, even though no record of that call exists.
    ...(isSameRun ? [del(restartKey(call.agent, call.id))] : []),
    ...(late?.writes ?? []),
  ];
  await store.commit([{ guards, writes }]);
}

/** The guards and writes that copy the call's result to a task that ended without success. */
function lateResult(task: StoredTask, { agent, record }: Acceptance, at: number): Part | undefined {
  if (record.end?.is !== "result" || task.state?.state === "succeeded") return undefined;
  const { end, ...call } = record;
  return lateResultPart(task, { agent, result: end.result }, at, call);
}

/**
 * The guards and writes that copy a program's exit code or signal to the ended task. `undefined`
 * unless the program belongs to the last attempt, and no worker has recorded its exit yet.
 */
function lateExit(task: StoredTask, { agent, record }: Acceptance, at: number): Part | undefined {
  const { state, progress, attempts } = task;
  const failure = record.end && "failure" in record.end ? record.end.failure : undefined;
  if (!failure || (failure.exitCode ?? failure.signal) === undefined) return undefined;
  if (!state || state.state === "succeeded" || record.retriedAs !== undefined) return undefined;
  const isKnown = progress?.lateExit?.attempt === state.attempt;
  // The last attempt may only have waited for an earlier attempt's call. It made the call itself if
  // its progress record names the agent, or if there was no earlier attempt.
  const hasCalled = progress?.attempt === state.attempt && progress.agent === agent;
  const isLast = hasCalled || attempts.length === 0;
  return isLast && !isKnown ? lateExitPart(task, failure, at) : undefined;
}
