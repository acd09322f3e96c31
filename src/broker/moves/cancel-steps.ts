/**
 * Cancels the remaining steps of a task that has ended, or whose next run is deferred.
 *
 * None of them can start any more (`task/steps/over.ts`), so there is no hurry, except for those
 * that run: they are told to stop first. They are found in the in-flight lists (`hand/`), without
 * reading a large tree. Waiting steps are ended many per commit. The steps of a step are found in
 * the same way once it has ended.
 *
 * Each part is guarded by the state of the ended task, so nothing is cancelled once that task runs
 * again.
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
  const left: string[] = [];
  let waiting: StoredTask[] = [];
  let bytes = 0;
  let seen = 0;
  for await (const { task, entries } of tasksBelow(store, id)) {
    const { state, undo } = currentState(task.spec, task.state);
    // A step that has something to undo does not end at once either.
    if (state === "running" || (undo && !isFinal(state))) running.push(task.id);
    else if (task.spec.parent?.id === id && !isFinal(state)) waiting.push(task);
    seen += 1;
    if (seen === CHUNK) await stopRunning(store, runtime, ended);
    if (waiting.at(-1) === task) bytes += sizeOf(entries);
    const isChunk = waiting.length >= CHUNK;
    if (!isChunk && bytes < PAGE_BYTES) continue;
    left.push(...(await endWaiting(store, runtime, ended, waiting)));
    waiting = [];
    bytes = 0;
    // A paused generator would keep its page of large tasks.
    if (isChunk) yield;
  }
  const stillOpen = await cancelBelow(store, runtime, ended, running);
  left.push(...stillOpen.filter((step) => !step.includes("/", id.length + 1)));
  left.push(...(await endWaiting(store, runtime, ended, waiting)));
  if (seen > 0) await releaseHolds(store, id);
  return left;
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

/** Ends waiting steps; returns those that changed in the meantime and have not ended. */
async function endWaiting(
  store: Store,
  runtime: Pick<Runtime, "clock">,
  { id, state, stateRevision }: OverTask,
  tasks: readonly StoredTask[],
): Promise<readonly string[]> {
  const parent: ParentSeen = { id, state, revision: stateRevision };
  const facts = orphaned(id, runtime.clock.now());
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
  const orphans = tasks.filter((_, index) => !applied[index]).map((task) => task.id);
  return cancelBelow(store, runtime, { id }, orphans);
}
