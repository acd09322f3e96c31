/**
 * A task's idempotency keys normally depend on when it was created. That fails for tasks that etask
 * creates itself: steps, the tasks of schedules (*ticks*), and `onFailed` hooks. After a restore
 * from a backup they may be created a second time, and must then get the same keys. So their keys
 * depend on a *seed*, which follows from the parent, the schedule's instant or the failed task.
 *
 * - `seed` depends on no input, and is stored unencrypted. It derives from the random part of a
 *   top-level task's identity, or from the store's random salt. So whoever receives a key cannot
 *   use it to test guessed inputs.
 * - `parentInputs` is a digest of the inputs of all ancestors, so that another input at any level
 *   gives other keys. The digest could confirm a guessed input, so it is encrypted like an input.
 *
 * Neither changes during the life of a task. These formulas must never change.
 *
 * compat(data): only a store of layout 3 has seeds, because earlier releases would ignore them.
 */
import { digestOf } from "../../base/values/digest.ts";
import { roundOf } from "../records/current.ts";
import type { SpecRecord } from "../records/records.ts";
import { identityOf } from "./idempotency-key.ts";

/** The fields of a spec that replace its time of creation in its keys. */
export type Seed = Pick<SpecRecord, "seed" | "parentInputs">;

/** Caches `parentInputs` by parent: a map starts thousands of tasks, and the input may be large. */
const inputDigests = new WeakMap<SpecRecord, string>();

/**
 * The seed of a child task of the type `name`. `id` ends with the step's key, which changes when a
 * retry discards the step, so that the step then gets a new seed.
 */
export function seedOfChild(parent: SpecRecord, id: string, name: string): Seed {
  const parentInputs = inputDigests.get(parent) ?? digestOf([parent.parentInputs, parent.input]);
  inputDigests.set(parent, parentInputs);
  // Leave out the parent's id. If the parent is a hook, its id contains the time of the failure,
  // which would differ after a restore.
  const step = id.slice(parent.id.length + 1);
  const seed = digestOf(["child", identityOf(parent), parent.newInputs ?? 0, step, name]);
  return { seed, parentInputs };
}

/** The seed of a schedule's task. Its `id` has the name of the schedule and the instant. */
export function seedOfTick(salt: string, id: string, name: string): Seed {
  return { seed: digestOf(["tick", salt, id, name]) };
}

/** The seed of the hook for a task's failure in `generation`. The spec may be encrypted. */
export function seedOfHook(failed: SpecRecord, generation: number): Seed {
  const { newInputs = 0, parentInputs } = failed;
  const seed = digestOf(["hook", identityOf(failed), roundOf(failed), newInputs, generation]);
  return parentInputs === undefined ? { seed } : { seed, parentInputs };
}
