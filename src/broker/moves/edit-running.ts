/**
 * Lets an attempt change the input of its own task, for the attempts that follow. Unlike an edit of
 * a waiting task, it computes nothing anew, so the change must not concern limits, tags or keys.
 */
import type { BytesMax } from "../../base/values/payload.ts";
import { put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { changeTask, taskAsRead } from "../../task/changes/change.ts";
import { ChangedSinceError } from "../../task/changes/if-revision.ts";
import type { AttemptHold } from "../../task/define/middleware.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { inputOf } from "../../task/read/task-payloads.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { formatOf } from "../../task/records/task-format.ts";

/** @throws ChangedSinceError (`CHANGED_SINCE`) if the attempt has lost its task. */
export async function editRunning(
  store: Store,
  hold: AttemptHold,
  change: (input: unknown) => unknown,
  bytesMax: BytesMax,
): Promise<void> {
  const { id } = hold;
  const decide = (task: StoredTask) => {
    if (task.stateRevision !== hold.revision) {
      throw new ChangedSinceError(
        `This attempt has lost the task ${id}, which may run elsewhere. Nothing was changed.`,
        task.stateRevision,
      );
    }
    const spec = { ...task.spec, input: inputOf(change(task.spec.input), bytesMax) };
    const key = taskKey(id, "spec");
    const encoded = formatOf(spec).encode(spec);
    const part = { guards: taskAsRead(task), writes: [put(key, encoded)], witness: key };
    return { part, answer: { spec, specBytes: encoded.byteLength } };
  };
  hold.adopt((await changeTask(store, id, decide)).answer);
}
