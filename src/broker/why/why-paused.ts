/** Why a task waits for a fix of its code, or for its key. Neither is helped by a retry. */
import { ageText } from "../../base/time/duration.ts";
import { shown } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import { failureText } from "../../task/failure.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../../task/read/view.ts";
import { isUndoing } from "../../task/records/current.ts";
import {
  departureText,
  exitsText,
  leavesOutWork,
  rollbackText,
} from "../../task/steps/divergence-text.ts";
import { readPassed } from "../../task/steps/step-record.ts";
import { because, type WhyReason, withDetails } from "./reason.ts";

/** Whether a paused task waits for its key. */
export function pausedForKey({ error }: TaskView): boolean {
  return error?.code === "DECODE_FAILED";
}

/** Why a task is paused. The texts of errors come from `seen`. */
export async function whyPaused(
  store: Store,
  now: number,
  task: StoredTask,
  seen: TaskView,
): Promise<WhyReason> {
  const view = viewOf(task);
  const { id, dueAt, worker } = view;
  const { error } = seen;
  const leftMs = (dueAt?.getTime() ?? now) - now;
  const next = leftMs > 0 ? `in ${ageText(leftMs)}` : "due";
  const look = `etask tasks get ${id}` as const;
  if (pausedForKey(view)) {
    const cause = error?.message ? ` ${error.message.replace(/\.?$/, ".")}` : "";
    const text = `It was last tried by worker ${worker}, and waits for a key.${cause} The next try is ${next}`;
    return because("key-missing", text, look);
  }
  if (view.error?.code === "REPLAY_DIVERGED") {
    const { cause, exits } = await explainDivergence(store, task);
    const text = `It is paused, because ${codeOf(task)} ${cause}`;
    return withDetails(because("replay-failed", text, look), [exits]);
  }
  const text =
    "It is paused, because a replay threw at a point that the workflow had already passed" +
    `${error ? `: ${failureText(error)}` : ""}. Roll back or fix the deploy. The next replay is ` +
    next;
  return because("replay-failed", text, look);
}

/** The code that ran the last replay. */
function codeOf({ state }: StoredTask): string {
  const { release, worker } = state ?? {};
  return release === undefined ? `the code of worker ${worker}` : `release ${shown(release)}`;
}

/**
 * From the facts that were stored with the pause. Unlike the error's message, they are not
 * encrypted, and every reader may see them.
 */
async function explainDivergence(
  store: Store,
  { id, state }: StoredTask,
): Promise<Record<"cause" | "exits", string>> {
  const { diverged } = await readPassed(store, id);
  const facts = diverged?.takenAt === state?.takenAt ? diverged : undefined;
  // Without strict replay, only a workflow that is being undone has such a pause.
  const isStrict = !isUndoing(state);
  const rollback = rollbackText(isStrict);
  // The code was just accepted. compat(data): or 0.7.0 has paused it.
  if (!facts) {
    return {
      cause: "does not fit its history",
      exits: `Deploy a fix, with formerly if a step was renamed, or else with ctx.since; ${rollback}`,
    };
  }
  if (facts.is === "path") {
    const isWork = await leavesOutWork(store, id, facts);
    return {
      cause: departureText(facts, isUndoing(state)),
      exits: exitsText(id, facts, { isWork, isStrict }),
    };
  }
  if (facts.is === "since") {
    return {
      cause: `does not call ctx.since(${shown(facts.name)}), whose path the workflow has taken`,
      exits: "Start a worker whose code has that path",
    };
  }
  return {
    cause: `has another type or task for the step ${shown(facts.name)} than the history`,
    exits: `Deploy code that keeps the old step for older workflows with ctx.since; ${rollback}`,
  };
}
