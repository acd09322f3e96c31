/**
 * Writes the warnings for a manual retry that may do work twice.
 *
 * etask never repeats a task with `atMostOnce` by itself, but a person may retry it. The plan of
 * such a retry names each task whose work is done or may be, and says what to check first. This
 * file only describes the retry; `decision.ts` decides what runs again.
 */

import { firstFew } from "../../base/text/first-few.ts";
import { shown } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import { outlineOf } from "../../task/read/outline.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import { hadAtMostOnce, hasCountedAttempt, mayHaveCalls } from "../../task/records/current.ts";
import { stepOfTask } from "../../task/steps/forgotten-steps.ts";
import { amendedTask } from "./amendment.ts";
import { hadNotStopped, mayHaveDoneWork } from "./done-work.ts";
import { type EndedRun, readEndedRun, undoneSteps } from "./ended-run.ts";
import type { ReusableCalls } from "./late-calls.ts";
import { asEnded, type TaskAtEnd } from "./open-tasks.ts";
import { NAMES_SHOWN, namesInPlan } from "./warnings.ts";

/**
 * Finds the tasks that run again because the retry "forgets" (discards the records of) the steps in
 * `keys`, and that have `atMostOnce`, an unknown outcome, a refused result or a handler that had
 * not stopped. Searches these steps at all depths. Omits what an undo has reversed, because that
 * work may safely be done again.
 */
export async function riskyTasksOfSteps(
  store: Store,
  run: EndedRun,
  keys: Iterable<string>,
): Promise<TaskAtEnd[]> {
  const { id } = run.task;
  // A step of the kind `task` has one child task, and one of the kind `tasks` is a map.
  const hasTasks = (key: string) => run.records.get(key)?.record.kind.startsWith("task");
  const steps = new Set([...keys].filter(hasTasks));
  if (steps.size === 0) return [];
  const undoneIn = (flow: EndedRun) => undoneSteps(flow).map((key) => `${flow.task.id}/${key}`);
  // The tasks that were undone, and their descendants. Parents are listed before their children.
  const undoneTasks = new Set(undoneIn(run));
  const found: TaskAtEnd[] = [];
  for await (const below of tasksBelow(store, id)) {
    const task = asEnded(amendedTask(outlineOf(below.task), run.amendment));
    const [childName = ""] = task.id.slice(id.length + 1).split("/");
    if (undoneTasks.has(task.spec.parent?.id ?? "")) undoneTasks.add(task.id);
    if (undoneTasks.has(task.id) || !steps.has(stepOfTask(childName, run.records))) continue;
    const isInDoubt = hasUnknownOutcome(task) || mayHaveDoneWork(task) || hadNotStopped(task);
    if (hasAtMostOnce(task) || isInDoubt) found.push(task);
    if (!task.state.undo) continue;
    const flow = await readEndedRun(store, task, run.amendment);
    for (const undoneId of undoneIn(flow)) undoneTasks.add(undoneId);
  }
  return found;
}

/**
 * The warnings about those of the `retried` tasks whose work is done, or may be. `path` has the
 * names of the steps above `run`, if that is a child workflow.
 *
 * A task in `reusableCalls` runs again only if its call is under way and ends without a result.
 */
export function atMostOnceWarnings(
  run: EndedRun,
  retried: readonly TaskAtEnd[],
  path: readonly string[],
  reusableCalls: ReusableCalls = new Map(),
): string[] {
  const repeated = retried.filter(({ id }) => !reusableCalls.has(id));
  const stillRunning = retried.filter(
    (task) => reusableCalls.get(task.id) === "runs" && hasAtMostOnce(task),
  );
  const keys = new Map([...run.tasks].map(([key, { id }]) => [id, key]));
  const nameOf = ({ id }: TaskAtEnd) => {
    const key = keys.get(id);
    return key === undefined ? id : shown(namesInPlan(run, [key], path)[0]);
  };
  // A step with `OUTCOME_UNKNOWN` is called by its name, by which it can be resolved. Any other
  // interrupted task is called by its id.
  const isUnknownStep = (task: TaskAtEnd) => hasUnknownOutcome(task) && keys.has(task.id);
  const unknownSteps = repeated.filter(isUnknownStep);
  const interrupted = repeated.filter((task) => wasInterrupted(task) && !isUnknownStep(task));
  const withLateResult = repeated.filter((task) => hasLateResult(task) && !wasInterrupted(task));
  const succeeded = repeated.filter(isSucceededAtMostOnce);
  const warn = (names: readonly string[], verb: string, rest: string) =>
    names.length > 0 ? [`The retry ${verb} ${firstFew(names, NAMES_SHOWN)}, ${rest}`] : [];
  // A result can be given to the retried task if that is no step, or to a step of a failed task.
  const adviceFor = (tasks: readonly TaskAtEnd[]) => {
    if (tasks.includes(run.task) && !run.task.spec.parent) {
      return workToCheck("task", run.task.id);
    }
    const areSteps = run.task.state.state === "failed" && tasks.every(({ id }) => keys.has(id));
    return workToCheck(areSteps ? "step" : "nothing", run.task.id);
  };
  const idOf = ({ id }: TaskAtEnd) => id;
  const warnOfRerun = (tasks: readonly TaskAtEnd[], label: typeof idOf, why: string) =>
    warn(tasks.map(label), "reruns", `${why}. Check ${adviceFor(tasks)}`);
  return [
    ...warn(
      stillRunning.map(idOf),
      "may rerun",
      "which has atMostOnce and was interrupted, but still runs at its node. It runs again unless " +
        "it returns a result, which a stopped program does only with zeroMeansDone. Wait for its " +
        `end, check ${adviceFor(stillRunning)}`,
    ),
    ...warnOfRerun(
      interrupted,
      idOf,
      "which has atMostOnce and was interrupted, so its outcome is unknown",
    ),
    ...warnOfRerun(unknownSteps, nameOf, "whose outcome is unknown"),
    ...warnOfRerun(withLateResult, idOf, "which has a late result"),
    ...warn(
      succeeded.map(nameOf),
      "repeats",
      "which has atMostOnce, has succeeded and was not undone.",
    ),
  ];
}

/** What a person should check, and then do. `resolvable` is what can be resolved in task `id`. */
export function workToCheck(resolvable: "task" | "step" | "nothing", id: string): string {
  const question = "whether the work was done";
  if (resolvable === "nothing") return `${question}, and reverse it first if it was.`;
  const command = `etask tasks resolve ${id}${resolvable === "step" ? " --step STEP" : ""}`;
  return `${question}, and resolve the ${resolvable} if it was: ${command} --result JSON`;
}

/** Whether {@link atMostOnceWarnings} names a task that runs again. */
export function getsRepeatWarning(task: TaskAtEnd): boolean {
  return wasInterrupted(task) || hasLateResult(task) || isSucceededAtMostOnce(task);
}

function isSucceededAtMostOnce(task: TaskAtEnd): boolean {
  return hasAtMostOnce(task) && task.state.state === "succeeded";
}

/**
 * Whether the task's handler or program returned a result after the task had ended. A retry would
 * do that work again. An agent's late result does not count, because a retry takes it over.
 */
export function hasLateResult({ state, progress }: TaskAtEnd): boolean {
  const late = state.state === "succeeded" ? undefined : progress?.late;
  return late !== undefined && late.agent === undefined;
}

function hasUnknownOutcome({ state }: TaskAtEnd): boolean {
  return state.error?.code === "OUTCOME_UNKNOWN";
}

function hasAtMostOnce({ spec, state }: TaskAtEnd): boolean {
  return hadAtMostOnce(spec, state);
}

/** Whether a task with `atMostOnce` was lost, killed, cancelled or timed out after it had begun. */
export function wasInterrupted(task: TaskAtEnd): boolean {
  const { spec, state, open } = task;
  if (hasUnknownOutcome(task)) return true;
  if (!hasAtMostOnce(task)) return false;
  const wasKilled = state.state === "failed" && Boolean(state.error?.signal);
  if (wasKilled) return true;
  const isTimeout = state.reason?.endsWith("timeout") || state.error?.code === "ATTEMPT_TIMEOUT";
  if (state.state !== "cancelled" && !isTimeout) return false;
  // `open` is the present state of a task that has yet to end. A task for an agent has done nothing
  // unless an agent may have accepted its call.
  const wasCalled = spec.agent === undefined || open?.state === "running" || mayHaveCalls(state);
  return hasCountedAttempt(state) && wasCalled;
}
