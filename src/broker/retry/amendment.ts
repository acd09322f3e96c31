/**
 * Previews a resolve, by which a person replaces the failure of a workflow's step with a result.
 *
 * The same commit also retries the workflow, and that retry has to be planned as if the step had
 * succeeded already. So these functions apply the resolve's uncommitted writes, the `Amendment`, to
 * the task and step records that were read into memory.
 */
import type { Write } from "../../store/part.ts";
import type { Revision } from "../../store/store.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { recordKey } from "../../task/keys/step-keys.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { decodeState } from "../../task/records/decode.ts";
import { decodeStep, type StoredStep } from "../../task/steps/step-record.ts";

/** Writes that replace the states of tasks and the records of steps. */
export interface Amendment {
  readonly writes: readonly Write[];
  /** A stand-in for the revision of these writes, later than every event of the history. */
  readonly revision: Revision;
}

/** Returns the task with the state that the amendment writes for it, if any. */
export function amendedTask(task: StoredTask, amendment: Amendment | undefined): StoredTask {
  const value = amendment && valueAt(amendment, taskKey(task.id, "state"));
  return value ? { ...task, state: decodeState(value), stateRevision: amendment.revision } : task;
}

/** Replaces, in `records`, the step records of workflow `id` that the amendment writes. */
export function amendSteps(id: string, records: Map<string, StoredStep>, by: Amendment): void {
  for (const [key, stored] of records) {
    const value = valueAt(by, recordKey(id, key));
    if (value) records.set(key, { ...stored, record: decodeStep(value), revision: by.revision });
  }
}

function valueAt({ writes }: Amendment, key: string): Uint8Array | undefined {
  const write = writes.find((each) => each.key === key);
  return write?.op === "put" ? write.value : undefined;
}
