/**
 * Seeds, from which the tasks that etask creates derive their idempotency keys. A seed follows from
 * the parent, the tick or the failed task, so a task that is created again after a restore has its
 * old keys. compat(data): only a store of layout 3 has seeds, because earlier releases would
 * ignore them.
 *
 * - `seed` depends on no input, and is stored plain. It goes back to the random sequence of a
 *   top-level task, or to the store's salt, so whoever receives a key cannot test guessed inputs.
 * - `parentInputs` is a digest of the inputs of all tasks above. Work for another input is other
 *   work at every depth. The digest would confirm a guessed input, so it is encoded like one.
 *
 * Neither changes during the life of a task. These formulas must never change.
 */
import { digestOf } from "../../base/values/digest.ts";
import { roundOf } from "../records/current.ts";
import type { SpecRecord } from "../records/records.ts";
import { identityOf } from "./idempotency-key.ts";

/** The fields of a spec that replace its time of creation in its keys. */
export type Seed = Pick<SpecRecord, "seed" | "parentInputs">;

/** A map starts thousands of tasks, and its workflow's input may be large. */
const inputDigests = new WeakMap<SpecRecord, string>();

/** The seed of a step's task. `id` ends with the step's key, which is new for a forgotten step. */
export function seedOfChild(parent: SpecRecord, id: string, name: string): Seed {
  const parentInputs = inputDigests.get(parent) ?? digestOf([parent.parentInputs, parent.input]);
  inputDigests.set(parent, parentInputs);
  // The id of a parent that is a hook has the time of the failure.
  const step = id.slice(parent.id.length + 1);
  const seed = digestOf(["child", identityOf(parent), parent.newInputs ?? 0, step, name]);
  return { seed, parentInputs };
}

/** The seed of a schedule's task. Its `id` has the name of the schedule and the instant. */
export function seedOfTick(salt: string, id: string, name: string): Seed {
  return { seed: digestOf(["tick", salt, id, name]) };
}

/** The seed of the hook for one failure of a task. The spec may be encoded. */
export function seedOfHook(failed: SpecRecord, generation: number): Seed {
  const { newInputs = 0, parentInputs } = failed;
  const seed = digestOf(["hook", identityOf(failed), roundOf(failed), newInputs, generation]);
  return parentInputs === undefined ? { seed } : { seed, parentInputs };
}
