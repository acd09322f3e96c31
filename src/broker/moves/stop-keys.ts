/**
 * Verifies the key that has kept a step from starting, and deletes it if it is obsolete.
 *
 * A worker can take a step only while no workflow above it has a *stop key*. That is either the
 * workflow's cancel request, or its key `over/{id}`, which is written when the workflow ends,
 * begins to undo its steps, or is deferred (its new run waits for the old steps).
 *
 * compat(data): an older release may have retried the workflow, started its deferred run, or
 * removed and recreated it, and left `over/{id}` behind. Then the key is obsolete.
 */

import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { del, keyUnchanged } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { taskAsRead } from "../../task/changes/change.ts";
import { TaskRunningError } from "../../task/failure.ts";
import { treeStopKey } from "../../task/keys/step-keys.ts";
import { readRecords, type TaskRecords } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { idOfStopKey } from "../../task/steps/above.ts";
import { cancelsSteps } from "../../task/steps/undo.ts";

/**
 * Takes the entry of a stop key. If the key is valid, returns the records of the task that it
 * belongs to. If it is obsolete, deletes it and returns `undefined`.
 */
export function verifyOrDeleteStopKey(
  store: Store,
  { key, modRevision }: Entry,
): Promise<TaskRecords | undefined> {
  const id = idOfStopKey(key);
  const tryOnce = async () => {
    const read = await readRecords(store, id);
    const { task } = read;
    const letsStepsRun = task && !cancelsSteps(currentState(task.spec, task.state));
    const isObsolete = key === treeStopKey(id) && letsStepsRun;
    if (!isObsolete) return read;
    const guards = [keyUnchanged(key, modRevision), ...taskAsRead(read)];
    const [result] = await store.commit([{ guards, writes: [del(key)], otherwise: [key] }]);
    // Another process may have deleted or rewritten the key. This entry is obsolete either way.
    const isEntryGone = result?.applied || result?.reads[0]?.modRevision !== modRevision;
    return isEntryGone ? undefined : AGAIN;
  };
  return untilHeld(tryOnce, () => new TaskRunningError(`Task ${id} kept changing.`));
}
