/**
 * Enforces the option `atMostOnce`: once such a task has begun, only a manual retry starts it
 * again.
 *
 * Before the handler is called, `markBegun` writes `began` into the task's state. For a task that
 * calls an agent, the agent's record of the accepted call serves instead. From then on, an
 * interruption fails the task with `OUTCOME_UNKNOWN`. `onlyOnce` does that when the worker stops or
 * preempts the task, except for a workflow that only waits for steps. If the worker is lost, the
 * process that rescues its tasks does (`broker/moves/rescue.ts`), unless the worker has come back
 * for them (`worker/reclaim.ts`). If the handler still succeeds afterwards, `keepLateResult` stores
 * its result for the person who checks the task.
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
  /** `facts` is set once an agent has accepted a call of this attempt. */
  readonly agentCalls: { readonly facts: { readonly agent: string } | undefined } | undefined;
  /** Resolves when no write of the task's state is under way. */
  readonly stateWritten: Promise<void> | undefined;
  /** The task has `atMostOnce` and has begun, so it must not begin again. */
  readonly isSpent: boolean;
  hasBegun: boolean;
}

/**
 * Records in the store that the task begins, unless that is recorded already.
 *
 * @throws the reason of the attempt's signal if it must stop, or has lost its task.
 */
export async function markBegun(run: OnceRun, deps: AttemptRunDeps): Promise<void> {
  await run.stateWritten;
  if (!run.attempt.state.began && !run.aborted) await run.tracksWrite(writeBegun(run, deps));
  // The store has refused the write, so the attempt has lost its task. `lose` aborts the signal.
  if (!run.attempt.state.began && !run.aborted) run.lose("start");
  run.signal.throwIfAborted();
  run.hasBegun = true;
}

/** Returns the attempt with its new state, or `undefined` if it no longer holds its task. */
async function writeBegun(
  { attempt, spec }: OnceRun,
  { store, runtime, giveUp, leaseTtlMs = 1 }: AttemptRunDeps,
): Promise<Attempt | undefined> {
  // The value is the lease time, for which a rescuer waits for the worker to come back.
  const { state } = attemptWith(attempt, { began: leaseTtlMs });
  // If the store's answer is lost, the *witness* key shows whether the write was applied.
  const witness = taskKey(attempt.id, "state");
  const writes = [put(witness, encodeState(indexedTask(attempt, spec), state))];
  const part = { guards: [attemptHolds(attempt)], writes, witness };
  const heldAt = await commitHeld(store, part, runtime, giveUp);
  return heldAt === undefined ? undefined : { ...attempt, state, heldAt };
}

/** Replaces `released`, which would requeue the task, by a failure if the task has begun. */
export function onlyOnce(run: OnceRun, outcome: Outcome): Outcome {
  if (outcome.kind !== "released" || !run.isSpent) return outcome;
  // A workflow that only waits for steps may be requeued, because a replay repeats none of them.
  // The exception is a `ctx.step` that was stopped half-way.
  const loop = run.workflow?.loop;
  if (loop?.rests && !loop.hasCutOffFunction) return outcome;
  const why = run.aborted === "preempted" ? "it was preempted" : "its worker stopped";
  return { kind: "failed", error: outcomeUnknown(run.attempt.ready, why), reason: "no-retry" };
}

/**
 * Checks that the attempt's end is stored. The error makes `untilAnswered` try again later.
 *
 * @throws StoreUnavailableError (`STORE_UNAVAILABLE`) while the task's state is unchanged since the
 *   attempt wrote it.
 */
export function requireAttemptOver({ fence, heldAt = fence }: Attempt, task: StoredTask): void {
  if (task.stateRevision !== heldAt) return;
  throw new StoreUnavailableError(`The end of task ${task.id} is not stored yet.`, "no");
}

/**
 * Stores a result that came too late to be the outcome, in the task's progress record. Does nothing
 * unless the task has failed or was cancelled in this very attempt.
 *
 * @throws the store's error when that is final, or when `giveUp` has aborted.
 */
export async function keepLateResult(
  run: OnceRun,
  result: unknown,
  { store, runtime, giveUp }: AttemptRunDeps,
): Promise<void> {
  const { id, state: ownState } = run.attempt;
  const agent = run.agentCalls?.facts?.agent;
  // `changeTask` reads the task, and commits the `part` (guards and writes) that this returns.
  const decide = (task: StoredTask) => {
    requireAttemptOver(run.attempt, task);
    const { state, worker, attempt } = task.state ?? {};
    const endedWithThisAttempt = worker === ownState.worker && attempt === ownState.attempt;
    if (!endedWithThisAttempt || (state !== "failed" && state !== "cancelled"))
      return { answer: undefined };
    const late = lateResultPart(task, { ...(agent && { agent }), result }, runtime.clock.now());
    return { part: { ...late, guards: [...taskAsRead(task), ...late.guards] }, answer: undefined };
  };
  try {
    await untilAnswered(() => changeTask(store, id, decide), runtime, giveUp);
  } catch (error) {
    if (!(error instanceof TaskNotFoundError)) throw error;
  }
}
