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
 *
 * A layer may have `began` written for a single attempt (`AttemptCall.recordBegin`). That attempt
 * is protected from interruptions in the same way, but errors and retries follow the usual rules.
 */

import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { lateResultPart } from "../../broker/moves/late-result.ts";
import { encodeState } from "../../broker/moves/move-writes.ts";
import { outcomeUnknown } from "../../broker/moves/rescue.ts";
import { ranWrites } from "../../broker/moves/unique-runs.ts";
import { commitHeld } from "../../coordination/commit-until-known.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { type Part, put } from "../../store/part.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";
import {
  type Attempt,
  attemptHolds,
  attemptWith,
  indexFieldsOf,
} from "../../task/attempts/attempt.ts";
import { changeTask, taskAsRead } from "../../task/changes/change.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { TaskNotFoundError } from "../../task/failure.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { Workflow } from "../steps/engine/workflow.ts";
import type { StepsRun } from "../steps/steps-run.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

/** The members of an attempt that record whether it has begun. */
export interface OnceRun
  extends Pick<
    StepsRun,
    "attempt" | "spec" | "signal" | "aborted" | "trackStateWrite" | "onTaskLost"
  > {
  readonly task: RegisteredTask | undefined;
  readonly workflow: Workflow | undefined;
  readonly acceptingAgent: string | undefined;
  /** Resolves when no write of the task's state is under way. */
  readonly stateWritten: Promise<void> | undefined;
  /** It has begun under `atMostOnce` or in a layer, so an interruption must not requeue it. */
  readonly mustNotRestart: boolean;
  hasBegun: boolean;
}

/**
 * Records in the store that the task begins, unless that is recorded already.
 *
 * @throws the reason of the attempt's signal if it must stop, or has lost its task.
 */
export async function markBegun(run: OnceRun, deps: AttemptRunDeps): Promise<void> {
  await run.stateWritten;
  if (!run.attempt.state.began && !run.aborted) await run.trackStateWrite(writeBegun(run, deps));
  // The store has refused the write, so the attempt has lost its task. This aborts the signal.
  if (!run.attempt.state.began && !run.aborted) run.onTaskLost("start");
  run.signal.throwIfAborted();
  run.hasBegun = true;
}

/** Returns the attempt with its new state, or `undefined` if it no longer holds its task. */
async function writeBegun(
  { attempt, spec, task }: OnceRun,
  { store, runtime, giveUp, leaseTtlMs = 1 }: AttemptRunDeps,
): Promise<Attempt | undefined> {
  // The value is the lease time, for which a rescuer waits for the worker to come back.
  const { state } = attemptWith(attempt, { began: leaseTtlMs });
  const witness = taskKey(attempt.id, "state");
  const writes = [
    put(witness, encodeState(indexFieldsOf(attempt, spec), state)),
    ...ranWrites(task, spec, runtime.clock.now()),
  ];
  const part = { guards: [attemptHolds(attempt)], writes, witness };
  const heldAt = await commitHeld(store, part, runtime, giveUp);
  return heldAt === undefined ? undefined : { ...attempt, state, rewriteRevision: heldAt };
}

/** Replaces `released`, which would requeue the task, by a failure if the task has begun. */
export function onlyOnce(run: OnceRun, outcome: Outcome): Outcome {
  if (outcome.kind !== "released" || !run.mustNotRestart) return outcome;
  // A workflow that only waits for steps may be requeued, because a replay repeats none of them.
  // The exception is a `ctx.step` that was stopped half-way.
  const loop = run.workflow?.loop;
  if (loop?.isIdle && !loop.hasCutOffFunction) return outcome;
  const why = run.aborted === "preempted" ? "it was preempted" : "its worker stopped";
  return { kind: "failed", error: outcomeUnknown(run.attempt.ready, why), reason: "no-retry" };
}

/**
 * Reads the task, and commits the part that `partFor` returns for it, if any. While the state is
 * still that of the running attempt, its end has yet to be stored, so this tries again.
 */
export function amendEndedAttempt(
  run: Pick<OnceRun, "attempt">,
  { store, runtime, giveUp }: AttemptRunDeps,
  partFor: (task: StoredTask) => Part | undefined,
): Promise<unknown> {
  const decide = (task: StoredTask) => {
    if (task.stateRevision === (run.attempt.rewriteRevision ?? run.attempt.fence)) {
      throw new StoreUnavailableError(`The end of task ${task.id} is not stored yet.`, "no");
    }
    const part = partFor(task);
    if (!part) return { answer: undefined };
    return { part: { ...part, guards: [...taskAsRead(task), ...part.guards] }, answer: undefined };
  };
  return untilAnswered(() => changeTask(store, run.attempt.id, decide), runtime, giveUp);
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
  deps: AttemptRunDeps,
): Promise<void> {
  const { state: ownState } = run.attempt;
  const agent = run.acceptingAgent;
  const partFor = (task: StoredTask) => {
    const { state, worker, attempt } = task.state ?? {};
    const endedWithThisAttempt = worker === ownState.worker && attempt === ownState.attempt;
    if (!endedWithThisAttempt || (state !== "failed" && state !== "cancelled")) return undefined;
    return lateResultPart(task, { ...(agent && { agent }), result }, deps.runtime.clock.now());
  };
  try {
    await amendEndedAttempt(run, deps, partFor);
  } catch (error) {
    if (!(error instanceof TaskNotFoundError)) throw error;
  }
}
