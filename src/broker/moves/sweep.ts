import { del, keyPresent, keyUnchanged, type Part, type Write } from "../../store/part.ts";
import type { Entry } from "../../store/store.ts";
import {
  ATTEMPTS_KEPT,
  failedKey,
  idOfExpireKey,
  mayHaveSteps,
  taskKey,
} from "../../task/keys/keyspace.ts";
import { isId } from "../../task/keys/names.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeExpire } from "../../task/records/decode.ts";
import { isNewerRecord } from "../../task/records/record-members.ts";
import type { ExpireRecord } from "../../task/records/records.ts";
import { intentDeletes, recordDeletes } from "../../task/removal/remove-part.ts";

/**
 * Removes a task that has just ended, with its own expire entry. It applies if that entry exists:
 * every removal deletes it, so a new task with the same id is not touched.
 */
export function sweepPart(expireKey: string, id: string, record: ExpireRecord): Part {
  return {
    guards: [keyPresent(expireKey)],
    writes: [del(expireKey), ...taskDeletes(id, record)],
  };
}

/**
 * Removes an expire entry and its tasks, in one commit. The first part deletes the entry, and the
 * task if the entry is for a single one. For a shared entry, each further part removes one task.
 * Empty if the key is not an expire entry of etask, if a newer etask wrote the entry, or if it is
 * damaged and lists no tasks, which is reported.
 *
 * The first part is guarded by the entry as it was read, the others by the task's state still being
 * the one written with the entry. So an old entry never removes a task that was retried, or created
 * again with the same id, and no task has to be read. The parts only delete, so they also work when
 * the store is full, and applying them twice is harmless.
 */
export function sweepParts(entry: Entry): Part[] {
  const { key, value, modRevision } = entry;
  const id = idOfExpireKey(key) ?? "";
  const guards = [keyUnchanged(key, modRevision)];
  if (!id.startsWith("#")) {
    if (!isId(id)) return [];
    const own = readExpire(value);
    if (!own && isNewerRecord(value)) return [];
    const note = mayHaveSteps(key) ? intentDeletes(id) : [];
    return [{ guards, writes: [del(key), ...note, ...taskDeletes(id, own)] }];
  }
  // Only this entry lists its tasks, so a damaged one is left for an operator.
  const record = readOr(entry, decodeExpire);
  if (!record?.ids) return [];
  const tasks = record.ids.map((listed) => ({
    guards: [keyUnchanged(taskKey(listed, "state"), modRevision)],
    writes: taskDeletes(listed, record),
  }));
  return [{ guards, writes: [del(key)] }, ...tasks];
}

/**
 * Deletes all records of an ended task except its expire entry, which says what exists. If it says
 * nothing, or is damaged, all possible keys are deleted, except that of a dead letter, which is
 * unknown.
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
  try {
    return decodeExpire(value);
  } catch {
    return undefined;
  }
}
