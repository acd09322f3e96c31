/** The warnings about tasks with `atMostOnce` or a late result that a manual retry starts again. */

import { firstFew } from "../../base/text/first-few.ts";
import { shown } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import { hasBegunThisRun, mayHaveCalls } from "../../task/records/current.ts";
import { stepOfTask } from "../../task/steps/forgotten-steps.ts";
import { amendedTask } from "./amendment.ts";
import { type EndedRun, readEndedRun, undoneSteps } from "./ended-run.ts";
import type { LateCalls } from "./late-calls.ts";
import { asEnded, type TaskAtEnd } from "./open-tasks.ts";
import { NAMES_SHOWN, namesInPlan } from "./warnings.ts";

/** The tasks with `atMostOnce` in these forgotten steps, at any depth, unless they were undone. */
export async function forgottenOnce(
  store: Store,
  run: EndedRun,
  keys: Iterable<string>,
): Promise<TaskAtEnd[]> {
  const { id, stateRevision: since } = run.task;
  const hasTasks = (key: string) => run.records.get(key)?.record.kind.startsWith("task");
  const steps = new Set([...keys].filter(hasTasks));
  if (steps.size === 0) return [];
  const undoneIn = (flow: EndedRun) => undoneSteps(flow).map((key) => `${flow.task.id}/${key}`);
  const skipped = new Set(undoneIn(run));
  const found: TaskAtEnd[] = [];
  for await (const below of tasksBelow(store, id, { since })) {
    const task = asEnded(amendedTask(below.task, run.amendment));
    const [own = ""] = task.id.slice(id.length + 1).split("/");
    if (skipped.has(task.spec.parent?.id ?? "")) skipped.add(task.id);
    if (skipped.has(task.id) || !steps.has(stepOfTask(own, run.records))) continue;
    if (task.spec.atMostOnce || hasUnknownOutcome(task)) found.push(task);
    if (!task.state.undo) continue;
    const flow = await readEndedRun(store, task, run.amendment);
    for (const undone of undoneIn(flow)) skipped.add(undone);
  }
  return found;
}

/** Names those of the `retried` tasks that would repeat work which is done, or may be. */
export function aboutAtMostOnce(
  run: EndedRun,
  retried: readonly TaskAtEnd[],
  path: readonly string[],
  prospects: LateCalls["prospects"] = new Map(),
): string[] {
  const repeated = retried.filter(({ id }) => !prospects.has(id));
  const running = retried.filter((task) => prospects.get(task.id) === "runs" && isOnce(task));
  const keys = new Map([...run.tasks].map(([key, { id }]) => [id, key]));
  const nameOf = ({ id }: TaskAtEnd) => {
    const key = keys.get(id);
    return key === undefined ? id : shown(namesInPlan(run, [key], path)[0]);
  };
  // Only a step can be resolved by its name.
  const unknown = repeated.filter((task) => hasUnknownOutcome(task) && keys.has(task.id));
  const interrupted = repeated.filter((task) => wasInterrupted(task) && !unknown.includes(task));
  const returned = repeated.filter((task) => hasLateResult(task) && !wasInterrupted(task));
  const done = repeated.filter(({ spec, state }) => spec.atMostOnce && state.state === "succeeded");
  const warn = (names: readonly string[], verb: string, rest: string) =>
    names.length > 0 ? [`The retry ${verb} ${firstFew(names, NAMES_SHOWN)}, ${rest}`] : [];
  const remedy = (tasks: readonly TaskAtEnd[]) => {
    if (tasks.includes(run.task) && !run.task.spec.parent) {
      return `resolve the task if it was: etask tasks resolve ${run.task.id} --result JSON`;
    }
    const areSteps = run.task.state.state === "failed" && tasks.every(({ id }) => keys.has(id));
    return areSteps ? "resolve the step if it was." : "reverse it first if it was.";
  };
  return [
    ...warn(
      running.map(({ id }) => id),
      "may rerun",
      "which has atMostOnce and was interrupted, but still runs at its node. It runs again unless " +
        "it returns a result, which a stopped program does only with zeroMeansDone. Wait for its " +
        `end, check whether the work was done, and ${remedy(running)}`,
    ),
    ...warn(
      interrupted.map(({ id }) => id),
      "reruns",
      "which has atMostOnce and was interrupted, so its outcome is unknown. Check whether the " +
        `work was done, and ${remedy(interrupted)}`,
    ),
    ...warn(
      unknown.map(nameOf),
      "reruns",
      "whose outcome is unknown. Check whether the work was done, and resolve the step if it was.",
    ),
    ...warn(
      returned.map(({ id }) => id),
      "reruns",
      `which has a late result. Check whether the work was done, and ${remedy(returned)}`,
    ),
    ...warn(done.map(nameOf), "repeats", "which has atMostOnce, has succeeded and was not undone."),
  ];
}

/** Whether the task's own handler or program returned after its end. No retry takes that result. */
export function hasLateResult({ state, progress }: TaskAtEnd): boolean {
  const late = state.state === "succeeded" ? undefined : progress?.late;
  return late !== undefined && late.agent === undefined;
}

function hasUnknownOutcome({ state }: TaskAtEnd): boolean {
  return state.error?.code === "OUTCOME_UNKNOWN";
}

/** A task that was enqueued by its name lacks the option, but has recorded its start. */
function isOnce({ spec, state }: TaskAtEnd): boolean {
  return Boolean(spec.atMostOnce || state.began);
}

/** Whether a task with `atMostOnce` was lost, killed, cancelled or timed out after it had begun. */
export function wasInterrupted(task: TaskAtEnd): boolean {
  const { spec, state, open } = task;
  if (hasUnknownOutcome(task)) return true;
  if (isOnce(task) && state.state === "failed" && state.error?.signal) return true;
  const isTimeout = state.reason?.endsWith("timeout") || state.error?.code === "ATTEMPT_TIMEOUT";
  if (!isOnce(task) || (state.state !== "cancelled" && !isTimeout)) return false;
  const wasCalled = spec.agent === undefined || open?.state === "running" || mayHaveCalls(state);
  return hasBegunThisRun(state) && wasCalled;
}
