/**
 * Makes a task wait again after an attempt: for the next attempt, for a time, for its steps or for
 * an agent. Each part is guarded by the attempt's fence and by the absence of a requested
 * cancellation.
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

/** Records an attempt that did not end its task. */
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

/** Places the task behind all waiting ones; a step keeps the age of its parent. */
export function requeueSequence({ ready, position }: Attempt, own: string): string {
  return ready.parent ? sequenceWithin(position.sequence, own) : own;
}

/** The task waits for another attempt, after a pause. */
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

/** The task waits as if it had not been taken. */
export function released(attempt: Attempt, facts: FinishFacts): FinishPart {
  const waits = waitChanges(attempt, attempt.state.attempt - 1);
  const starts = hasSteps(attempt.state) && startsOf(attempt.state);
  const state = toPending(attempt.state, facts.at, { ...waits, ...starts });
  return waitsAgain(attempt, state, withExpiry(attempt, facts));
}

/** The task waits as if it had not been taken, and is not taken until other tasks have ended. */
export function deferred(attempt: Attempt, deferral: Deferral, facts: FinishFacts): FinishPart {
  const { at } = facts;
  const waits = waitChanges(attempt, attempt.state.attempt - 1);
  const starts = hasSteps(attempt.state) && startsOf(attempt.state);
  const deferring = deferredFor(deferral.waitsFor, at, undefined);
  const state = toScheduled(attempt.state, at, { ...waits, ...starts, ...deferring });
  const also = [overWrite(attempt.id, at), ...facts.also];
  return waitsAgain(attempt, state, withExpiry(attempt, { ...facts, also }));
}

/** The task waits as if it had not been taken, with a spec that may have more limits and times. */
export function redefined(attempt: Attempt, spec: SpecRecord, facts: FinishFacts): FinishPart {
  // Kept permits would pass for those of all its limits, so it takes them again.
  const changes = { ...waitChanges(attempt, attempt.state.attempt - 1), kept: undefined };
  const state = toPending(attempt.state, facts.at, changes);
  return waitsWith(attempt, { spec, state, writes: [] }, facts);
}

/** The task waits with another spec, as it does when it starts over (`retry/next-run.ts`). */
export function waitsWith(attempt: Attempt, next: StartOver, facts: FinishFacts): FinishPart {
  const { spec, state, writes } = next;
  const last = requireSpec(attempt, facts);
  const format = formatOf(spec, state);
  const also = [
    ...deadlinesMoved([last, attempt.state], [spec, state]),
    ...(format === formatOf(last, attempt.state) ? [] : permitsMoved(attempt, state, format)),
    ...writes,
    ...facts.also.filter(({ key }) => !writes.some((write) => write.key === key)),
  ];
  return waitsAgain(attempt, state, { ...facts, also, next: spec });
}

function requireSpec({ id }: Attempt, { spec }: FinishFacts): SpecRecord {
  if (spec) return spec;
  throw new RecordMalformedError(`The spec of task ${id} is missing or damaged.`);
}

/** The start deadline applies again, and Beat may have removed its entry while the task ran. */
function withExpiry({ id, ready, state }: Attempt, facts: FinishFacts): FinishFacts {
  const expiresAt = ready.spec?.expiresAt ?? ready.expiresAt;
  const format = formatOf(ready, state);
  const again = expiresAt === undefined ? [] : [deadlineWrite(expiresAt, id, format)];
  // A task that has just got its first step writes that entry anyway.
  const missing = again.filter(({ key }) => !facts.also.some((write) => write.key === key));
  return { ...facts, also: [...missing, ...facts.also] };
}

type Snoozed = Outcome & { kind: "snoozed" };

/** The task waits as if it had not been taken, but becomes ready later. */
export function snoozed(attempt: Attempt, outcome: Snoozed, facts: FinishFacts): FinishPart {
  const { delayMs, calls, stopped, unbegun, unguarded, pause, pausedBy } = outcome;
  const waitsFor = pause ? PAUSE_MARKERS[pause] : outcome.waitsFor;
  const { at } = facts;
  const { refused = 0 } = attempt.state;
  const earlier = attempt.state.attempt - 1;
  const state = toScheduled(attempt.state, at, {
    ...waitChanges(attempt, earlier),
    ...(unbegun && isFirstTry(attempt.state) && neverBegun(earlier)),
    ...acquitted(attempt.state),
    // A whole backlog may be paused in this way, and would keep all newer tasks waiting.
    ...(pause === "worker" && { sequence: requeueSequence(attempt, facts.nextSequence()) }),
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
  const all = unbegun || isUnprepared(outcome) ? withExpiry(attempt, facts) : facts;
  return waitsAgain(attempt, state, all, guards, otherwise);
}

/**
 * Whether the worker lacks the key, the schema or the files for the task. That counts as nothing,
 * not even as a snooze, so the task may still expire, and the record of a call at an agent still
 * decides its next attempt.
 */
function isUnprepared({ pause }: Snoozed): boolean {
  return pause === "key" || pause === "release" || pause === "worker";
}

/** A task that no agent has accepted keeps no permit, and may expire. */
function neverBegun(attempts: number): SharedChanges {
  return { kept: undefined, ...(attempts > 0 && { unbegun: attempts }) };
}

/** Holds while nothing has happened to the agent that would release or cancel the task. */
function agentAsSeen({ agent, seen, unreachable, forgottenSeen }: AgentWait): Guard[] {
  if (agent === undefined) return [];
  return [
    keyUnchanged(agentKey(agent), seen),
    ...(unreachable ? [keyPresent(unreachableKey(agent))] : []),
    ...(forgottenSeen === undefined ? [] : [keyUnchanged(forgottenNodeKey(agent), forgottenSeen)]),
  ];
}

/**
 * Delay after an agent got a free slot while its task was put off. The worker that takes the task
 * next may not have seen that yet.
 */
const CALL_AGAIN_MS = 200;

/**
 * What to try after a snooze was refused, given the entries read then; `undefined` if the
 * attempt has lost its task.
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

/** Builds the part, which applies only if no cancellation was requested. */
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
