/**
 * *Rescues* the tasks of a dead worker: requeues them, or ends those that must not run again. Any
 * live worker or the Beat may call {@link rescueWorker}, also several at once.
 *
 * With each batch of tasks that it takes, a worker stores an *in-flight list* of their ids under
 * `hand/{worker}/`. A few special keys there record how it ended, for example that it was told to
 * stop. A rescue does this:
 *
 * 1. It proves by a guarded commit that the worker's key is gone. Every take is guarded by that
 *    key, so the lists are complete, and no later read lacks the worker's last writes.
 * 2. It moves each listed task that still runs under the worker (`task-rescue.ts`), guarded by the
 *    task's state and the worker's absence. A task that has changed meanwhile is judged again.
 * 3. It frees the worker's remaining permits of limits.
 * 4. It deletes the lists, and the worker's unread messages under `signal/`.
 *
 * The lists are deleted only when all tasks are done, because the blame for the worker's death
 * depends on all of them (`suspects.ts`). So if a rescuer dies halfway, the next one comes to the
 * same verdict.
 *
 * Two kinds of tasks are not requeued. If an agent has accepted the task's call, the rescuer
 * *adopts* the attempt, which means that it continues it (`adopt.ts`), or else leaves it to the
 * next rescuer. An agent accepts nothing for a worker that is gone, so no such call is missed. A
 * task with `atMostOnce` may be left to its worker, which may still be alive (`rescue-grace.ts`).
 */

import type { Runtime } from "../../base/async/loop.ts";
import { listAll } from "../../coordination/follower.ts";
import { del, keyAbsent, keyPresent, put } from "../../store/part.ts";
import { afterKey, type KeyRange, prefixEnd } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import {
  inFlightRange,
  lostKey,
  signalRange,
  workerKey,
  workerOfInFlightKey,
  workerOfSignalKey,
} from "../../task/keys/keyspace.ts";
import { listAcceptances } from "../../task/nodes/acceptances.ts";
import { lossRevision } from "../../task/processes/loss-record.ts";
import { exitedKey, stoppingKey, strayKey } from "../../task/processes/stopping-key.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeInFlight } from "../../task/records/decode.ts";
import type { LostRecord, WorkerRecord } from "../../task/records/member-records.ts";
import { encodeRecord } from "../../task/records/records.ts";
import type { Adopter } from "./adopt.ts";
import { freePermitsOf } from "./permits.ts";
import { forgetInFlightPart } from "./rescue.ts";
import { RescueGrace } from "./rescue-grace.ts";
import type { Remains } from "./suspects.ts";
import { type Rescue, TaskRescue } from "./task-rescue.ts";

const TASKS_AT_ONCE = 200;
const PARTS_AT_ONCE = 40;
const SIGNALS_AT_ONCE = 30;

/** The vanished worker and its rescuer. */
export interface RescueOf {
  /** The vanished worker. */
  readonly worker: string;
  /** The id of the rescuer. */
  readonly by: string;
  /** The record of the vanished worker, if the rescuer saw it alive. */
  readonly known?: WorkerRecord | undefined;
  /** Continues calls at agents. Set only if the rescuer runs tasks itself. */
  readonly adopter?: Adopter;
  /** Time since the store may last have been unreachable. Default: it never was. */
  readonly sinceOutageMs?: () => number;
  /** The rescuer has just seen an outage of the store, which explains the loss of the worker. */
  readonly isAfterOutage?: boolean;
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
  for (let from = start; ; ) {
    const page = await store.range({ start: from, end }, { limit: 1 });
    const [first] = page.entries;
    if (!first) return;
    const worker = workerOf(first.key);
    if (worker === undefined) from = afterKey(first.key);
    else {
      from = prefixEnd(`${start}${worker}/`);
      yield worker;
    }
  }
}

/**
 * Rescues the tasks that a vanished worker still held; does nothing while the worker's key exists.
 * Publishes `etask:task:rescued` for each task. If tasks with `atMostOnce` were left to the worker,
 * resolves to the delay after which to call again ({@link RescueGrace.retryInMs}).
 *
 * @throws what the store throws.
 */
export async function rescueWorker(
  store: Store,
  runtime: Runtime,
  who: RescueOf,
  signal: AbortSignal,
): Promise<number | undefined> {
  const goneAt = await goneRevision(store, who.worker);
  if (goneAt === undefined) return undefined;
  const { entries } = await listAll(store, inFlightRange(who.worker));
  const lists = readLists(entries);
  const wasRestored = await isFromBeforeRestore(store, entries);
  // If a restore explains the worker's end, no task is blamed, as for a worker that was stopping.
  const remains = { ...remainsOf(who.worker, lists), ...(wasRestored && { stopping: true }) };
  const accepted = lists.length > 0 ? await listAcceptances(store) : [];
  const from = keyAbsent(workerKey(who.worker));
  const grace = new RescueGrace(store, who.worker, who.sinceOutageMs);
  const facts = { ...who, from, remains, accepted, grace };
  const rescue = new TaskRescue(store, runtime, facts);
  // A task that the worker took twice is on two lists. The tasks taken last are requeued first: if
  // one of them is suspected of killing the worker, other workers should find it before the rest.
  const ids = [...new Set(lists.toReversed().flatMap((list) => list.ids))];
  let done = true;
  for (let index = 0; index < ids.length; index += TASKS_AT_ONCE) {
    if (signal.aborted) return undefined;
    const batchIds = ids.slice(index, index + TASKS_AT_ONCE);
    const recordLoss = async (rescues: readonly Rescue[], later: number) => {
      // A rescue with a `part` requeues or ends its task; any other adopts a call. A worker that
      // stops in good order leaves its calls for adoption, so those do not count as lost.
      const lost = rescues
        .filter((each) => "part" in each || !remains.stopping)
        .map(({ id }) => id);
      if (lost.length === 0) return;
      const count = lost.length + later + ids.length - batchIds.length;
      await noteLoss(store, { ...who, remains, at: runtime.clock.now(), ids: lost, count });
    };
    done =
      (await rescue.run(batchIds, index === 0 && !wasRestored ? recordLoss : undefined)) && done;
  }
  const inUse = { tasks: rescue.left, isLent: (key: string) => grace.needsPermit(key) };
  if (done && lists.length > 0) done = await freePermitsOf(store, who.worker, goneAt, inUse);
  // If any task is left, the lists stay for the next rescuer, which needs all of them.
  if (done && rescue.left.size === 0) await deleteLists(store, who.worker, lists);
  // A spared task can still be cancelled, so its worker's signals stay.
  if (!signal.aborted && grace.retryInMs === undefined) await clearSignals(store, who.worker);
  return grace.retryInMs;
}

/** One batch of tasks that a live worker has taken, by its number. */
export interface OwnBatch {
  readonly worker: string;
  readonly batch: number;
  readonly adopter: Adopter;
}

/**
 * Lets a live worker rescue tasks that the store shows as running in one of its batches, although
 * the worker does not run them. Returns whether none of them runs in that batch any more.
 */
export async function rescueOwn(
  store: Store,
  runtime: Runtime,
  own: OwnBatch,
  ids: readonly string[],
): Promise<boolean> {
  const { worker } = own;
  const accepted = await listAcceptances(store);
  // An empty `stray` blames none of these tasks.
  const remains = { stopping: false, count: ids.length, newest: [], stray: "" };
  const from = keyPresent(workerKey(worker));
  const rescue = new TaskRescue(store, runtime, { ...own, by: worker, from, remains, accepted });
  return (await rescue.run(ids)) && rescue.left.size === 0;
}

/** The tasks that a worker took in one commit. */
export interface InFlightList {
  readonly key: string;
  readonly ids: readonly string[];
}

/** Decodes in-flight lists. Skips damaged ones, which stay for an operator to inspect. */
export function readLists(entries: readonly Entry[]): InFlightList[] {
  return entries.flatMap((entry) => {
    const record = readOr(entry, decodeInFlight);
    return record ? [{ key: entry.key, ids: Object.values(record.queues).flat() }] : [];
  });
}

/** Whether a worker has taken nothing since the store lost writes, which explains its end. */
async function isFromBeforeRestore(store: Store, lists: readonly Entry[]): Promise<boolean> {
  if (lists.length === 0) return false;
  const recordedAt = await lossRevision(store);
  const noticedAt = Math.max(recordedAt, store.epochs?.current.since ?? 0);
  return lists.every(({ modRevision }) => modRevision <= noticedAt);
}

/**
 * Summarizes for the blame what the worker held and how it ended. The `stray` key names the task
 * whose unhandled error ended the process, and `exited` says that the process exited.
 */
function remainsOf(worker: string, lists: readonly InFlightList[]): Remains {
  const stray = lists.find(({ key }) => key === strayKey(worker));
  const taken = lists.filter((list) => list.ids.length > 0 && list !== stray);
  return {
    ...(stray && { stray: stray.ids[0] ?? "" }),
    stopping: lists.some(({ key }) => key === stoppingKey(worker)),
    exited: lists.some(({ key }) => key === exitedKey(worker)),
    count: new Set(taken.flatMap(({ ids }) => ids)).size,
    newest: taken.at(-1)?.ids ?? [],
  };
}

async function deleteLists(
  store: Store,
  worker: string,
  lists: readonly InFlightList[],
): Promise<void> {
  for (let index = 0; index < lists.length; index += PARTS_AT_ONCE) {
    const some = lists.slice(index, index + PARTS_AT_ONCE);
    await store.commit(some.map(({ key }) => forgetInFlightPart(key, worker)));
  }
}

/**
 * Returns a revision at which the worker's key was absent; `undefined` if it exists. This commits a
 * no-op with a guard, because a plain read could be stale.
 */
async function goneRevision(store: Store, worker: string): Promise<Revision | undefined> {
  const key = workerKey(worker);
  const [result] = await store.commit([{ guards: [keyAbsent(key)], writes: [del(key)] }]);
  return result?.applied ? result.revision : undefined;
}

/** Deletes the remaining signals of a worker that runs nothing any more. */
export async function clearSignals(store: Store, worker: string): Promise<void> {
  for (;;) {
    const { entries, more } = await store.range(signalRange(worker), { limit: SIGNALS_AT_ONCE });
    const writes = entries.map(({ key }) => del(key));
    if (writes.length > 0) await store.commit([{ guards: [], writes }]);
    if (!more) return;
  }
}

/** Most task ids in the record of a lost worker. */
const TASKS_MAX = 20;

/** A worker that is gone, and the tasks that ran on it. */
interface Loss {
  readonly worker: string;
  readonly at: number;
  /** Its record, if somebody had seen it alive. */
  readonly known?: WorkerRecord | undefined;
  readonly ids: readonly string[];
  readonly count: number;
  readonly remains: Remains;
}

/**
 * Writes `lost/{worker}`, which tells operators that a worker died with tasks. It is written before
 * the tasks are requeued, and only by the first rescuer, because later ones find fewer tasks.
 */
async function noteLoss(
  store: Store,
  { worker, at, known, ids, count, remains }: Loss,
): Promise<void> {
  const how = remains.stray !== undefined ? "crashed" : remains.stopping ? "stopping" : undefined;
  const record: LostRecord = {
    at,
    ...(known && { host: known.host, pid: known.pid }),
    count,
    tasks: ids.slice(0, TASKS_MAX),
    ...(how && { how }),
  };
  const key = lostKey(worker);
  const guards = [keyAbsent(workerKey(worker)), keyAbsent(key)];
  await store.commit([{ guards, writes: [put(key, encodeRecord(record))] }]);
}
