/**
 * The dashboard's tree of a workflow: the task, its steps, and recursively the child tasks of those
 * steps. The tree is redacted, bounded in size and converted to JSON. A "try" is one attempt of a
 * task, or one call of a step's function.
 */

import { whyOf } from "../../broker/why/why.ts";
import type {
  TreeAnswer,
  TreeBranch,
  TreeStep,
  TreeTask,
  TreeTry,
} from "../../client/tree-answer.ts";
import type { StepView, TaskTree, TaskView, TryView } from "../../index.ts";
import { requireId } from "../../task/keys/names.ts";
import { nodesText } from "../../task/nodes/node-names.ts";
import { storeAsOf } from "../../task/read/as-of.ts";
import { NotFound } from "../refusal.ts";
import { rowOf, shortError } from "./task-row.ts";
import { asSent, momentOf, TASK_INTERVAL_MS, type View, type ViewDeps } from "./view.ts";

/** Most steps and tasks in an answer; the task's own steps are always included. */
const TREE_SIZE_MAX = 2_000;
/** Most tasks shown for one step. */
const EXAMPLES_MAX = 5;

/** `GET api/tree?id=` */
export const TASK_TREE: View = {
  right: "read",
  intervalMs: TASK_INTERVAL_MS,
  read: async (deps) => {
    const id = requireId(deps.query.get("id") ?? "");
    const tree = await deps.app.tasks.tree(id, deps.past);
    if (!tree) throw new NotFound(`There is no task ${id}.`);
    const { expanded, isAll } = chooseExpanded(tree);
    const storeAtRevision = storeAsOf(deps.app.services.store, deps.clock, tree.revision);
    const why = await whyOf(storeAtRevision, deps.clock, tree.task.id, deps.redact);
    return {
      ...branchOf(tree, { ...deps, expanded }),
      partial: tree.partial === true || !isAll,
      why: asSent(why),
      ...momentOf({ revision: tree.revision, now: deps.now }),
    } satisfies TreeAnswer;
  },
};

/** Chooses the tasks whose steps are included, breadth first, until the size limit is reached. */
function chooseExpanded(root: TaskTree): { expanded: ReadonlySet<TaskTree>; isAll: boolean } {
  const [expanded, found] = [new Set<TaskTree>(), [root]];
  let treeSize = 0;
  for (const tree of found) {
    const below = tree.steps.flatMap(({ kind, tasks }) => (kind === "tasks" ? [] : tasks));
    treeSize += tree.steps.length + below.length;
    if (expanded.size > 0 && treeSize > TREE_SIZE_MAX) return { expanded, isAll: false };
    expanded.add(tree);
    found.push(...below);
  }
  return { expanded, isAll: true };
}

/** `expanded` has the tasks whose steps are included. */
type TreeDeps = ViewDeps & { readonly expanded: ReadonlySet<TaskTree> };

function branchOf(tree: TaskTree, deps: TreeDeps, isItem = false): TreeBranch {
  const steps = deps.expanded.has(tree) ? tree.steps : [];
  return {
    task: taskOf(tree, deps, isItem),
    steps: steps.map((step) => stepOf(step, tree.task, deps)),
    unread: tree.unread,
    ...(tree.loserContinues && { loserContinues: true }),
  };
}

/** `isItem` marks one of a step's many tasks, which is shown with its node or else its input. */
function taskOf(tree: TaskTree, deps: ViewDeps, isItem: boolean): TreeTask {
  const { task, queuedAt, startedAt } = tree;
  const row = rowOf(task, deps);
  const isRepeated = task.attempts.some(
    (each) => each.attempt > 1 || (each.endedAt && !row.finishedAt) || each.retryAt,
  );
  const tries = isRepeated ? task.attempts.map((each) => tryOf(each, task, deps)) : undefined;
  const nodes = nodesText(tree, deps.redact);
  return {
    id: row.id,
    name: row.name,
    state: row.state,
    asleep: row.asleep,
    awake: row.awake,
    stopping: row.stopping,
    cancelling: row.cancelling,
    paused: row.paused,
    attempt: row.attempt,
    progress: row.progress,
    error: row.error,
    nodes,
    waitsForNode: row.waitsForNode,
    ...(isItem && !nodes && { input: row.input }),
    createdAt: row.createdAt,
    queuedAt: queuedAt.toISOString(),
    startedAt: startedAt?.toISOString(),
    finishedAt: row.finishedAt,
    ...(task.lateResult && { hasLateResult: true }),
    ...(tries && { tries }),
  };
}

function tryOf(
  { attempt, outcome, error, ...times }: TryView,
  task: TaskView,
  deps: ViewDeps,
): TreeTry {
  const shown = error && deps.redact({ ...task, attempts: [], error }).error;
  return {
    attempt,
    outcome,
    error: shown && shortError(shown),
    startedAt: times.startedAt.toISOString(),
    endedAt: times.endedAt?.toISOString(),
    retryAt: times.retryAt?.toISOString(),
  };
}

function stepOf(view: StepView, task: TaskView, deps: TreeDeps): TreeStep {
  const { error, tasks, at, endedAt, droppedAt, until, resolved, tries, ...step } = view;
  // For `redact`, the error of a step function belongs to the task with the step.
  const { error: shown } = error ? deps.redact({ ...task, error }) : { error };
  return {
    ...step,
    at: at.toISOString(),
    endedAt: endedAt?.toISOString(),
    ...(droppedAt && { droppedAt: droppedAt.toISOString() }),
    until: until?.toISOString(),
    ...(resolved && { resolved: { ...resolved, at: resolved.at.toISOString() } }),
    error: shown && shortError(shown),
    ...(tries && { tries: tries.map((each) => tryOf(each, task, deps)) }),
    tasks: tasks.slice(0, EXAMPLES_MAX).map((each) => branchOf(each, deps, step.kind === "tasks")),
  };
}
