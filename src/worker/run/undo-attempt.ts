/**
 * When a workflow with undos fails or is cancelled, it does not end at once. Its failure or cancel
 * is saved in `spec.ending`, and it gets a further attempt (`broker/moves/begin-undo.ts`). This
 * file runs that attempt:
 *
 * - Wait until the workflow's cancelled child tasks have stopped.
 * - Replay the handler. Undos are closures, so it has to pass them to the engine again.
 * - Run the undos.
 * - End the task with the saved failure or cancel, or with the failure of an undo.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { undoesFirst } from "../../broker/moves/begin-undo.ts";
import { failureOf, type TaskFailure } from "../../task/failure.ts";
import { treeStopKey } from "../../task/keys/step-keys.ts";
import { isUndoing } from "../../task/records/current.ts";
import type { EndingRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import type { Journal } from "../steps/engine/journal.ts";
import { pauseAfterThrow } from "../steps/engine/pause.ts";
import type { Workflow } from "../steps/engine/workflow.ts";
import { checkAgainMs } from "../steps/kinds/function.ts";
import { endsWithoutPause } from "../steps/kinds/turn-undos.ts";
import { giveUpFailedSaves, type Replay, replayTurn } from "./turn-replay.ts";

/**
 * Whether to wait for running steps before this outcome is recorded. Their undos need their
 * results. A cancel whose grace period is over (`forced`) does not wait.
 */
export function mustAwaitSteps(state: StateRecord, outcome: Outcome): boolean {
  return undoesFirst(state, outcome.kind) && !("cancel" in outcome && outcome.cancel.forced);
}

/** Undoes the steps, and returns the attempt's outcome. */
export async function undoAttempt(flow: Workflow, replay: Replay): Promise<Outcome> {
  const { host, journal, undos } = flow;
  const { store, attempt, spec, runtime } = host;
  const { at, cancel, error, reason = "error" } = spec.ending as EndingRecord;
  // The journal may be behind. This key exists until the Beat has seen all child tasks end.
  const hasOpenTasks = () => journal.withRetry(() => store.get(treeStopKey(attempt.id)));
  if (!journal.areTasksOver && (await hasOpenTasks())) {
    const delayMs = checkAgainMs(runtime.clock.now() - at);
    return { kind: "snoozed", delayMs, waitsFor: "its cancelled steps to stop" };
  }
  // A workflow that answers a message of an AI chat must not pause; see `turn-replay.ts`.
  const runReplay = endsWithoutPause(flow) ? replayTurn : replayOrPause;
  const earlyOutcome = await runReplay(flow, replay);
  if (earlyOutcome) return earlyOutcome;
  try {
    await undos.undoAll();
  } catch (failed) {
    // In an AI chat, an answer that could not be saved need not fail the workflow.
    const isGivenUp = await giveUpFailedSaves(flow);
    if (!isGivenUp) return { kind: "failed", error: failureOf(failed), reason: "error" };
  }
  const childFailure = await childUndoFailure(journal);
  if (childFailure) return { kind: "failed", error: childFailure, reason: "error" };
  if (error) {
    const current = withoutUndoFailure(error, attempt.id, journal);
    return { kind: "failed", error: current, reason, undone: true };
  }
  return { kind: "cancelled", cancel: cancel ?? { at }, undone: true };
}

/**
 * Replays the handler. Returns `undefined` if the undos may run now. Otherwise returns the outcome
 * that ends this attempt, such as a pause because changed code has thrown.
 */
async function replayOrPause(flow: Workflow, replay: Replay): Promise<Outcome | undefined> {
  const { undos } = flow;
  try {
    if (!undos.areAllRegistered) await undos.followReplay(replay.call());
    // Note where the handler has returned, for the check that it has skipped no recorded step.
    if (undos.replay?.hasSettled) flow.returnedAt = flow.history.last;
  } catch (thrown) {
    const paused = await pauseAfterThrow(flow, thrown);
    if (paused) return paused;
    const outcome = await replay.onError(thrown);
    // After a final failure no further replay comes, so run the undos that are registered.
    if (!undos.areAllRegistered && outcome.kind !== "failed") return outcome;
  }
  return undefined;
}

/**
 * The error to end with. Normally that is the saved `error`. But if it reports a failed undo of
 * this task or a child, it is outdated, because that undo has now succeeded.
 */
function withoutUndoFailure(error: TaskFailure, id: string, journal: Journal): TaskFailure {
  let undoFailure: TaskFailure | undefined = error;
  while (undoFailure && undoFailure.code !== "UNDO_FAILED") undoFailure = undoFailure.cause;
  const taskIds = [id, ...[...journal.tasks.keys()].map((key) => `${id}/${key}`)];
  const isOutdated = taskIds.some((task) => undoFailure && isUndoFailureOf(task, undoFailure));
  if (!isOutdated) return error;
  const message =
    `Task ${id} was stopped by an undo that has since succeeded. To run it again: ` +
    `etask tasks retry ${id}`;
  return { name: "StepFailedError", code: "STEP_FAILED", message };
}

function isUndoFailureOf(task: string, { undoOf, message }: TaskFailure): boolean {
  // compat(data): releases before 0.7.0 have recorded the task in the message alone.
  return undoOf === undefined ? message.startsWith(`Task ${task} `) : undoOf === task;
}

/** The error of a child workflow that could not undo its own steps. */
async function childUndoFailure(journal: Journal): Promise<TaskFailure | undefined> {
  const keys = [...journal.tasks].filter(([, { state }]) => state?.undo).map(([key]) => key);
  const reads = await mapConcurrent(keys, (key) => journal.readTask(key));
  return reads.find(({ state }) => state?.state === "failed" && isUndoing(state))?.state?.error;
}
