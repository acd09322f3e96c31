import { del, put, type Write } from "../../store/part.ts";
import { findingWrites } from "../../task/indexes/lasting-findings.ts";
import { markerDeletes } from "../../task/indexes/replaced-markers.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { entriesOf, type IndexedTask } from "../../task/records/index-entries.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf } from "../../task/records/task-format.ts";

/** Encodes the state of a task. Every version can read that of an ended task. */
export function encodeState(task: IndexedTask, state: StateRecord): Uint8Array {
  const encode = isFinal(state.state) ? encodeRecord : formatOf(task, state).encode;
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
  const writes: Write[] = [put(taskKey(task.id, "state"), encodeState(spec, to))];
  // A ready entry is always written again: a take needs it to have the revision of the state.
  for (const { key, stays, value } of after) {
    if (!(stays && hasKey(before, key))) writes.push(put(key, value()));
  }
  for (const { key } of before) if (!hasKey(after, key)) writes.push(del(key));
  writes.push(...findingWrites(spec, from, to));
  if (spec.replace) writes.push(...markerDeletes(spec, from, to));
  return writes;
}

function hasKey(entries: readonly { readonly key: string }[], key: string): boolean {
  return entries.some((entry) => entry.key === key);
}
