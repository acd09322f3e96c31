/**
 * Builds the transaction that ends an attempt without ending its task, so that the task waits
 * again. `finish.ts` calls one function for each such outcome:
 *
 * - {@link retried}: the attempt failed, and another one follows.
 * - {@link released}, {@link deferred}, {@link redefined}: the worker gives the task back.
 * - {@link snoozed}: the task is put off until a time, or until an agent is available.
 * - {@link sleeps}: a workflow waits for its steps.
 *
 * Only a failure uses up the attempt. The other outcomes store `attempt - 1`, so the next attempt
 * gets the same number.
 *
 * Each function returns a *part*: writes that apply only if their guards hold. Every part requires
 * that the attempt still holds the task, and that no cancel was requested. `facts` has the time
 * (`at`), the task's spec, and further writes for the part (`also`). A task's *sequence* is the
 * ULID that orders it by age in its queue. `acquitted` clears the suspicion that a task kills its
 * workers.
 */

import { RecordMalformedError } from "../../base/errors.ts";
import {
  type Guard,
  keyAbsent,
  keyPresent,
  keyUnchanged,
  put,
  type Write,
} from "../../store/part.ts";
import type { Entry } from "../../store/store.ts";
import { type Attempt, attemptHolds, indexedTask, withSteps } from "../../task/attempts/attempt.ts";
import type { AgentWait } from "../../task/define/outcome.ts";
import { failureSummary, type TaskFailure } from "../../task/failure.ts";
import { deadlinesMoved, deadlineWrite } from "../../task/indexes/deadline-entries.ts";
import { agentKey, attemptKey, taskKey } from "../../task/keys/keyspace.ts";
import { forgottenNodeKey, unreachableKey } from "../../task/keys/node-keys.ts";
import { sequenceWithin } from "../../task/keys/ready-keys.ts";
import { agentIn } from "../../task/read/live-agents.ts";
import { hasSteps, isFirstTry, PAUSE_MARKERS } from "../../task/records/current.ts";
import { afterFailedTry, afterSnooze } from "../../task/records/next-counts.ts";
import {
  firstStartOf,
  type SharedChanges,
  startsOf,
  toPending,
  toScheduled,
  waitingState,
} from "../../task/records/next-state.ts";
import {
  type AttemptOutcome,
  type AttemptRecord,
  countsOf,
  encodeRecord,
  type SpecRecord,
} from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { overWrite } from "../../task/steps/over.ts";
import { attemptWithExit } from "../../task/stopped-program.ts";
import { asleep, deadlinesWithSteps, type Sleep, sleepRefusalKeys } from "./asleep.ts";
import type { Deferral, FinishFacts, FinishPart, Outcome, StartOver } from "./attempt-outcome.ts";
import { deferredFor } from "./defer.ts";
import { movePart } from "./move.ts";
import { permitsMoved } from "./permits.ts";
import { acquitted } from "./suspects.ts";

/** The write that adds an attempt which did not end its task to the task's history of attempts. */
export function attemptWrite(
  id: string,
  state: StateRecord,
  endedAt: number,
  outcome: AttemptOutcome,
  error?: TaskFailure,
  { retryAt, lateExit }: Pick<AttemptRecord, "retryAt" | "lateExit"> = {},
): Write {
  const { attempt, worker = "", release, agent, attemptAt, takenAt, at } = state;
  const record: AttemptRecord = {
    attempt,
    worker,
    ...(release && { release }),
    ...(agent === undefined ? undefined : { agent }),
    startedAt: attemptAt || (takenAt ?? at),
    endedAt,
    ...(retryAt === undefined ? undefined : { retryAt }),
    outcome,
    ...(error ? { error: failureSummary(error) } : undefined),
  };
  const whole = lateExit ? attemptWithExit(record, lateExit) : record;
  return put(attemptKey(id, attempt), encodeRecord(whole));
}

/**
 * The sequence of a task that is requeued. The new ULID `own` places it behind all waiting tasks. A
 * step keeps the time of its old sequence, and so the age of its workflow.
 */
export function requeueSequence({ ready, position }: Attempt, own: string): string {
  return ready.parent ? sequenceWithin(position.sequence, own) : own;
}

/**
 * The attempt has failed, and the task waits `delayMs` for the next one. If the failure was that of
 * a workflow's step, `step` writes the step's record, and the failure does not count against the
 * task.
 */
export function retried(
  attempt: Attempt,
  { error, outcome, delayMs, dated, step }: Outcome & { kind: "retry" },
  facts: FinishFacts,
): FinishPart {
  const { at, nextSequence } = facts;
  const changes = {
    ...waitChanges(attempt, attempt.state.attempt),
    ...acquitted(attempt.state),
    sequence: requeueSequence(attempt, nextSequence()),
    error,
    ...(attempt.state.stopped && { stopped: 0 }),
    ...firstStartOf(attempt.state),
    ...(attempt.state.attemptAt && { attemptAt: 0 }),
  };
  const retryAt = at + delayMs;
  const history = attemptWrite(attempt.id, attempt.state, at, outcome, error, { retryAt });
  const also = [history, ...facts.also];
  if (step) {
    also.push(step, ...deadlinesWithSteps(attempt, facts.spec));
    const counts = { ...countsOf(attempt.state), ...acquitted(attempt.state) };
    Object.assign(changes, withSteps(attempt), afterFailedTry(counts));
  }
  const dueAt = delayMs === 0 ? undefined : at + delayMs;
  const state = waitingState(attempt.state, at, { dueAt, dated }, changes);
  return waitsAgain(attempt, state, { ...facts, also });
}

/** The task returns to its old position in the queue, as if it had not been taken. */
export function released(attempt: Attempt, facts: FinishFacts): FinishPart {
  const changes = waitChanges(attempt, attempt.state.attempt - 1);
  const startTimes = hasSteps(attempt.state) && startsOf(attempt.state);
  const state = toPending(attempt.state, facts.at, { ...changes, ...startTimes });
  return waitsAgain(attempt, state, withExpiry(attempt, facts));
}

/**
 * Like {@link released}, but the task stays scheduled until other tasks have ended. Meanwhile the
 * key `over/{id}` keeps its steps from starting.
 */
export function deferred(attempt: Attempt, deferral: Deferral, facts: FinishFacts): FinishPart {
  const { at } = facts;
  const changes = waitChanges(attempt, attempt.state.attempt - 1);
  const startTimes = hasSteps(attempt.state) && startsOf(attempt.state);
  const deferring = deferredFor(deferral.waitsFor, at, undefined);
  const state = toScheduled(attempt.state, at, { ...changes, ...startTimes, ...deferring });
  const also = [overWrite(attempt.id, at), ...facts.also];
  return waitsAgain(attempt, state, withExpiry(attempt, { ...facts, also }));
}

/**
 * Like {@link released}, but with a new `spec`. The worker has added the options of the definition,
 * such as limits and deadlines, to a task that was enqueued by name.
 */
export function redefined(attempt: Attempt, spec: SpecRecord, facts: FinishFacts): FinishPart {
  // The task gives up the limit permits that it has `kept`, and takes them again. They would
  // otherwise be mistaken for the permits of all its limits, including the new ones.
  const changes = { ...waitChanges(attempt, attempt.state.attempt - 1), kept: undefined };
  const state = toPending(attempt.state, facts.at, changes);
  return waitsWith(attempt, { spec, state, writes: [] }, facts);
}

/**
 * The task waits with another spec and state, as when it starts over (`retry/next-run.ts`). Its
 * deadline entries are moved, and its permits are rewritten if its record format changes.
 */
export function waitsWith(attempt: Attempt, next: StartOver, facts: FinishFacts): FinishPart {
  const { spec, state, writes } = next;
  const oldSpec = requireSpec(attempt, facts);
  const format = formatOf(spec, state);
  const also = [
    ...deadlinesMoved([oldSpec, attempt.state], [spec, state]),
    ...(format === formatOf(oldSpec, attempt.state) ? [] : permitsMoved(attempt, state, format)),
    ...writes,
    ...facts.also.filter(({ key }) => !writes.some((write) => write.key === key)),
  ];
  return waitsAgain(attempt, state, { ...facts, also, next: spec });
}

function requireSpec({ id }: Attempt, { spec }: FinishFacts): SpecRecord {
  if (spec) return spec;
  throw new RecordMalformedError(`The spec of task ${id} is missing or damaged.`);
}

/**
 * Adds the write of the index entry for the task's start deadline (`expiresAt`). The task counts as
 * not started again, and the Beat may have removed that entry while the task ran.
 */
function withExpiry({ id, ready, state }: Attempt, facts: FinishFacts): FinishFacts {
  const expiresAt = ready.spec?.expiresAt ?? ready.expiresAt;
  const format = formatOf(ready, state);
  const again = expiresAt === undefined ? [] : [deadlineWrite(expiresAt, id, format)];
  // A task that has just got its first step writes that entry anyway.
  const missing = again.filter(({ key }) => !facts.also.some((write) => write.key === key));
  return { ...facts, also: [...missing, ...facts.also] };
}

type Snoozed = Outcome & { kind: "snoozed" };

/**
 * The task is scheduled for `delayMs` from now. There are three causes:
 *
 * - The handler has snoozed it.
 * - It waits for an agent (`calls`). `unbegun` says that no agent has accepted this attempt's call,
 *   and `stopped` that the agent stopped while it had the call.
 * - This worker cannot go on with the task. `pause` is the kind of cause, and `pausedBy` the error.
 *
 * A wait for an agent is guarded by the agent's key as the worker saw it, so that no wake-up is
 * missed. If that guard fails, see {@link snoozeAgain}.
 */
export function snoozed(attempt: Attempt, outcome: Snoozed, facts: FinishFacts): FinishPart {
  const { delayMs, calls, stopped, unbegun, unguarded, pause, pausedBy } = outcome;
  const waitsFor = pause ? PAUSE_MARKERS[pause] : outcome.waitsFor;
  const { at } = facts;
  const { refused = 0 } = attempt.state;
  const earlierAttempts = attempt.state.attempt - 1;
  const state = toScheduled(attempt.state, at, {
    ...waitChanges(attempt, earlierAttempts),
    ...(unbegun && isFirstTry(attempt.state) && neverBegun(earlierAttempts)),
    ...acquitted(attempt.state),
    // A whole backlog may be paused in this way and would block newer tasks, so each goes last.
    ...(pause === "worker" && { sequence: requeueSequence(attempt, facts.nextSequence()) }),
    // Counts either a call that no agent accepted, or a snooze.
    ...(!isUnprepared(outcome) &&
      (unbegun
        ? { refused: refused + 1 }
        : { ...afterSnooze(attempt.state), ...firstStartOf(attempt.state) })),
    ...(waitsFor === undefined ? undefined : { waitsFor }),
    ...(pausedBy && { error: pausedBy, pausedAt: attempt.state.pausedAt ?? at }),
    ...(calls && { calls: calls.choice }),
    ...(stopped && { stopped: (attempt.state.stopped ?? 0) + 1 }),
    dueAt: at + delayMs,
  });
  const guards = calls && !unguarded ? agentAsSeen(calls) : [];
  const otherwise = [taskKey(attempt.id, "cancel"), ...guards.map(({ key }) => key)];
  const allFacts = unbegun || isUnprepared(outcome) ? withExpiry(attempt, facts) : facts;
  return waitsAgain(attempt, state, allFacts, guards, otherwise);
}

/**
 * Whether the worker could not even start the task, because it lacks the codec key, the schema or
 * the files. Such a pause is not counted, not even as a snooze. So the task may still expire, and
 * the record of a call at an agent still decides its next attempt.
 */
function isUnprepared({ pause }: Snoozed): boolean {
  return pause === "key" || pause === "release" || pause === "worker";
}

/** The changes for a task that no agent has accepted yet: it keeps no permit, and may expire. */
function neverBegun(attempts: number): SharedChanges {
  return { kept: undefined, ...(attempts > 0 && { unbegun: attempts }) };
}

/** Guards that hold while nothing has happened to the agent that would wake or cancel the task. */
function agentAsSeen({ agent, seen, unreachable, forgottenSeen }: AgentWait): Guard[] {
  if (agent === undefined) return [];
  return [
    keyUnchanged(agentKey(agent), seen),
    ...(unreachable ? [keyPresent(unreachableKey(agent))] : []),
    ...(forgottenSeen === undefined ? [] : [keyUnchanged(forgottenNodeKey(agent), forgottenSeen)]),
  ];
}

/**
 * How soon a task is tried again if its agent got a free slot while the task was being put off. The
 * delay is needed because the worker that takes the task next may not have seen that slot yet.
 */
const CALL_AGAIN_MS = 200;

/**
 * Returns the outcome to commit after the store has refused a snooze. `found` has the entries that
 * the store returned. If the agent's key has changed but the agent still has no capacity, the same
 * wait is tried with the new revision. Otherwise the task waits briefly, without that guard.
 *
 * Returns `undefined` if the snooze had no guard on an agent: the attempt has lost its task then.
 */
export function snoozeAgain(
  outcome: Snoozed,
  found: ReadonlyMap<string, Entry>,
): Snoozed | undefined {
  const { calls, unguarded } = outcome;
  if (calls?.agent === undefined || unguarded) return undefined;
  const entry = found.get(agentKey(calls.agent));
  const seen = entry?.modRevision ?? 0;
  const agent = entry && agentIn(entry);
  const hasCapacity = agent && (agent.free !== 0 || agent.freeWhileDrained) && !agent.leaving;
  const { unreachable: _outdated, ...wait } = calls;
  if (seen !== calls.seen && !hasCapacity) return { ...outcome, calls: { ...wait, seen } };
  return { ...outcome, delayMs: CALL_AGAIN_MS, unguarded: true };
}

/** The task sleeps; its handler is called again when its steps have ended. */
export function sleeps(attempt: Attempt, sleep: Sleep, facts: FinishFacts): FinishPart {
  const waits = waitChanges(attempt, attempt.state.attempt - 1);
  const spec = requireSpec(attempt, facts);
  const { state, guards, also } = asleep(attempt, spec, sleep, facts.at, waits);
  const keys = sleepRefusalKeys(attempt, sleep);
  return waitsAgain(attempt, state, { ...facts, also: [...also, ...facts.also] }, guards, keys);
}

/** What changes in every task that waits again: it has its old position, and its pause is over. */
function waitChanges({ position }: Attempt, attempt: number): SharedChanges {
  return { attempt, pausedAt: undefined, ...position };
}

/**
 * Builds the part that stores `state`. `guards` are added to the two common ones, and `otherwise`
 * names the keys that the store returns if it refuses the part. `next` is a new spec, if any.
 */
function waitsAgain(
  attempt: Attempt,
  state: StateRecord,
  { spec, also, leavesPermits, next }: FinishFacts & { readonly next?: SpecRecord },
  guards: readonly Guard[] = [],
  otherwise: readonly string[] = [taskKey(attempt.id, "cancel")],
): FinishPart {
  const part = movePart(indexedTask(attempt, spec), attempt.state, state, {
    guards: [attemptHolds(attempt), keyAbsent(taskKey(attempt.id, "cancel")), ...guards],
    spec: next,
    also,
    otherwise,
    leavesPermits,
  });
  return { part, sweep: undefined };
}
