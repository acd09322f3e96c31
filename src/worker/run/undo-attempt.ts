/**
 * After a workflow with undos has failed or was cancelled, a further attempt replays its handler to
 * collect the undos, runs them, and then ends the task (`broker/moves/begin-undo.ts`).
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { undoesFirst } from "../../broker/moves/begin-undo.ts";
import { failureOf, type TaskFailure } from "../../task/failure.ts";
import { overKey } from "../../task/keys/step-keys.ts";
import { isUndoing } from "../../task/records/current.ts";
import type { EndingRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import type { Journal } from "../steps/engine/journal.ts";
import { pauseAfter } from "../steps/engine/pause.ts";
import type { Workflow } from "../steps/engine/workflow.ts";
import { checkAgainMs } from "../steps/kinds/function.ts";
import { endsWithoutPause } from "../steps/kinds/turn-undos.ts";
import { giveUpFailedSaves, replayTurn } from "./turn-replay.ts";

/** Whether the functions that still run should record their results before this outcome. */
export function needsResults(state: StateRecord, outcome: Outcome): boolean {
  return undoesFirst(state, outcome.kind) && !("cancel" in outcome && outcome.cancel.forced);
}

/**
 * Undoes the steps, and returns the end that was put off. `call` calls the handler, and `judge`
 * applies the task's retry policy to what that throws.
 */
export async function undoAttempt(
  flow: Workflow,
  call: () => Promise<unknown>,
  judge: (error: unknown) => Promise<Outcome>,
): Promise<Outcome> {
  const { host, journal, undos } = flow;
  const { store, attempt, spec, runtime } = host;
  const { at, cancel, error, reason = "error" } = spec.ending as EndingRecord;
  // The Beat deletes this key when all of the workflow's tasks have ended.
  const hasOpenTasks = () => journal.withRetry(() => store.get(overKey(attempt.id)));
  if (!journal.areTasksOver && (await hasOpenTasks())) {
    const delayMs = checkAgainMs(runtime.clock.now() - at);
    return { kind: "snoozed", delayMs, waitsFor: "its cancelled steps to stop" };
  }
  const replay = endsWithoutPause(flow) ? replayTurn : replayOrPause;
  const interrupted = await replay(flow, call, judge);
  if (interrupted) return interrupted;
  try {
    await undos.all();
  } catch (failed) {
    const isGivenUp = await giveUpFailedSaves(flow);
    if (!isGivenUp) return { kind: "failed", error: failureOf(failed), reason: "error" };
  }
  const below = await failedBelow(journal);
  if (below) return { kind: "failed", error: below, reason: "error" };
  if (error) {
    const current = withoutUndoFailure(error, attempt.id, journal);
    return { kind: "failed", error: current, reason, undone: true };
  }
  return { kind: "cancelled", cancel: cancel ?? { at }, undone: true };
}

/** Replays the handler. Returns the attempt's outcome, unless the undos may run now. */
async function replayOrPause(
  flow: Workflow,
  call: () => Promise<unknown>,
  judge: (error: unknown) => Promise<Outcome>,
): Promise<Outcome | undefined> {
  const { undos } = flow;
  try {
    if (!undos.areGiven) await undos.replayed(call());
    if (undos.replay?.hasSettled) flow.returnedAt = flow.history.last;
  } catch (thrown) {
    const paused = await pauseAfter(flow, thrown);
    if (paused) return paused;
    const outcome = await judge(thrown);
    if (!undos.areGiven && outcome.kind !== "failed") return outcome;
  }
  return undefined;
}

/** Replaces an error about a failed undo of this task or a child, which has now succeeded. */
function withoutUndoFailure(error: TaskFailure, id: string, journal: Journal): TaskFailure {
  let cause: TaskFailure | undefined = error;
  while (cause && cause.code !== "UNDO_FAILED") cause = cause.cause;
  const undone = [id, ...[...journal.tasks.keys()].map((key) => `${id}/${key}`)];
  if (!undone.some((task) => cause && isUndoFailureOf(task, cause))) return error;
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
async function failedBelow(journal: Journal): Promise<TaskFailure | undefined> {
  const keys = [...journal.tasks].filter(([, { state }]) => state?.undo).map(([key]) => key);
  const reads = await mapConcurrent(keys, (key) => journal.readTask(key));
  return reads.find(({ state }) => state?.state === "failed" && isUndoing(state))?.state?.error;
}
