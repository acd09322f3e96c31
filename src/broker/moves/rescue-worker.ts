/**
 * Returns the tasks of a vanished worker to their queues, and finds workers that have left
 * something behind.
 *
 * The tasks that a worker took are in its in-flight lists (`hand/{worker}/`). Every take is guarded
 * by the worker's key under `worker/`, so once that is gone, the list is complete. Each task is
 * returned by a part of its own, guarded by the attempt's fence and by the worker's absence. If a
 * part is refused, for example because a cancellation was requested meanwhile, the task is read and
 * judged again. The list is deleted only when all of its tasks are done. Which task is blamed for
 * the worker's end depends on the whole list, and on whether it says that the worker was told to
 * stop ({@link stoppingPart}). So if the rescuer dies halfway, the next one comes to the same
 * verdict.
 *
 * A task that a node has is not returned. The rescuer adopts it (`adopt.ts`), or else leaves it and
 * the list to the next one. An agent accepts nothing for a worker that is gone, so its records are
 * complete, too. A task with `atMostOnce` may be left to its worker (`rescue-grace.ts`).
 *
 * Finding that a task is done relies on a read alone, which must not lack the worker's last writes.
 * So a guarded commit first proves that the worker is gone, and no later read is older than that.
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
  /** The worker that returns its tasks. */
  readonly by: string;
  /** The record of the vanished worker, if the other one saw it alive. */
  readonly known?: WorkerRecord | undefined;
  /** Set if the rescuer runs tasks. */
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
 * Returns the tasks that a vanished worker still held; does nothing while the worker's key exists.
 * Publishes `etask:task:rescued` for each task. Resolves to {@link RescueGrace.retryInMs}.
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
  const remains = { ...remainsOf(who.worker, lists), ...(wasRestored && { stopping: true }) };
  const accepted = lists.length > 0 ? await listAcceptances(store) : [];
  const from = keyAbsent(workerKey(who.worker));
  const grace = new RescueGrace(store, who.worker, who.sinceOutageMs);
  const facts = { ...who, from, remains, accepted, grace };
  const rescue = new TaskRescue(store, runtime, facts);
  // If the worker took a task twice, after a failure, two batches list it. The tasks taken last are
  // returned first: if one of them is accused, workers should find it before the others.
  const ids = [...new Set(lists.toReversed().flatMap((list) => list.ids))];
  let done = true;
  for (let index = 0; index < ids.length; index += TASKS_AT_ONCE) {
    if (signal.aborted) return undefined;
    const some = ids.slice(index, index + TASKS_AT_ONCE);
    const note = async (rescues: readonly Rescue[], later: number) => {
      // A worker that stops in good order leaves its tasks at their nodes.
      const lost = rescues.filter((it) => "part" in it || !remains.stopping).map(({ id }) => id);
      if (lost.length === 0) return;
      const count = lost.length + later + ids.length - some.length;
      await noteLoss(store, { ...who, remains, at: runtime.clock.now(), ids: lost, count });
    };
    done = (await rescue.run(some, index === 0 && !wasRestored ? note : undefined)) && done;
  }
  const inUse = { tasks: rescue.left, isLent: (key: string) => grace.needsPermit(key) };
  if (done && lists.length > 0) done = await freePermitsOf(store, who.worker, goneAt, inUse);
  // What remains is left to the next rescuer, which needs the whole list.
  if (done && rescue.left.size === 0) await forgetLists(store, who.worker, lists);
  // A spared task can still be cancelled.
  if (!signal.aborted && grace.retryInMs === undefined) await clearSignals(store, who.worker);
  return grace.retryInMs;
}

/** A batch of a live worker. */
export interface OwnBatch {
  readonly worker: string;
  readonly batch: number;
  readonly adopter: Adopter;
}

/**
 * Lets a worker rescue tasks of one of its own batches that it does not run. Returns whether none
 * of them runs in that batch any more.
 */
export async function rescueOwn(
  store: Store,
  runtime: Runtime,
  own: OwnBatch,
  ids: readonly string[],
): Promise<boolean> {
  const { worker } = own;
  const accepted = await listAcceptances(store);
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

/** Skips damaged entries, which stay for an operator to inspect. */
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

async function forgetLists(
  store: Store,
  worker: string,
  lists: readonly InFlightList[],
): Promise<void> {
  for (let index = 0; index < lists.length; index += PARTS_AT_ONCE) {
    const some = lists.slice(index, index + PARTS_AT_ONCE);
    await store.commit(some.map(({ key }) => forgetInFlightPart(key, worker)));
  }
}

/** A revision at which a guard found the worker's key absent. A read could be stale. */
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

/** Most tasks that are named. */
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
 * Records for people that a worker died with tasks, before these are put back. Of several rescuers
 * the first one counts: the others find fewer tasks.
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
