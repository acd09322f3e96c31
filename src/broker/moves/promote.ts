/**
 * Builds the parts for a scheduled task whose time has come.
 *
 * Each scheduled task has a *due entry*, a key in an index that is sorted by time. The Beat reads
 * the entries that are due, and normally *promotes* their tasks, which makes them pending. If it
 * finds a task damaged, it fails the task. If the task no longer waits, it deletes the entry.
 */

import { del, type Guard, keyUnchanged, type Part } from "../../store/part.ts";
import type { Entry } from "../../store/store.ts";
import { stateAsRead, taskAsRead } from "../../task/changes/change.ts";
import type { StoredTask, TaskRecords } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { toPending, waitingState } from "../../task/records/next-state.ts";
import { positionOf } from "../../task/records/position.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { movePart } from "./move.ts";
import { damagedSpecPart } from "./rescue.ts";

/**
 * Makes a due task pending, if the due entry and the state are unchanged since they were read. So
 * any number of processes may try. `reserved` names an agent that is to keep a slot for the task.
 */
export function promotePart(
  due: Entry,
  task: Pick<StoredTask, "id" | "spec" | "state" | "stateRevision">,
  at: number,
  reserved?: string,
): Part {
  const { spec, state } = task;
  const scheduled = currentState(spec, state);
  const pending = waitingState(scheduled, at, { dueAt: undefined }, positionOf(spec, state));
  const ready = reserved ? toPending(pending, at, { reserved }) : pending;
  const guards = [keyUnchanged(due.key, due.modRevision), stateAsRead(task)];
  return movePart(spec, scheduled, ready, { guards });
}

/**
 * Fails a due task whose spec is missing or damaged, so that it does not wait for ever. The failed
 * task is retained for `failedMs`. Applies if the due entry and the task are unchanged.
 */
export function failDuePart(
  due: Pick<Entry, "key" | "modRevision">,
  read: TaskRecords,
  state: StateRecord,
  { at, failedMs }: { at: number; failedMs: number },
): Part {
  return damagedSpecPart(read.id, state, { at, failedMs, guards: unchangedGuards(due, read) });
}

/**
 * Deletes a due entry whose task is gone or no longer waits. The guards also cover the task,
 * because a stale read may show it as it was before it was scheduled.
 */
export function dropDuePart(due: Entry, read: TaskRecords): Part {
  return { guards: unchangedGuards(due, read), writes: [del(due.key)] };
}

function unchangedGuards(due: Pick<Entry, "key" | "modRevision">, read: TaskRecords): Guard[] {
  return [keyUnchanged(due.key, due.modRevision), ...taskAsRead(read)];
}
