/**
 * Repairs a running task that is missing from its worker's in-flight list.
 *
 * With each batch of tasks that it takes, a worker stores an *in-flight list* (`hand/`) of their
 * ids. When the worker dies, its tasks are found and requeued only through these lists, so an
 * unlisted task would stay `running` for ever. That happens if the list was damaged, or if the
 * store lost the task's end and the worker, unaware of that, deleted the list.
 *
 * The Beat finds such tasks and lists them again. Then the ordinary rescue deals with them:
 * `rescue-worker.ts` if the worker is gone, or else the worker's own check of its lists. A list may
 * name too many tasks, so an unnecessary repair does no harm.
 */
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { keyAbsent, keyPresent, keyUnchanged, put } from "../../store/part.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { StoreBusyError } from "../../store/store-errors.ts";
import { inFlightKey, taskKey, workerKey } from "../../task/keys/keyspace.ts";
import { EMPTY_IN_FLIGHT_LIST, stoppingKey } from "../../task/processes/stopping-key.ts";
import { readOr, readRecords } from "../../task/read/task-reader.ts";
import { decodeInFlight } from "../../task/records/decode.ts";
import { positionOf } from "../../task/records/position.ts";
import { isNewerRecord } from "../../task/records/record-schema.ts";
import { encodeRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf, NEWEST } from "../../task/records/task-format.ts";
import { unknownTask } from "./rescue.ts";

/** The key of the list that should name a running task. `hand` is the number of its batch. */
export function inFlightKeyOf({ worker = "", hand = 0 }: StateRecord): string {
  return inFlightKey(worker, hand);
}

/** Whether an in-flight list names a task. An unreadable list of a newer etask is assumed to. */
export function listsTask(entry: Entry | undefined, id: string): boolean {
  if (!entry) return false;
  const record = readOr(entry, decodeInFlight);
  if (!record) return isNewerRecord(entry.value);
  return Object.values(record.queues).some((ids) => ids.includes(id));
}

/** Whether a running task is missing from its list, and its state still has `stateRevision`. */
export async function isUnlisted(
  store: Store,
  id: string,
  state: StateRecord,
  stateRevision: Revision,
): Promise<boolean> {
  const list = await store.get(inFlightKeyOf(state));
  if (listsTask(list, id)) return false;
  return (await store.get(taskKey(id, "state")))?.modRevision === stateRevision;
}

/** Lists a task if it is running and on no list. False if that was not needed. */
export function relist(store: Store, id: string): Promise<boolean> {
  const contended = () => new StoreBusyError(`The records of task ${id} kept changing.`);
  return untilHeld(() => tryRelist(store, id), contended);
}

async function tryRelist(store: Store, id: string): Promise<boolean | typeof AGAIN> {
  const { task, state, stateRevision } = await readRecords(store, id);
  if (state?.state !== "running" || state.worker === undefined) return false;
  const key = inFlightKeyOf(state);
  const entry = await store.get(key);
  if (listsTask(entry, id)) return false;
  const { queue } = task ? positionOf(task.spec, state) : unknownTask(id, state);
  const listed = entry && readOr(entry, decodeInFlight)?.queues;
  const queues = new Map(Object.entries(listed ?? {}));
  queues.set(queue, [...(queues.get(queue) ?? []), id]);
  // A list's format decides which versions of etask may rescue its tasks. The formats of tasks that
  // are listed already are unknown here, so such a list gets the newest one.
  const format = task && !listed ? formatOf(task.spec, state) : NEWEST;
  const writes = [put(key, format.encode({ queues: Object.fromEntries(queues) }))];
  const sessionKey = workerKey(state.worker);
  const isGone = !(await store.get(sessionKey));
  // It is unknown what else the dead worker ran, so no task may be blamed for its death. The
  // `stopping` key has that effect: it says that the worker was told to stop.
  if (isGone) writes.push(put(stoppingKey(state.worker), encodeRecord(EMPTY_IN_FLIGHT_LIST)));
  const guards = [
    keyUnchanged(taskKey(id, "state"), stateRevision),
    keyUnchanged(key, entry?.modRevision ?? 0),
    isGone ? keyAbsent(sessionKey) : keyPresent(sessionKey),
  ];
  const [result] = await store.commit([{ guards, writes }]);
  return result?.applied ? true : AGAIN;
}
