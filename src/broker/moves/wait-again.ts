/**
 * Makes a task wait again after an attempt: for the next attempt, for a time, for its steps or for
 * an agent. Each part is guarded by the attempt's fence and by the absence of a requested
 * cancellation.
 */
import { RecordMalformedError } from "../../base/errors.ts";
import { type Guard, keyAbsent, keyUnchanged, put, type Write } from "../../store/part.ts";
import { type Attempt, attemptHolds, indexedTask, withSteps } from "../../task/attempt.ts";
import { deadlineWrite } from "../../task/deadline-entries.ts";
import { briefFailure, type TaskFailure } from "../../task/failure.ts";
import { formOf } from "../../task/form.ts";
import { agentKey, attemptKey, taskKey } from "../../task/keyspace.ts";
import { sequenceWithin } from "../../task/ready-keys.ts";
import {
  type AttemptOutcome,
  type AttemptRecord,
  encodeRecord,
  type StateRecord,
} from "../../task/records.ts";
import { asleep, deadlinesWithSteps, type Sleep, sleeplessKeys } from "./asleep.ts";
import type { FinishFacts, FinishPart, Outcome } from "./finish.ts";
import { movePart } from "./move.ts";
import { waitingState } from "./next-state.ts";
import { acquitted } from "./suspects.ts";

/** Records an attempt that did not end its task. */
export function attemptWrite(
  id: string,
  { attempt, worker = "", agent, takenAt, at }: StateRecord,
  endedAt: number,
  outcome: AttemptOutcome,
  error?: TaskFailure,
): Write {
  const record: AttemptRecord = {
    attempt,
    worker,
    ...(agent === undefined ? undefined : { agent }),
    startedAt: takenAt ?? at,
    endedAt,
    outcome,
    ...(error ? { error: briefFailure(error) } : undefined),
  };
  return put(attemptKey(id, attempt), encodeRecord(record));
}

/** Places the task behind all waiting ones; a step keeps the age of its parent. */
function placeAgain({ ready, position }: Attempt, own: string): string {
  return ready.parent ? sequenceWithin(position.sequence, own) : own;
}

/** The task waits for another attempt, after a pause. */
export function retried(
  attempt: Attempt,
  { error, outcome, delayMs, dated, step }: Outcome & { kind: "retry" },
  facts: FinishFacts,
): FinishPart {
  const { at, nextSequence } = facts;
  const state = {
    ...waiting(attempt, attempt.state.attempt, at),
    ...acquitted(attempt.state),
    sequence: placeAgain(attempt, nextSequence()),
    error,
    ...(attempt.state.stopped && { stopped: 0 }),
  };
  const told = attemptWrite(attempt.id, attempt.state, at, outcome, error);
  const also = [told, ...facts.also];
  if (step) {
    also.push(step, ...deadlinesWithSteps(attempt, facts.spec));
    Object.assign(state, withSteps(attempt), { spent: (state.spent ?? 0) + 1 });
  }
  const dueAt = delayMs === 0 ? undefined : at + delayMs;
  return waitsAgain(attempt, waitingState(state, dueAt, at, dated), { ...facts, also });
}

/** The task waits as if it had not been taken. */
export function released(attempt: Attempt, facts: FinishFacts): FinishPart {
  const { id, ready, state } = attempt;
  const waits = waiting(attempt, state.attempt - 1, facts.at);
  const expiresAt = ready.spec?.expiresAt ?? ready.expiresAt;
  // The start deadline applies again, and Beat may have removed its entry while the task ran.
  const form = formOf(ready, state);
  const again = expiresAt === undefined ? [] : [deadlineWrite(expiresAt, id, form)];
  // A task that has just got its first step writes that entry anyway.
  const missing = again.filter(({ key }) => !facts.also.some((write) => write.key === key));
  return waitsAgain(attempt, waits, { ...facts, also: [...missing, ...facts.also] });
}

/** The task waits as if it had not been taken, but becomes ready later. */
export function snoozed(
  attempt: Attempt,
  { delayMs, waitsFor, calls, stopped }: Outcome & { kind: "snoozed" },
  facts: FinishFacts,
): FinishPart {
  const { at } = facts;
  const state = {
    ...waiting(attempt, attempt.state.attempt - 1, at),
    ...acquitted(attempt.state),
    snoozed: (attempt.state.snoozed ?? 0) + 1,
    ...(waitsFor === undefined ? undefined : { waitsFor }),
    ...(calls && { calls: calls.choice }),
    ...(stopped && { stopped: (attempt.state.stopped ?? 0) + 1 }),
  };
  // If any agent with some labels will do, no single key shows whether one has changed.
  const asSeen =
    typeof calls?.choice === "string" ? [keyUnchanged(agentKey(calls.choice), calls.seen)] : [];
  return waitsAgain(attempt, waitingState(state, at + delayMs, at), facts, asSeen);
}

/** The task sleeps; its handler is called again when its steps have ended. */
export function sleeps(attempt: Attempt, sleep: Sleep, facts: FinishFacts): FinishPart {
  const { spec, at } = facts;
  if (!spec)
    throw new RecordMalformedError(`The spec of task ${attempt.id} is missing or damaged.`);
  const waits = waiting(attempt, attempt.state.attempt - 1, at);
  const { state, guards, also } = asleep(attempt, spec, waits, sleep);
  const keys = sleeplessKeys(attempt, sleep);
  return waitsAgain(attempt, state, { ...facts, also: [...also, ...facts.also] }, guards, keys);
}

/** The state of a task that waits again, at its old position unless the caller changes it. */
function waiting({ state, position }: Attempt, attempt: number, at: number): StateRecord {
  // An older version may have left the agent for which the task had waited.
  const { calls: _past, ...rest } = state;
  return { ...rest, state: "pending", attempt, at, ...position };
}

/** Builds the part, which applies only if no cancellation was requested. */
function waitsAgain(
  attempt: Attempt,
  state: StateRecord,
  { spec, also, leavesPermits }: Pick<FinishFacts, "spec" | "also" | "leavesPermits">,
  guards: readonly Guard[] = [],
  otherwise: readonly string[] = [taskKey(attempt.id, "cancel")],
): FinishPart {
  const part = movePart(indexedTask(attempt, spec), attempt.state, state, {
    guards: [attemptHolds(attempt), keyAbsent(taskKey(attempt.id, "cancel")), ...guards],
    also,
    otherwise,
    leavesPermits,
  });
  return { part, sweep: undefined };
}
