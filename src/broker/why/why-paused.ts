/**
 * Explains for `why` a task that etask has paused instead of failing it. Either the worker lacks
 * the encryption key for the task's data, or a workflow's replay has failed: the deployed code
 * threw, or "diverged" by requesting other steps than the history has. The task is tried again
 * periodically, but a plain retry does not help.
 */
import { ageText } from "../../base/time/duration.ts";
import { shown } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../../task/read/view.ts";
import { isUndoing } from "../../task/records/current.ts";
import {
  departureText,
  divergenceAdvice,
  leavesOutWork,
  rollbackText,
} from "../../task/steps/divergence-text.ts";
import { readHistoryNotes } from "../../task/steps/step-record.ts";
import { because, type WhyReason, withDetails, withError } from "./reason.ts";

/** Whether a paused task waits for the encryption key of its data. */
export function pausedForKey({ error }: TaskView): boolean {
  return error?.code === "DECODE_FAILED";
}

/** Error messages are taken only from the `redacted` task. */
export async function whyPaused(
  store: Store,
  now: number,
  task: StoredTask,
  redacted: TaskView,
): Promise<WhyReason> {
  const view = viewOf(task);
  const { id, dueAt, worker } = view;
  const { error } = redacted;
  const leftMs = (dueAt?.getTime() ?? now) - now;
  const next = leftMs > 0 ? `in ${ageText(leftMs)}` : "due";
  const show = `etask tasks get ${id}` as const;
  if (pausedForKey(view)) {
    const cause = error?.message ? ` ${error.message.replace(/\.?$/, ".")}` : "";
    const text = `It was last tried by worker ${worker}, and waits for a key.${cause} The next try is ${next}`;
    return because("key-missing", text, show);
  }
  if (view.error?.code === "REPLAY_DIVERGED") {
    const { cause, exits } = await explainDivergence(store, task);
    const text = `It is paused, because ${codeOf(task)} ${cause}`;
    return withDetails(because("replay-failed", text, show), [exits]);
  }
  const text =
    "It is paused, because a replay threw at a point that the workflow had already passed";
  const advice = ["Roll back or fix the deploy", `The next replay is ${next}`];
  return withDetails(withError(because("replay-failed", text, show), error), advice);
}

/** The code that ran the last replay. */
function codeOf({ state }: StoredTask): string {
  const { release, worker } = state ?? {};
  return release === undefined ? `the code of worker ${worker}` : `release ${shown(release)}`;
}

/**
 * Returns how the code differs from the history (`cause`), and the ways to resume the workflow
 * (`exits`). Both are made from the record that was stored with the pause. Unlike the error's
 * message, that record is not encrypted, and every reader may see it.
 */
async function explainDivergence(store: Store, { id, state }: StoredTask) {
  const { diverged } = await readHistoryNotes(store, id);
  // The record counts only if the last attempt has written it.
  const divergence = diverged?.takenAt === state?.takenAt ? diverged : undefined;
  // Without strict replay, only a workflow that is being undone has such a pause.
  const isStrict = !isUndoing(state);
  const rollback = rollbackText(isStrict);
  // There is no current record if the code was just accepted with `acceptCode`. compat(data): nor
  // is there one if 0.7.0 has paused the workflow.
  if (!divergence) {
    return {
      cause: "does not fit its history",
      exits: `Deploy a fix, with formerly if a step was renamed, or else with ctx.since; ${rollback}`,
    };
  }
  if (divergence.is === "path") {
    const isWork = await leavesOutWork(store, id, divergence);
    return {
      cause: departureText(divergence, isUndoing(state)),
      exits: divergenceAdvice(id, divergence, { isWork, isStrict }),
    };
  }
  if (divergence.is === "since") {
    return {
      cause: `does not call ctx.since(${shown(divergence.name)}), whose path the workflow has taken`,
      exits: "Start a worker whose code has that path",
    };
  }
  return {
    cause: `has another type or task for the step ${shown(divergence.name)} than the history`,
    exits: `Deploy code that keeps the old step for older workflows with ctx.since; ${rollback}`,
  };
}
