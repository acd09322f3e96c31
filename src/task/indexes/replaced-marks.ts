/** Which ends of a replaced task let the next one start; see `broker/moves/earlier-holders.ts`. */
import { del, type Write } from "../../store/part.ts";
import { isOutcomeUnknown } from "../failure.ts";
import { claimKey, replacedKey } from "../keys/claim-keys.ts";
import { isUndoing } from "../records/current.ts";
import type { IndexedTask } from "../records/index-entries.ts";
import { isFinal } from "../records/state.ts";
import type { StateRecord } from "../records/state-record.ts";

/** Deletes the mark of a task that ends without having done its work. */
export function markDeletes(task: IndexedTask, from: StateRecord, to: StateRecord): Write[] {
  if (!isFinal(to.state) || !task.replace) return [];
  if (mayHaveWorked(to, Boolean(from.began))) return [];
  return [del(replacedKey(claimKey("unique", task.name, task.replace.key), task.id))];
}

/** Whether a task with this end may have done its work. `began`: under `atMostOnce`. */
export function mayHaveWorked(end: StateRecord, began: boolean): boolean {
  if (end.state === "succeeded" || isInDoubt(end)) return true;
  // A handler that ignores its cancel goes on, and one with `atMostOnce` was lost with its worker.
  return Boolean(end.cancel?.forced || (began && end.by));
}

/** Whether an end leaves open what the task has done. */
export function isInDoubt(end: StateRecord): boolean {
  return end.state === "failed" && (isUndoing(end) || isOutcomeUnknown(end.error));
}
