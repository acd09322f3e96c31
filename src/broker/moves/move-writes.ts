/**
 * Computes the writes for a change of a task's state (a move).
 *
 * Each state implies index entries: a pending task has a ready entry in its queue, a scheduled task
 * has an entry under `due/`, and so on (`entriesOf`). A move writes the new state, puts the entries
 * of the new state, and deletes those that only the old state had. The caller adds the guards.
 */

import { del, put, type Write } from "../../store/part.ts";
import { findingWrites } from "../../task/indexes/lasting-findings.ts";
import { markerDeletes } from "../../task/indexes/replaced-markers.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { entriesOf, entryWrite, type IndexedTask } from "../../task/records/index-entries.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf } from "../../task/records/task-format.ts";

/**
 * Encodes the state of a task. An unfinished task uses its own record format, which keeps processes
 * that lack its features from touching it. An end state uses the basic format, which all can read.
 */
export function encodeState(task: IndexedTask, state: StateRecord): Uint8Array {
  const encode = isFinal(state.state) ? encodeRecord : formatOf(task, state).encode;
  return encode(state);
}

/**
 * The writes that move `task` from one state to the next. Pass `spec` if the move also changes the
 * task's spec; the new index entries are then computed from it.
 */
export function moveWrites(
  task: IndexedTask,
  from: StateRecord,
  to: StateRecord,
  spec: IndexedTask = task,
): Write[] {
  // The number of attempts with a record of their own. An attempt that ends the task has none,
  // because the final state describes it.
  const recordedAttempts = from.state === "running" ? to.attempt - 1 : to.attempt;
  const before = entriesOf(task, from);
  const after = entriesOf(spec, to, recordedAttempts);
  const writes: Write[] = [put(taskKey(task.id, "state"), encodeState(spec, to))];
  // An entry that `stays` is written only once. A ready entry is always written again, because a
  // worker that takes the task relies on it having the same revision as the state.
  for (const entry of after) {
    if (!(entry.stays && hasKey(before, entry.key))) writes.push(entryWrite(entry));
  }
  for (const { key } of before) if (!hasKey(after, key)) writes.push(del(key));
  // Some ends, such as a failed undo, leave a finding for the operator.
  writes.push(...findingWrites(spec, from, to));
  // If a task with `unique.replace` ends without having done its work, its `replaced/` key goes.
  if (spec.replace) writes.push(...markerDeletes(spec, from, to));
  return writes;
}

function hasKey(entries: readonly { readonly key: string }[], key: string): boolean {
  return entries.some((entry) => entry.key === key);
}
