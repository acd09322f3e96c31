/**
 * When a workflow ends, its key under `over/` keeps its steps from being taken
 * (`task/steps/over.ts`). A worker whose take was refused by that key checks here that it is valid.
 *
 * compat(data): an older release may have retried the task above, started its deferred run, or
 * removed and recreated it, and left the key behind. Then the key is obsolete, and is deleted here.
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
 * Returns the task to which a key belongs, if that has ended, is being cancelled or undone, or is
 * deferred; `undefined` if the key was obsolete, and is deleted now.
 */
export function endedBy(
  store: Store,
  { key, modRevision }: Entry,
): Promise<TaskRecords | undefined> {
  const id = idOfStopKey(key);
  const look = async () => {
    const read = await readRecords(store, id);
    const { task } = read;
    if (!task || key !== overKey(id) || cancelsSteps(currentState(task.spec, task.state)))
      return read;
    const guards = [keyUnchanged(key, modRevision), ...taskAsRead(read)];
    const [result] = await store.commit([{ guards, writes: [del(key)], otherwise: [key] }]);
    const isGone = result?.applied || result?.reads[0]?.modRevision !== modRevision;
    return isGone ? undefined : AGAIN;
  };
  return untilHeld(look, () => new TaskRunningError(`Task ${id} kept changing.`));
}
