/**
 * Writes the cautions in the plan of a manual retry: sentences that name what will run again
 * although it may have done its work. That is the case if a task has `atMostOnce` and had begun, if
 * a task or step ran to its end but its result was refused, for example as too large, or if a
 * cancel has ended a task whose handler had not stopped.
 *
 * `plan.ts` collects such `Repeat`s, and {@link cautionsOf} turns them into text. Cautions are
 * separate from the plan's warnings, so that `skipCautions` can select them. A task gets
 * no caution if `at-most-once.ts` warns of it, or if the retry takes over its call to an agent.
 */

import { firstFew } from "../../base/text/first-few.ts";
import { shown } from "../../base/values/options.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { generationOf, isUndoing } from "../../task/records/current.ts";
import { chunkKey } from "../../task/steps/step-record.ts";
import { getsRepeatWarning, workToCheck } from "./at-most-once.ts";
import type { StepsDecision } from "./decision.ts";
import { hadNotStopped, isRefusedResult, mayHaveDoneWork } from "./done-work.ts";
import type { EndedRun } from "./ended-run.ts";
import type { ReusableCalls } from "./late-calls.ts";
import type { TaskAtEnd } from "./open-tasks.ts";
import { namesInPlan } from "./warnings.ts";

const NAMES_MAX = 100;

/** The caution for a retry of which {@link runsHookAgain} holds. */
export const HOOK_RUNS_AGAIN = "The retry runs onFailed again once the undos have ended";

/** Whether there is a caution besides the hook's, which is harmless: hooks must be repeatable. */
export function mayRepeatWork(cautions: readonly string[]): boolean {
  return cautions.some((caution) => caution !== `${HOOK_RUNS_AGAIN}.`);
}

/** Whether a retry only completes a workflow's undos, after which the workflow fails once more. */
export function runsHookAgain({ spec, state }: Pick<StoredTask, "spec" | "state">): boolean {
  return Boolean(spec.onFailed) && isUndoing(state) && !spec.ending?.cancel;
}

/** A task or step that a retry runs again although it may have done its work. */
export interface Repeat {
  /** The id of a task, or the quoted name of a step. */
  readonly name: string;
  readonly why: keyof typeof BECAUSE;
}

/** The retried task itself as a repeat, if it needs a caution. */
export function repeatOfRetriedTask(task: TaskAtEnd, reusableCalls: ReusableCalls): Repeat[] {
  // The plan has no warning about a retried task that has succeeded, so it needs the caution.
  return task.state.state === "succeeded" ? repeatOf(task) : repeatsAmong([task], reusableCalls);
}

/** The repeats among the `retried` tasks, except those with a warning or a reusable call. */
export function repeatsAmong(retried: readonly TaskAtEnd[], calls?: ReusableCalls): Repeat[] {
  return retried
    .filter((task) => !calls?.has(task.id) && !getsRepeatWarning(task))
    .flatMap(repeatOf);
}

function repeatOf(task: TaskAtEnd): Repeat[] {
  const why = mayHaveDoneWork(task) ?? (hadNotStopped(task) ? "notStopped" : undefined);
  return why ? [{ name: task.id, why }] : [];
}

/**
 * The `ctx.step` functions that run again after their results were refused, and that were not
 * undone. `path` has the names of the steps above their workflow.
 */
export function repeatedFunctions(
  { run, reruns, undone }: Pick<StepsDecision, "run" | "reruns" | "undone">,
  path: readonly string[],
): Repeat[] {
  const refused = reruns.filter((key) => {
    const { kind, error } = run.records.get(key)?.record ?? {};
    // The record of a child or a map only repeats the error of its task.
    return !kind?.startsWith("task") && !undone.includes(key) && isRefusedResult(error);
  });
  return namesInPlan(run, refused, path).map((name) => ({ name: shown(name), why: "result" }));
}

/** A chunk (one task for several inputs of a map) as a repeat, if any result was refused. */
export function repeatedChunk({ task, records }: EndedRun): Repeat[] {
  const progress = task.spec.chunk ? records.get(chunkKey(task.spec))?.record : undefined;
  // A chunk without failures does not update its progress record at the end, so that record may
  // still show the failures of an earlier run.
  const isOutdated =
    task.state.state === "succeeded" && generationOf(progress) !== generationOf(task.state);
  const { items = [] } = (progress?.result ?? {}) as { items?: readonly unknown[] };
  const hasRefused = !isOutdated && items.some((item) => isRefusedResult(Object(item).error));
  return hasRefused ? [{ name: task.id, why: "result" }] : [];
}

/** The cautions for a retry of `task`: one about itself, and one for its steps per reason. */
export function cautionsOf(task: TaskAtEnd, repeats: readonly Repeat[]): string[] {
  const own = repeats.find(({ name }) => name === task.id);
  const cautions = own ? [aboutTask(task, own)] : [];
  if (runsHookAgain(task)) cautions.push(`${HOOK_RUNS_AGAIN}.`);
  const check = workToCheck(task.state.state === "failed" ? "step" : "nothing", task.id);
  for (const why of ["atMostOnce", "result", "notStopped"] as const) {
    const steps = repeats.filter((repeat) => repeat.why === why && repeat.name !== task.id);
    const names = [...new Set(steps.map(({ name }) => name))];
    if (names.length === 0) continue;
    cautions.push(
      `The retry reruns ${firstFew(names, NAMES_MAX)}, ${BECAUSE[why]}. Check ${check}`,
    );
  }
  return cautions;
}

const BECAUSE = {
  atMostOnce: "which has atMostOnce and had begun",
  result: "whose result was refused after it had run",
  notStopped: "whose handler had not stopped when it was cancelled, and may still be running",
};

function aboutTask({ id, state: { state } }: TaskAtEnd, { why }: Repeat): string {
  if (state === "succeeded") {
    return `The retry repeats ${id}, which has atMostOnce and has succeeded. Check that this is wanted.`;
  }
  // A cancelled task cannot be resolved on these grounds.
  if (why === "notStopped") {
    return `The retry reruns ${id}, ${BECAUSE[why]}. Check that it has ended, and what it has done.`;
  }
  const check =
    state === "expired"
      ? "whether the work was done, and do not retry it if it was."
      : workToCheck("task", id);
  return `The retry reruns ${id}, ${BECAUSE[why]}. Check ${check}`;
}
