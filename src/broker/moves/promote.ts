import { del, type Guard, keyUnchanged, type Part } from "../../store/part.ts";
import type { Entry } from "../../store/store.ts";
import { stateAsRead, taskAsRead } from "../../task/changes/change.ts";
import type { StoredTask, TaskRecords } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { toEnded, toPending, waitingState } from "../../task/records/next-state.ts";
import { positionOf } from "../../task/records/position.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { movePart } from "./move.ts";
import { specDamaged, unknownTask } from "./rescue.ts";

/**
 * Makes a due task ready, if the due entry and the state are unchanged since they were read. Any
 * number of promoters may try. `reserved`: the agent that is to keep a slot for it.
 */
export function promotePart(
  due: Entry,
  task: Pick<StoredTask, "id" | "spec" | "state" | "stateRevision">,
  at: number,
  reserved?: string,
): Part {
  const { spec, state } = task;
  const waits = currentState(spec, state);
  const pending = waitingState(waits, at, { dueAt: undefined }, positionOf(spec, state));
  const ready = reserved ? toPending(pending, at, { reserved }) : pending;
  const guards = [keyUnchanged(due.key, due.modRevision), stateAsRead(task)];
  return movePart(spec, waits, ready, { guards });
}

/**
 * Fails a due task whose spec is missing or damaged, so that it does not wait for ever. It applies
 * if the due entry and the task are unchanged since they were read.
 */
export function failDuePart(
  due: Pick<Entry, "key" | "modRevision">,
  read: TaskRecords,
  state: StateRecord,
  { at, failedMs }: { at: number; failedMs: number },
): Part {
  const failing = { error: specDamaged(read.id), reason: "invalid" } as const;
  const failed = toEnded(state, "failed", at, failedMs, failing);
  return movePart(unknownTask(read.id, state), state, failed, { guards: asRead(due, read) });
}

/**
 * Deletes a due entry whose task is gone or no longer waits. It applies if entry and task are
 * unchanged since they were read, because an old read may show a task as it was before it had to
 * wait.
 */
export function dropDuePart(due: Entry, read: TaskRecords): Part {
  return { guards: asRead(due, read), writes: [del(due.key)] };
}

function asRead(due: Pick<Entry, "key" | "modRevision">, read: TaskRecords): Guard[] {
  return [keyUnchanged(due.key, due.modRevision), ...taskAsRead(read)];
}
