/**
 * Tasks with `atMostOnce`: once such a task has begun, nothing starts it again but a person.
 *
 * That it has begun is a record: `began` in its state, written before the handler is called, or an
 * agent's acceptance. A rescuer fails a task with `began` (`broker/moves/rescue.ts`), unless its
 * worker has reclaimed it (`worker/reclaim.ts`).
 */

import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { lateResultPart } from "../../broker/moves/late-result.ts";
import { encodeState } from "../../broker/moves/move-writes.ts";
import { outcomeUnknown } from "../../broker/moves/rescue.ts";
import { commitHeld } from "../../coordination/commit-until-known.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { put } from "../../store/part.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";
import {
  type Attempt,
  attemptHolds,
  attemptWith,
  indexedTask,
} from "../../task/attempts/attempt.ts";
import { changeTask, taskAsRead } from "../../task/changes/change.ts";
import { TaskNotFoundError } from "../../task/failure.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { Workflow } from "../steps/engine/workflow.ts";
import type { StepsRun } from "../steps/steps-run.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

/** The members of an attempt that record whether it has begun. */
export interface OnceRun
  extends Pick<StepsRun, "attempt" | "spec" | "signal" | "aborted" | "tracksWrite" | "lose"> {
  readonly workflow: Workflow | undefined;
  readonly agentCalls: { readonly facts: { readonly agent: string } | undefined } | undefined;
  readonly stateWritten: Promise<void> | undefined;
  readonly isSpent: boolean;
  hasBegun: boolean;
}

/**
 * Records that the task of an attempt begins.
 *
 * @throws the reason of the attempt's signal if it must stop, or has lost its task.
 */
export async function markBegun(run: OnceRun, deps: AttemptRunDeps): Promise<void> {
  await run.stateWritten;
  if (!run.attempt.state.began && !run.aborted) await run.tracksWrite(writeBegun(run, deps));
  if (!run.attempt.state.began && !run.aborted) run.lose("start");
  run.signal.throwIfAborted();
  run.hasBegun = true;
}

async function writeBegun(
  { attempt, spec }: OnceRun,
  { store, runtime, giveUp, leaseTtlMs = 1 }: AttemptRunDeps,
): Promise<Attempt | undefined> {
  const { state } = attemptWith(attempt, { began: leaseTtlMs });
  const witness = taskKey(attempt.id, "state");
  const writes = [put(witness, encodeState(indexedTask(attempt, spec), state))];
  const part = { guards: [attemptHolds(attempt)], writes, witness };
  const heldAt = await commitHeld(store, part, runtime, giveUp);
  return heldAt === undefined ? undefined : { ...attempt, state, heldAt };
}

/** A failure in place of an outcome that would give back a task which has begun. */
export function onlyOnce(run: OnceRun, outcome: Outcome): Outcome {
  if (outcome.kind !== "released" || !run.isSpent) return outcome;
  // A replay of a workflow repeats none of its steps, unless a function was cut off.
  const loop = run.workflow?.loop;
  if (loop?.rests && !loop.hasCutOffFunction) return outcome;
  const why = run.aborted === "preempted" ? "it was preempted" : "its worker stopped";
  return { kind: "failed", error: outcomeUnknown(run.attempt.ready, why), reason: "no-retry" };
}

/** @throws StoreUnavailableError (`STORE_UNAVAILABLE`) while the task still has the attempt. */
export function requireAttemptOver({ fence, heldAt = fence }: Attempt, task: StoredTask): void {
  if (task.stateRevision !== heldAt) return;
  throw new StoreUnavailableError(`The end of task ${task.id} is not stored yet.`, "no");
}

/**
 * Keeps the result of an attempt that has lost its task, if the task ended with that attempt.
 *
 * @throws the store's error when that is final, or when `giveUp` has aborted.
 */
export async function keepLateResult(
  run: OnceRun,
  result: unknown,
  { store, runtime, giveUp }: AttemptRunDeps,
): Promise<void> {
  const { id, state: own } = run.attempt;
  const agent = run.agentCalls?.facts?.agent;
  const decide = (task: StoredTask) => {
    requireAttemptOver(run.attempt, task);
    const { state, worker, attempt } = task.state ?? {};
    const isOwn = worker === own.worker && attempt === own.attempt;
    if (!isOwn || (state !== "failed" && state !== "cancelled")) return { answer: undefined };
    const late = lateResultPart(task, { ...(agent && { agent }), result }, runtime.clock.now());
    return { part: { ...late, guards: [...taskAsRead(task), ...late.guards] }, answer: undefined };
  };
  try {
    await untilAnswered(() => changeTask(store, id, decide), runtime, giveUp);
  } catch (error) {
    if (!(error instanceof TaskNotFoundError)) throw error;
  }
}
