/**
 * Puts a running task back on its worker's in-flight list (`hand/`).
 *
 * Rescuers find tasks only by these lists. A task is missing there if the entry was damaged, or if
 * the store lost the task's end and a worker that did not notice deleted the entry afterwards. Once
 * the task is listed, the ordinary rescue decides on it: `rescue-worker.ts` if the worker is gone,
 * else the worker's own audit. A list may name too many tasks, so this does no harm.
 */
import { keyAbsent, keyPresent, keyUnchanged, put } from "../../store/part.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { inFlightKey, taskKey, workerKey } from "../../task/keys/keyspace.ts";
import { NO_TASKS, stoppingKey } from "../../task/processes/stopping-key.ts";
import { readOr, readRecords } from "../../task/read/task-reader.ts";
import { decodeInFlight } from "../../task/records/decode.ts";
import { positionOf } from "../../task/records/position.ts";
import { isNewerRecord } from "../../task/records/record-members.ts";
import { encodeRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf, NEWEST } from "../../task/records/task-format.ts";
import { unknownTask } from "./rescue.ts";

/** The key of the entry that should list a running task. */
export function inFlightKeyOf({ worker = "", hand = 0 }: StateRecord): string {
  return inFlightKey(worker, hand);
}

/** Whether an in-flight list names a task. That of a newer etask is assumed to. */
export function listsTask(entry: Entry | undefined, id: string): boolean {
  if (!entry) return false;
  const record = readOr(entry, decodeInFlight);
  if (!record) return isNewerRecord(entry.value);
  return Object.values(record.queues).some((ids) => ids.includes(id));
}

/** Whether a task whose state has this revision still has it, and is on no list. */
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

/** Lists a task if it is running and on no list. False if nothing was changed. */
export async function relist(store: Store, id: string): Promise<boolean> {
  const { task, state, stateRevision } = await readRecords(store, id);
  if (state?.state !== "running" || state.worker === undefined) return false;
  const key = inFlightKeyOf(state);
  const entry = await store.get(key);
  if (listsTask(entry, id)) return false;
  const { queue } = task ? positionOf(task.spec, state) : unknownTask(id, state);
  const others = entry && readOr(entry, decodeInFlight)?.queues;
  const queues = new Map(Object.entries(others ?? {}));
  queues.set(queue, [...(queues.get(queue) ?? []), id]);
  // The other tasks may need a newer rescuer than this one does.
  const format = task && !others ? formatOf(task.spec, state) : NEWEST;
  const writes = [put(key, format.encode({ queues: Object.fromEntries(queues) }))];
  const alive = workerKey(state.worker);
  const isGone = !(await store.get(alive));
  // The list does not tell what else the worker ran, so its end is blamed on no task.
  if (isGone) writes.push(put(stoppingKey(state.worker), encodeRecord(NO_TASKS)));
  const guards = [
    keyUnchanged(taskKey(id, "state"), stateRevision),
    keyUnchanged(key, entry?.modRevision ?? 0),
    isGone ? keyAbsent(alive) : keyPresent(alive),
  ];
  const [result] = await store.commit([{ guards, writes }]);
  return result?.applied === true;
}
