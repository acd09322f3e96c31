/** The history of a workflow that has not ended, as an operator's action reads it. */

import type { Store } from "../../store/store.ts";
import { isRaceKey } from "../../task/keys/step-keys.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps, isUndoing } from "../../task/records/current.ts";
import { isUndoKey, stepOfRecord, takeForgotten } from "../../task/steps/forgotten-steps.ts";
import { racesIn, readAllSteps, type StoredStep } from "../../task/steps/step-record.ts";

/** The record of a step, an undo or a race. */
export interface NamedStep extends StoredStep {
  readonly key: string;
  /** As in a plan: `charge`, or `undo of charge`. */
  readonly name: string;
  /** The workflow still needs its end. For a child, only the task says whether that has come. */
  readonly isOpen: boolean;
}

/** Reads the records of a task, oldest first. They hold for as long as it stays in its wait. */
export async function readNamedSteps(store: Store, task: StoredTask): Promise<NamedStep[]> {
  if (!hasSteps(task.state)) return [];
  const { records } = await readAllSteps(store, task.id);
  takeForgotten(task.spec, records);
  const losers = new Set(racesIn(records).flatMap(({ lost }) => lost));
  const steps = [...records].map(([key, stored]) => {
    const step = stepOfRecord(key);
    const { name = step, done } = stored.record;
    const isAbandoned = isUndoing(task.state) || losers.has(step);
    return isUndoKey(key)
      ? { ...stored, key, name: `undo of ${name}`, isOpen: !done && isAbandoned }
      : { ...stored, key, name, isOpen: !done && !isAbandoned && !isRaceKey(key) };
  });
  return steps.sort((one, other) => one.created - other.created);
}
