/**
 * Reads the steps of a workflow that has not ended, so that an operator's action, such as a
 * resolve, can find a step by its name and see whether the workflow still waits for it.
 */

import type { Store } from "../../store/store.ts";
import { isNonStepKey } from "../../task/keys/step-keys.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps, isUndoing } from "../../task/records/current.ts";
import { extractForgotten, isUndoKey, stepOfRecord } from "../../task/steps/forgotten-steps.ts";
import { racesIn, readAllSteps, type StoredStep } from "../../task/steps/step-record.ts";

/** The record of a step, an undo or a race. */
export interface NamedStep extends StoredStep {
  readonly key: string;
  /** As in a plan: `charge`, or `undo of charge`. */
  readonly name: string;
  /**
   * Whether the workflow still waits for this step or undo. For a step that runs a child task, the
   * child may have ended already: only the child's own state shows that.
   */
  readonly isOpen: boolean;
}

/**
 * Reads the records of a workflow's steps, undos and races, oldest first. The result stays valid
 * until the workflow leaves its current waiting state.
 */
export async function readNamedSteps(store: Store, task: StoredTask): Promise<NamedStep[]> {
  if (!hasSteps(task.state)) return [];
  const { records } = await readAllSteps(store, task.id);
  // Removes the records that a retry or `again()` has discarded.
  extractForgotten(task.spec, records);
  const losers = new Set(racesIn(records).flatMap(({ lost }) => lost));
  const steps = [...records].map(([key, stored]) => {
    const step = stepOfRecord(key);
    const { name = step, done } = stored.record;
    // A step is abandoned if the workflow is being undone, or if the step has lost a race. Then the
    // workflow waits for the step's undo instead of the step.
    const isAbandoned = isUndoing(task.state) || losers.has(step);
    return isUndoKey(key)
      ? { ...stored, key, name: `undo of ${name}`, isOpen: !done && isAbandoned }
      : { ...stored, key, name, isOpen: !done && !isAbandoned && !isNonStepKey(key) };
  });
  return steps.sort((one, other) => one.created - other.created);
}
