import { del, put, type Write } from "../../store/part.ts";
import { findingWrites } from "../../task/indexes/lasting-findings.ts";
import { markDeletes } from "../../task/indexes/replaced-marks.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { formOf } from "../../task/records/form.ts";
import { entriesOf, type IndexedTask } from "../../task/records/index-entries.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";

/** Encodes the state of a task. Every version can read that of an ended task. */
export function encodeState(task: IndexedTask, state: StateRecord): Uint8Array {
  const encode = isFinal(state.state) ? encodeRecord : formOf(task, state).encode;
  return encode(state);
}

/**
 * The writes that move a task from one state to the next: the new state, and the changes to its
 * index entries. `spec` is the task's new spec.
 */
export function moveWrites(
  task: IndexedTask,
  from: StateRecord,
  to: StateRecord,
  spec: IndexedTask = task,
): Write[] {
  // The state describes the last attempt, so that has no record of its own.
  const attempts = from.state === "running" ? to.attempt - 1 : to.attempt;
  const before = entriesOf(task, from);
  const after = entriesOf(spec, to, attempts);
  const had = new Set(before.map(({ key }) => key));
  const has = new Set(after.map(({ key }) => key));
  return [
    put(taskKey(task.id, "state"), encodeState(spec, to)),
    // A ready entry is always written again: it can only be taken if it has the revision of the
    // state.
    ...after
      .filter(({ key, stays }) => !(stays && had.has(key)))
      .map(({ key, value }) => put(key, value())),
    ...before.filter(({ key }) => !has.has(key)).map(({ key }) => del(key)),
    ...findingWrites(spec, from, to),
    ...(spec.replace ? markDeletes(spec, from, to) : []),
  ];
}
