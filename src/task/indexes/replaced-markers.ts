/**
 * A task that `unique.replace` has cancelled has a marker under `replaced/`. If that outlasts the
 * task, the task may have done its work; see `broker/moves/earlier-holders.ts`.
 */
import { del, type Write } from "../../store/part.ts";
import { claimKey, replacedKey } from "../keys/claim-keys.ts";
import { mayHaveWorked } from "../records/current.ts";
import type { IndexedTask } from "../records/index-entries.ts";
import { isFinal } from "../records/state.ts";
import type { StateRecord } from "../records/state-record.ts";

/** Deletes the marker of a task that ends without having done its work. */
export function markerDeletes(task: IndexedTask, from: StateRecord, to: StateRecord): Write[] {
  if (!isFinal(to.state) || !task.replace) return [];
  if (mayHaveWorked(to, Boolean(from.began))) return [];
  return [del(replacedKey(claimKey("unique", task.name, task.replace.key), task.id))];
}
