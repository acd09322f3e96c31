/**
 * Checks why a step may not start.
 *
 * A worker can take a step only while no workflow above it has a *stop key*. That is either the
 * workflow's cancel request, or its key `over/{id}`, which is written when the workflow ends,
 * begins to undo its steps, or is deferred (its new run waits for the old steps). A worker whose
 * take was refused by such a key checks here that the key is still valid.
 *
 * compat(data): an older release may have retried the workflow, started its deferred run, or
 * removed and recreated it, and left `over/{id}` behind. Then the key is obsolete, and is deleted.
 */

import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { del, keyUnchanged } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { taskAsRead } from "../../task/changes/change.ts";
import { TaskRunningError } from "../../task/failure.ts";
import { overKey } from "../../task/keys/step-keys.ts";
import { readRecords, type TaskRecords } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { idOfStopKey } from "../../task/steps/above.ts";
import { cancelsSteps } from "../../task/steps/undo.ts";

/**
 * Takes the entry of a stop key. If the key is valid, returns the records of the task that it
 * belongs to. If it is obsolete, deletes it and returns `undefined`.
 */
export function endedBy(
  store: Store,
  { key, modRevision }: Entry,
): Promise<TaskRecords | undefined> {
  const id = idOfStopKey(key);
  const check = async () => {
    const read = await readRecords(store, id);
    const { task } = read;
    // Only `over/{id}` can be obsolete, and only if its task exists and lets its steps run.
    if (!task || key !== overKey(id) || cancelsSteps(currentState(task.spec, task.state)))
      return read;
    const guards = [keyUnchanged(key, modRevision), ...taskAsRead(read)];
    const [result] = await store.commit([{ guards, writes: [del(key)], otherwise: [key] }]);
    const isGone = result?.applied || result?.reads[0]?.modRevision !== modRevision;
    return isGone ? undefined : AGAIN;
  };
  // Repeats `check` while it returns `AGAIN`, which means that the task changed after the read.
  return untilHeld(check, () => new TaskRunningError(`Task ${id} kept changing.`));
}
