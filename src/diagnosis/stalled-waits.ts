/**
 * Finds stuck tasks that the health checks would otherwise miss. Those checks explain a group of
 * waiting tasks (`HeldTasks`) by its first task only, which hides two cases:
 *
 * 1. Under a limit with keys, the first task waits normally, while tasks with another key wait for
 * a permit whose holder is stuck. Tasks with the same limits and keys form a subqueue.
 *
 * 2. A task that replaces another is deferred until the old handler stops, and that handler hangs
 * (a "zombie").
 */
import { awaitedZombie } from "../broker/moves/zombie-markers.ts";
import { HoldUpSearch } from "../broker/why/hold-up.ts";
import { type HeldTasks, SUSPECTS, type WhyReason } from "../broker/why/reason.ts";
import { GRACE_MS, ruleOf } from "../broker/why/rules.ts";
import { reasonsOf } from "../broker/why/why.ts";
import { heldUpBy } from "../broker/why/why-held-up.ts";
import type { HeldWork } from "../broker/why/why-queue.ts";
import { followedTasks } from "../task/read/followed.ts";
import { readOutline } from "../task/read/outline.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { viewOf } from "../task/read/view.ts";
import { isDeferred } from "../task/records/current.ts";
import { limitsToPass } from "../task/records/index-entries.ts";
import type { CheckContext } from "./finding.ts";
import { locationTraits, type Trait } from "./traits.ts";

/** Most deferred tasks that are explained. */
const DEFERRED_MAX = 20;

/** Waiting tasks, and the traits that lead to the finding about what holds them up. */
export type TracedTasks = HeldTasks & { readonly traits?: readonly Trait[] };

/**
 * Case 1. Looks for a stalled task among those that earlier checks reported, the group's first
 * task, and tasks of other subqueues (`SUSPECTS`). If it finds one, it returns the group with that
 * task and its reason. A group that will soon be reported anyway is not searched.
 */
export async function withStalledSubqueue(
  { store, now, see }: CheckContext,
  work: HeldWork,
  queue: string,
  group: HeldTasks,
): Promise<TracedTasks> {
  const suspectIds = group[SUSPECTS];
  const reportedIds = followedTasks(store)
    .filter((task) => waitsLike(task, group, queue))
    .map(({ id }) => id);
  const reportsAfterMs = ruleOf(group.reason)?.afterMs ?? Infinity;
  if (group.reason.stalled || reportsAfterMs <= GRACE_MS) return group;
  if (!suspectIds && reportedIds.every((id) => id === group.first)) return group;
  for (const id of new Set([...reportedIds, group.first, ...(suspectIds ?? [])])) {
    const search = new HoldUpSearch(store, now, see, work);
    const task = await readOutline(store, id);
    if (!task || viewOf(task).state !== "pending") continue;
    for (const reason of await search.obstaclesTo(task)) {
      const waitFor = ruleOf(reason)?.waitFor?.(viewOf(task).queue, reason) ?? "";
      if (reason.stalled) return { ...group, first: id, reason, waitFor };
      const blocker = await search.behindLimit(task, reason);
      if (!blocker?.blocks) continue;
      const traits = traitsOf(blocker.task, blocker.reason);
      return { ...group, first: id, reason: heldUpBy(reason, blocker), waitFor, traits };
    }
  }
  return group;
}

/** Whether a task waits in this queue, under the limit of these tasks. */
function waitsLike(task: StoredTask, { reason }: HeldTasks, queue: string): boolean {
  const limits = limitsToPass(task.spec, task.state);
  return viewOf(task).queue === queue && limits.some(({ name }) => name === reason.limit?.name);
}

/** The traits that link waiting tasks to the warning about `task`, which holds them up. */
function traitsOf(task: StoredTask, { code, subject }: WhyReason): Trait[] {
  const view = viewOf(task);
  // A task that retries or snoozes is reported as scheduled, even if it is running right now.
  const state = code === "retry-later" || code === "put-off" ? "scheduled" : view.state;
  const calls = task.state?.calls;
  return [
    ...locationTraits({ ...view, state }),
    `stalled behind ${subject?.kind === "task" ? subject.name : task.id}`,
    ...(typeof calls === "string" ? [`waits for node ${calls}` as const] : []),
  ];
}

/** Case 2. Finds the tasks that wait for the hanging handler of the task that they replace. */
export async function stalledDeferrals(
  { store, now, see }: CheckContext,
  tasks: readonly StoredTask[],
): Promise<HeldTasks[]> {
  const deferred = tasks.filter(({ spec, state }) => spec.replace && isDeferred(state));
  const found: HeldTasks[] = [];
  for (const task of deferred.slice(0, DEFERRED_MAX)) {
    if (!(await awaitedZombie(store, task.spec))) continue;
    const reason = (await reasonsOf(store, now, task, see)).find(({ stalled }) => stalled);
    if (!reason) continue;
    const waitFor = ruleOf(reason)?.waitFor?.(viewOf(task).queue, reason) ?? "";
    const since = new Date(task.state?.at ?? now);
    const names = [task.spec.name];
    found.push({ reason, waitFor, count: 1, names, idle: false, first: task.id, since });
  }
  return found;
}
