/**
 * *Rescues* the tasks of a dead worker: requeues them, or ends those that must not run again. Any
 * live worker or the Beat may call {@link rescueWorker}, also several at once.
 *
 * With each batch of tasks that it takes, a worker stores an *in-flight list* of their ids under
 * `hand/{worker}/`. A few further lists there record how it ended (`rescue.ts`). The steps are:
 *
 * 1. It proves by a guarded commit that the worker's key is gone. Every take is guarded by that
 *    key, and so is an agent's acceptance of a call. So no later read misses a task or a call.
 * 2. It rescues each listed task that still runs under the worker (`task-rescue.ts`).
 * 3. It frees the worker's remaining permits of limits.
 * 4. It deletes the lists, and the worker's unread messages under `signal/`, such as cancels.
 *
 * The lists are deleted only when all tasks are done, because the blame for the worker's death
 * depends on all of them (`suspects.ts`). So if a rescuer dies halfway, or has to skip a task, the
 * next one decides the same.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { listAll } from "../../coordination/follower.ts";
import { del, keyAbsent, keyPresent, keyUnchanged, type Part, put } from "../../store/part.ts";
import { afterKey, type KeyRange, prefixEnd } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import {
  inFlightKey,
  inFlightRange,
  lostKey,
  signalRange,
  workerKey,
  workerOfInFlightKey,
  workerOfSignalKey,
} from "../../task/keys/keyspace.ts";
import { listAcceptances } from "../../task/nodes/acceptances.ts";
import { lossRevision } from "../../task/processes/loss-record.ts";
import {
  exitedKey,
  overtakenKey,
  stoppingKey,
  unhandledErrorKey,
} from "../../task/processes/stopping-key.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeInFlight } from "../../task/records/decode.ts";
import type { LostRecord, WorkerRecord } from "../../task/records/process-records.ts";
import { encodeRecord, type InFlightRecord } from "../../task/records/records.ts";
import type { Adopter } from "./adopt.ts";
import { freeDeadWorkersPermits } from "./permits.ts";
import { deleteInFlightPart, type RescueScope } from "./rescue.ts";
import { RescueGrace } from "./rescue-grace.ts";
import type { Beside, WorkerEnd } from "./suspects.ts";
import { type Rescue, TaskRescue } from "./task-rescue.ts";

const TASKS_AT_ONCE = 200;
const PARTS_AT_ONCE = 40;
const MESSAGES_AT_ONCE = 30;

const RECORDED_IDS_MAX = 20;

/** The dead `worker` and its rescuer. */
interface RescueRequest extends Omit<RescueScope, "workerEnd"> {
  readonly worker: string;
  /** The record of the dead worker, if the rescuer saw it alive. */
  readonly known?: WorkerRecord | undefined;
  /** Continues calls at agents. Set only if the rescuer runs tasks itself. */
  readonly adopter?: Adopter;
  /** Time since the store may last have been unreachable. Default: it never was. */
  readonly sinceOutageMs?: () => number;
}

/**
 * Lists the workers that have left anything under `hand/` or `signal/`, with one short range read
 * each. A worker may be listed twice.
 */
export async function* workersWithTraces(store: Store): AsyncGenerator<string, void> {
  yield* workersUnder(store, inFlightRange(), workerOfInFlightKey);
  yield* workersUnder(store, signalRange(), workerOfSignalKey);
}

/** Yields each worker that has keys in the range: reads its first key, and skips its others. */
async function* workersUnder(
  store: Store,
  { start, end }: KeyRange,
  workerOf: (key: string) => string | undefined,
): AsyncGenerator<string, void> {
  for (let from = start; ;) {
    const page = await store.range({ start: from, end }, { limit: 1 });
    const [first] = page.entries;
    if (!first) return;
    const worker = workerOf(first.key);
    from = worker === undefined ? afterKey(first.key) : prefixEnd(`${start}${worker}/`);
    if (worker !== undefined) yield worker;
  }
}

/**
 * Rescues the tasks that a dead worker still held; does nothing while the worker's key exists.
 * Publishes `etask:task:rescued` for each task. If tasks with `atMostOnce` were left to the worker,
 * resolves to the delay after which to call again ({@link RescueGrace.retryInMs}).
 */
export async function rescueWorker(
  store: Store,
  runtime: Runtime,
  request: RescueRequest,
  signal: AbortSignal,
): Promise<number | undefined> {
  const { worker } = request;
  const goneAt = await proveGone(store, worker);
  if (goneAt === undefined) return undefined;
  const { entries } = await listAll(store, inFlightRange(worker));
  const lists = decodeInFlightLists(entries);
  const wasRestored = await isFromBeforeRestore(store, entries);
  const workerEnd = workerEndOf(worker, lists, wasRestored);
  const calls = lists.length > 0 ? await listAcceptances(store) : [];

  const guard = keyAbsent(workerKey(worker));
  const grace = new RescueGrace(store, worker, request.sinceOutageMs);
  const rescue = new TaskRescue(store, runtime, { ...request, guard, workerEnd, calls, grace });
  // A task that the worker took twice is on two lists. The tasks taken last are requeued first: if
  // one of them is suspected of killing the worker, other workers should find it before the rest.
  const ids = [...new Set(lists.toReversed().flatMap((list) => list.ids))];
  const beyondFirstBatch = Math.max(0, ids.length - TASKS_AT_ONCE);
  const onFirstDecisions = (rescues: readonly Rescue[], undecidedCount: number) =>
    recordLoss(store, runtime, request, workerEnd, rescues, undecidedCount + beyondFirstBatch);
  let hasDecidedAll = true;
  for (let start = 0; start < ids.length; start += TASKS_AT_ONCE) {
    if (signal.aborted) return undefined;
    const onDecided = start === 0 && !wasRestored ? onFirstDecisions : undefined;
    const batch = ids.slice(start, start + TASKS_AT_ONCE);
    if (!(await rescue.run(batch, onDecided))) hasDecidedAll = false;
  }

  if (hasDecidedAll && lists.length > 0) {
    const needsLentPermit = (key: string) => grace.needsLentPermit(key);
    const inUse = { tasks: rescue.skippedIds, needsLentPermit };
    const hasFreedAll = await freeDeadWorkersPermits(store, worker, goneAt, inUse);
    if (hasFreedAll && rescue.skippedIds.size === 0) await deleteLists(store, worker, lists);
  }
  // A task that was left to the worker can still be cancelled, so the worker's messages stay.
  const hasSparedTasks = grace.retryInMs !== undefined;
  if (!signal.aborted && !hasSparedTasks) await deleteWorkerMessages(store, worker);
  return grace.retryInMs;
}

/**
 * Lets a live worker rescue tasks that the store shows as running in one of its batches, although
 * the worker does not run them. Returns whether none of them runs in that batch any more.
 */
export async function rescueOwn(
  store: Store,
  runtime: Runtime,
  owner: { readonly worker: string; readonly batch: number; readonly adopter: Adopter },
  ids: readonly string[],
): Promise<boolean> {
  const { worker } = owner;
  const calls = await listAcceptances(store);
  // After a crash that names no task, none is blamed.
  const crash = { taskId: undefined };
  const workerEnd = { wasStopping: false, crash, taskCount: ids.length, lastBatch: [] };
  const guard = keyPresent(workerKey(worker));
  const rescue = new TaskRescue(store, runtime, { ...owner, by: worker, guard, workerEnd, calls });
  return (await rescue.run(ids)) && rescue.skippedIds.size === 0;
}

/** The tasks that a worker took in one commit. */
export interface InFlightList extends InFlightRecord {
  readonly key: string;
  readonly ids: readonly string[];
  readonly revision: Revision;
}

/** Decodes in-flight lists. Skips damaged ones, which stay for an operator to inspect. */
export function decodeInFlightLists(entries: readonly Entry[]): InFlightList[] {
  return entries.flatMap((entry) => {
    const record = readOr(entry, decodeInFlight);
    const { key, modRevision: revision } = entry;
    return record ? [{ ...record, key, ids: Object.values(record.queues).flat(), revision }] : [];
  });
}

/** Makes the deletion of a list fail if a repair has added a task since the read (`relist.ts`). */
export function unlessRelisted(deletion: Part, { key, revision }: InFlightList): Part {
  return { ...deletion, guards: [...deletion.guards, keyUnchanged(key, revision)] };
}

/** Whether a worker has taken nothing since the store lost writes, which explains its end. */
async function isFromBeforeRestore(store: Store, lists: readonly Entry[]): Promise<boolean> {
  if (lists.length === 0) return false;
  const recordedAt = await lossRevision(store);
  const noticedAt = Math.max(recordedAt, store.epochs?.current.since ?? 0);
  return lists.every(({ modRevision }) => modRevision <= noticedAt);
}

/** Tells from a worker's lists how it ended. After a restore, it counts as told to stop. */
function workerEndOf(worker: string, lists: InFlightList[], wasRestored: boolean): WorkerEnd {
  const listAt = (key: string) => lists.find((list) => list.key === key);
  // The process writes this list when an unhandled error ends it.
  const crashList = listAt(unhandledErrorKey(worker));
  const batches = lists.filter((list) => list.ids.length > 0 && list !== crashList);
  const last = batches.at(-1);
  return {
    wasStopping: wasRestored || listAt(stoppingKey(worker)) !== undefined,
    hasExited: listAt(exitedKey(worker)) !== undefined,
    ...(crashList && { crash: { taskId: crashList.ids[0] } }),
    taskCount: new Set(batches.flatMap(({ ids }) => ids)).size,
    lastBatch: last?.ids ?? [],
    beside: last?.beside,
    overtakenBy: last && overtakerOf(worker, last, listAt(overtakenKey(worker))),
  };
}

/** What other workers took after a batch. The record tells that only of the batch that it names. */
function overtakerOf(
  worker: string,
  { key }: InFlightList,
  record: InFlightRecord | undefined,
): Beside | undefined {
  const recordedKey = record?.batch ? inFlightKey(worker, record.batch) : "";
  if (key > recordedKey) return undefined;
  return key === recordedKey && record?.beside === "tasks" ? "tasks" : "suspects";
}

async function deleteLists(
  store: Store,
  worker: string,
  lists: readonly InFlightList[],
): Promise<void> {
  for (let index = 0; index < lists.length; index += PARTS_AT_ONCE) {
    const some = lists.slice(index, index + PARTS_AT_ONCE);
    const deletions = some.map((list) =>
      unlessRelisted(deleteInFlightPart(list.key, worker), list),
    );
    await store.commit(deletions);
  }
}

/**
 * Returns a revision at which the worker's key was absent; `undefined` if it exists. This commits a
 * no-op with a guard, because a plain read could be stale.
 */
async function proveGone(store: Store, worker: string): Promise<Revision | undefined> {
  const key = workerKey(worker);
  const [result] = await store.commit([{ guards: [keyAbsent(key)], writes: [del(key)] }]);
  return result?.applied ? result.revision : undefined;
}

/** Deletes the remaining messages of a worker that runs nothing any more. */
export async function deleteWorkerMessages(store: Store, worker: string): Promise<void> {
  for (;;) {
    const { entries, more } = await store.range(signalRange(worker), { limit: MESSAGES_AT_ONCE });
    const writes = entries.map(({ key }) => del(key));
    if (writes.length > 0) await store.commit([{ guards: [], writes }]);
    if (!more) return;
  }
}

/**
 * Writes `lost/{worker}`, which tells operators that a worker died with tasks. It is written before
 * the tasks are requeued, and only once, because later rescuers find fewer tasks. The listed tasks
 * that have not been read yet (`undecidedCount`) are counted as lost too.
 */
async function recordLoss(
  store: Store,
  { clock }: Runtime,
  { worker, known: workerRecord }: RescueRequest,
  { wasStopping, crash }: WorkerEnd,
  rescues: readonly Rescue[],
  undecidedCount: number,
): Promise<void> {
  // A worker that stops in good order leaves its calls for adoption, so those are not lost.
  const lostTasks = wasStopping ? rescues.filter((each) => !("adoptable" in each)) : rescues;
  if (lostTasks.length === 0) return;
  const how = crash ? "crashed" : wasStopping && "stopping";
  const record: LostRecord = {
    at: clock.now(),
    ...(workerRecord && { host: workerRecord.host, pid: workerRecord.pid }),
    count: lostTasks.length + undecidedCount,
    tasks: lostTasks.slice(0, RECORDED_IDS_MAX).map(({ id }) => id),
    ...(how && { how }),
  };
  const key = lostKey(worker);
  const guards = [keyAbsent(workerKey(worker)), keyAbsent(key)];
  await store.commit([{ guards, writes: [put(key, encodeRecord(record))] }]);
}
