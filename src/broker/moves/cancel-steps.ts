/**
 * Cancels the child tasks ("steps") that a workflow leaves behind when it ends, or when its next
 * run has to wait for them.
 *
 * The workflow's end has already written a key that keeps these steps from starting
 * (`task/steps/over.ts`). So only the running ones are urgent. `cancelSteps` walks the tasks below
 * the workflow. It ends the waiting children in chunks, many per commit, and tells the running
 * tasks to stop. In a large tree it does not wait for the walk to reach those: it finds them early
 * in the workers' lists of taken tasks (the "in-flight lists"). A child's own waiting steps are
 * cancelled in the same way once that child has ended.
 *
 * A step's id is `{parent id}/{name}`. Each write applies only if the state of the step's parent is
 * unchanged, so nothing is cancelled once the workflow runs again.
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
import { readOr, type StoredTask, type TaskRecords } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { decodeInFlight } from "../../task/records/decode.ts";
import { positionOf } from "../../task/records/position.ts";
import { isFinal } from "../../task/records/state.ts";
import { tasksBetween } from "../../task/steps/above.ts";
import { holdingPermits, releaseHolds } from "../limits/held-permits.ts";
import { readRetention } from "../queues/queue-settings.ts";
import { cancelledPart, cancelOrphan, orphaned } from "./cancel.ts";
import type { ParentSeen } from "./parent-update.ts";

/** Most steps ended by one commit. */
const CHUNK = 90;

/** An ended task as it was read. */
export type OverTask = Pick<TaskRecords, "id" | "state" | "stateRevision">;

/**
 * Cancels the steps of an ended task, and yields after each chunk. Returns the steps that were told
 * to stop and still run.
 */
export async function* cancelSteps(
  store: Store,
  runtime: Runtime,
  ended: OverTask,
): AsyncGenerator<void, readonly string[]> {
  const { id } = ended;
  const running: string[] = [];
  const notEnded: string[] = [];
  let waiting: StoredTask[] = [];
  let bytes = 0;
  let walkedCount = 0;
  for await (const { task, entries } of tasksBelow(store, id)) {
    const { state, undo } = currentState(task.spec, task.state);
    // A step that has something to undo cannot end at once, so it is treated like a running one.
    if (state === "running" || (undo && !isFinal(state))) running.push(task.id);
    else if (task.spec.parent?.id === id && !isFinal(state)) waiting.push(task);
    walkedCount += 1;
    // The tree is large, so stop the running tasks now.
    if (walkedCount === CHUNK) await stopRunning(store, runtime, ended);
    if (waiting.at(-1) === task) bytes += sizeOf(entries);
    const isChunk = waiting.length >= CHUNK;
    if (!isChunk && bytes < PAGE_BYTES) continue;
    notEnded.push(...(await endWaiting(store, runtime, ended, waiting)));
    waiting = [];
    bytes = 0;
    // Yield only after a full chunk. If the batch ended because its tasks are large, a paused
    // generator would keep its page of them in memory.
    if (isChunk) yield;
  }
  const stillOpen = await cancelBelow(store, runtime, ended, running);
  // Only direct children are returned.
  notEnded.push(...stillOpen.filter((step) => !step.includes("/", id.length + 1)));
  notEnded.push(...(await endWaiting(store, runtime, ended, waiting)));
  // Frees the permits of limits that were kept only because these steps might still use them.
  if (walkedCount > 0) await releaseHolds(store, id);
  return notEnded;
}

/**
 * Cancels some tasks below an ended one, and all tasks between them. It goes level by level from
 * the top, because a task is only cancelled once its parent has ended. Returns the tasks that have
 * not ended yet.
 */
export async function cancelBelow(
  store: Store,
  runtime: Pick<Runtime, "clock">,
  { id: top }: Pick<OverTask, "id">,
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

/** Tells all running tasks below an ended one to stop. */
async function stopRunning(store: Store, runtime: Runtime, ended: OverTask): Promise<void> {
  const { entries } = await listAll(store, inFlightRange());
  const taken = entries.flatMap((entry) => {
    const { queues = {} } = readOr(entry, decodeInFlight) ?? {};
    return Object.values(queues).flat();
  });
  const below = new Set(taken.filter((id) => id.startsWith(`${ended.id}/`)));
  await cancelBelow(store, runtime, ended, [...below]);
}

/**
 * Ends waiting steps in bulk. One that has changed meanwhile is cancelled by itself. Returns those
 * that have still not ended.
 */
async function endWaiting(
  store: Store,
  runtime: Pick<Runtime, "clock">,
  { id, state, stateRevision }: OverTask,
  tasks: readonly StoredTask[],
): Promise<readonly string[]> {
  const parent: ParentSeen = { id, state, revision: stateRevision };
  const facts = orphaned(id, runtime.clock.now());
  // A task without a retention of its own has that of its queue, which is read once for each queue.
  const retentions = new Map<string, ReturnType<typeof readRetention>>();
  const parts = await mapConcurrent(tasks, async (task) => {
    const { queue } = positionOf(task.spec, task.state);
    const read = task.spec.retention ? undefined : retentions.get(queue);
    const retention = read ?? readRetention(store, task.spec, queue);
    if (!task.spec.retention) retentions.set(queue, retention);
    const { failedMs } = await retention;
    const current = currentState(task.spec, task.state);
    return holdingPermits(store, task, cancelledPart(task, current, facts, { failedMs, parent }));
  });
  const applied = await commitEach(store, parts);
  const refusedIds = tasks.filter((_, index) => !applied[index]).map((task) => task.id);
  return cancelBelow(store, runtime, { id }, refusedIds);
}
