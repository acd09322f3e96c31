/**
 * With `unique.replace`, a new task cancels the task that holds its key, and must then find out
 * whether the cancelled task did its work anyway. For that, the cancelled task gets a marker key
 * under `replaced/`, which is deleted here if it ends without effect. A marker that outlasts its
 * task therefore means that the work may have been done (`broker/moves/earlier-holders.ts`).
 */
import { del, type Write } from "../../store/part.ts";
import { claimKey, replacedKey } from "../keys/claim-keys.ts";
import { mayHaveWorked } from "../records/current.ts";
import type { IndexedTask } from "../records/index-entries.ts";
import { isFinal } from "../records/state.ts";
import type { StateRecord } from "../records/state-record.ts";

/** For a change of a task's state: deletes its marker if it ends without having done its work. */
export function markerDeletes(task: IndexedTask, from: StateRecord, to: StateRecord): Write[] {
  if (!isFinal(to.state) || !task.replace) return [];
  if (mayHaveWorked(to, Boolean(from.began))) return [];
  return [del(replacedKey(claimKey("unique", task.name, task.replace.key), task.id))];
}
