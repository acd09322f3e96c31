/** The warnings about tasks with `atMostOnce` that a manual retry starts a second time. */

import { firstFew } from "../../base/text/first-few.ts";
import { shown } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import { stepOfTask } from "../../task/steps/forgotten-steps.ts";
import { amendedTask } from "./amendment.ts";
import { type EndedRun, readEndedRun, undoneSteps } from "./ended-run.ts";
import { mayHaveCalls } from "./late-calls.ts";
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

/** Names those of the `repeated` tasks that have done their work, or may have. */
export function aboutAtMostOnce(
  run: EndedRun,
  repeated: readonly TaskAtEnd[],
  path: readonly string[],
): string[] {
  const keys = new Map([...run.tasks].map(([key, { id }]) => [id, key]));
  const nameOf = ({ id }: TaskAtEnd) => {
    const key = keys.get(id);
    return key === undefined ? id : shown(namesInPlan(run, [key], path)[0]);
  };
  // Only a step can be resolved by its name.
  const unknown = repeated.filter((task) => hasUnknownOutcome(task) && keys.has(task.id));
  const interrupted = repeated.filter((task) => wasInterrupted(task) && !unknown.includes(task));
  const done = repeated.filter(({ spec, state }) => spec.atMostOnce && state.state === "succeeded");
  const warn = (names: readonly string[], verb: string, rest: string) =>
    names.length > 0 ? [`The retry ${verb} ${firstFew(names, NAMES_SHOWN)}, ${rest}`] : [];
  return [
    ...warn(
      interrupted.map(({ id }) => id),
      "reruns",
      "which has atMostOnce and was interrupted, so its outcome is unknown. Check whether the " +
        "work was done, and reverse it first if it was.",
    ),
    ...warn(
      unknown.map(nameOf),
      "reruns",
      "whose outcome is unknown. Check whether the work was done, and resolve the step if it was.",
    ),
    ...warn(done.map(nameOf), "repeats", "which has atMostOnce, has succeeded and was not undone."),
  ];
}

function hasUnknownOutcome({ state }: TaskAtEnd): boolean {
  return state.error?.code === "OUTCOME_UNKNOWN";
}

/** Whether a task with `atMostOnce` was lost, killed, cancelled or timed out after it had begun. */
function wasInterrupted(task: TaskAtEnd): boolean {
  const { spec, state, open } = task;
  if (hasUnknownOutcome(task)) return true;
  if (spec.atMostOnce && state.state === "failed" && state.error?.signal) return true;
  if (!spec.atMostOnce || (state.state !== "cancelled" && !state.reason?.endsWith("timeout")))
    return false;
  const { attempt, spent = 0, unbegun = 0 } = state;
  const wasCalled = spec.agent === undefined || open?.state === "running" || mayHaveCalls(state);
  return attempt > Math.max(spent, unbegun) && wasCalled;
}
