/**
 * Cancels the child tasks that a workflow leaves behind when it ends, or when its next run has to
 * wait for them.
 *
 * The workflow's end has already written a key that keeps these tasks from starting
 * (`task/steps/over.ts`). So only the running ones are urgent. `cancelSteps` walks the tree below
 * the workflow. It ends the waiting children, many per commit, and tells the running tasks to stop.
 * A child's own waiting children are cancelled in the same way once that child has ended.
 *
 * A child's id is `{parent id}/{name}`. Each write applies only if the state of the child's parent
 * is unchanged, so nothing is cancelled once the workflow runs again.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import { listAll } from "../../coordination/follower.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { PAGE_BYTES } from "../../store/limits.ts";
import { sizeOf } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { inFlightRange } from "../../task/keys/keyspace.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import type { StoredTask, TaskRecords } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { tasksBetween } from "../../task/steps/above.ts";
import { holdingPermits, releaseHolds } from "../limits/held-permits.ts";
import { cancelledPart, cancelOrphan, orphanCancelReason } from "./cancel.ts";
import { decodeInFlightLists } from "./rescue-worker.ts";
import { retentionReader } from "./retention.ts";

/** Most waiting children that one commit ends. */
const BATCH_TASKS_MAX = 90;

/** In a tree of this many tasks, the running ones must not wait until the walk reaches them. */
const LARGE_TREE_TASKS = 90;

type EndedWorkflow = Pick<TaskRecords, "id" | "state" | "stateRevision">;

/**
 * Cancels the children of an ended workflow, and yields after each full batch. Returns the ids of
 * the children that have not ended yet.
 */
export async function* cancelSteps(
  store: Store,
  runtime: Runtime,
  workflow: EndedWorkflow,
): AsyncGenerator<void, readonly string[]> {
  const { id } = workflow;
  const idsToStop: string[] = [];
  const openChildIds: string[] = [];
  let batch: StoredTask[] = [];
  let batchBytes = 0;
  let taskCount = 0;
  for await (const { task, entries } of tasksBelow(store, id)) {
    const { state, undo } = currentState(task.spec, task.state);
    // A task that has something to undo cannot end at once, so it is treated like a running one.
    if (state === "running" || (undo && !isFinal(state))) idsToStop.push(task.id);
    else if (task.spec.parent?.id === id && !isFinal(state)) {
      batch.push(task);
      batchBytes += sizeOf(entries);
    }
    taskCount += 1;
    if (taskCount === LARGE_TREE_TASKS) await cancelTakenTasks(store, runtime, workflow);
    const isFull = batch.length >= BATCH_TASKS_MAX;
    if (!isFull && batchBytes < PAGE_BYTES) continue;
    openChildIds.push(...(await cancelWaitingBatch(store, runtime, workflow, batch)));
    batch = [];
    batchBytes = 0;
    // If the batch ended because its tasks are large, a paused generator would keep its page of
    // them in memory.
    if (isFull) yield;
  }
  const stoppingIds = await cancelBelow(store, runtime, workflow, idsToStop);
  const isDirectChild = (taskId: string) => !taskId.includes("/", id.length + 1);
  openChildIds.push(...stoppingIds.filter(isDirectChild));
  openChildIds.push(...(await cancelWaitingBatch(store, runtime, workflow, batch)));
  // Frees the permits of limits that were kept only because these tasks might still use them.
  if (taskCount > 0) await releaseHolds(store, id);
  return openChildIds;
}

/**
 * Cancels some tasks below an ended one, and all tasks between them. It goes level by level from
 * the top, because a task is only cancelled once its parent has ended. Returns the tasks that have
 * not ended yet.
 */
export async function cancelBelow(
  store: Store,
  runtime: Pick<Runtime, "clock">,
  { id: top }: Pick<EndedWorkflow, "id">,
  ids: readonly string[],
): Promise<readonly string[]> {
  const levels: Set<string>[] = [];
  for (const id of ids) {
    for (const [level, step] of tasksBetween(top, id).entries()) {
      levels[level] = (levels[level] ?? new Set()).add(step);
    }
  }
  const ended = new Set<string>();
  for (const steps of levels) {
    await readBounded(store, [...steps], async (step, store) => {
      if (await cancelOrphan(store, runtime, step)) ended.add(step);
    });
  }
  return ids.filter((id) => !ended.has(id));
}

/** Finds the running tasks below a workflow in the workers' in-flight lists, and cancels them. */
async function cancelTakenTasks(store: Store, runtime: Runtime, workflow: EndedWorkflow) {
  const { entries } = await listAll(store, inFlightRange());
  const takenIds = decodeInFlightLists(entries).flatMap(({ ids }) => ids);
  const below = new Set(takenIds.filter((id) => id.startsWith(`${workflow.id}/`)));
  await cancelBelow(store, runtime, workflow, [...below]);
}

/**
 * Ends waiting children in bulk. One that has changed meanwhile is cancelled by itself. Returns
 * those that have still not ended.
 */
async function cancelWaitingBatch(
  store: Store,
  runtime: Runtime,
  { id, state, stateRevision }: EndedWorkflow,
  children: readonly StoredTask[],
): Promise<readonly string[]> {
  const parent = { id, state, revision: stateRevision };
  const cancel = orphanCancelReason(id, runtime.clock.now());
  const retentionOf = retentionReader(store);
  const parts = await mapConcurrent(children, async (task) => {
    const { failedMs } = await retentionOf(task);
    const current = currentState(task.spec, task.state);
    return holdingPermits(store, task, cancelledPart(task, current, cancel, { failedMs, parent }));
  });
  const applied = await commitEach(store, parts);
  const refusedIds = children.filter((_, index) => !applied[index]).map((task) => task.id);
  return cancelBelow(store, runtime, { id }, refusedIds);
}
