/**
 * Builds the parts that remove ended tasks whose retention is over.
 *
 * The commit that ends a top-level task also writes an *expire entry*, a key that is sorted by the
 * time at which the task is to be removed. It has one of two forms:
 *
 * - `expire/{minute}/{id}` is for one task.
 * - `expire/{minute}/#{ULID}` is shared by tasks that ended in one commit, and lists their ids.
 *
 * The entry's value says which records the tasks have, so they can be removed without being read.
 */

import { unlessThrows } from "../../base/unless-throws.ts";
import { del, keyPresent, keyUnchanged, type Part, type Write } from "../../store/part.ts";
import type { Entry } from "../../store/store.ts";
import {
  ATTEMPTS_KEPT,
  failedKey,
  idOfExpireKey,
  mayHaveSteps,
  taskKey,
} from "../../task/keys/keyspace.ts";
import { byKey, laneOf } from "../../task/keys/lane-keys.ts";
import { isId } from "../../task/keys/names.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeExpire } from "../../task/records/decode.ts";
import { isNewerRecord } from "../../task/records/record-schema.ts";
import type { ExpireRecord } from "../../task/records/records.ts";
import { intentDeletes, recordDeletes } from "../../task/removal/remove-part.ts";

/**
 * Removes a task that has just ended and is not retained, together with its own expire entry. The
 * part applies only if that entry exists. Every removal deletes the entry, so a new task with the
 * same id is not touched.
 */
export function sweepPart(expireKey: string, id: string, record: ExpireRecord): Part {
  return {
    guards: [keyPresent(expireKey)],
    writes: [del(expireKey), ...taskDeletes(id, record)],
  };
}

/**
 * The parts that remove an expire entry and its tasks, for one commit. The first part deletes the
 * entry, and also the task if the entry is for a single one. For a shared entry, each further part
 * removes one task.
 *
 * The first part is guarded by the entry as it was read, the others by the task's state still
 * having the entry's revision. So an old entry never removes a task that was retried, or created
 * again with the same id. The parts only delete, so they also work when the store is full, and
 * applying them twice is harmless.
 *
 * The result is empty if the key is not an expire entry of etask, if a newer etask wrote the entry,
 * or if a shared entry is damaged, which is reported.
 */
export function sweepParts(entry: Entry): Part[] {
  const { key, value, modRevision } = entry;
  const id = idOfExpireKey(key) ?? "";
  const guards = [keyUnchanged(key, modRevision)];
  if (!id.startsWith("#")) {
    if (!isId(id)) return [];
    const ownRecord = readExpire(value);
    if (!ownRecord && isNewerRecord(value)) return [];
    // A workflow may also have keys which record that its removal has begun.
    const workflowDeletes = mayHaveSteps(key) ? intentDeletes(id) : [];
    const entryDeletes = [del(key), ...listedDeletes(ownRecord)];
    return [
      { guards, writes: [...entryDeletes, ...workflowDeletes, ...taskDeletes(id, ownRecord)] },
    ];
  }
  // Only this entry lists its tasks, so a damaged one is left for an operator.
  const record = readOr(entry, decodeExpire);
  if (!record?.ids) return [];
  const tasks = record.ids.map((listed, index) => ({
    guards: [keyUnchanged(taskKey(listed, "state"), modRevision)],
    writes: [...taskDeletes(listed, record), ...ownEntryDeletes(record, listed, index)],
  }));
  return [{ guards, writes: [del(key), ...listedDeletes(record)] }, ...tasks];
}

function ownEntryDeletes({ queue, name, endedAt }: ExpireRecord, id: string, index: number) {
  const at = endedAt?.[index];
  return name && at !== undefined ? [del(byKey(laneOf("succeeded", queue, name), at, id))] : [];
}

function listedDeletes(record: ExpireRecord | undefined): Write[] {
  return record?.listed === undefined ? [] : [del(record.listed)];
}

/**
 * Deletes the records of an ended task, except its expire entry. `record` is the value of that
 * entry. If it is empty or damaged, every key that the task might have is deleted, except its entry
 * in the index of failed tasks, whose key cannot be computed then.
 */
function taskDeletes(id: string, record: ExpireRecord | undefined): Write[] {
  const { attempts = 0, logged } = record ?? { attempts: ATTEMPTS_KEPT, logged: true };
  const deletes = recordDeletes(id, attempts, Boolean(logged));
  if (record?.failedAt === undefined) return deletes;
  return [...deletes, del(failedKey(record.queue, record.failedAt, id))];
}

/** Reads an expire entry; `undefined` if it is empty or damaged, which needs no report. */
export function readExpire(value: Uint8Array): ExpireRecord | undefined {
  if (value.byteLength === 0) return undefined;
  return unlessThrows(() => decodeExpire(value));
}
