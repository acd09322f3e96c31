/**
 * Computes idempotency keys, such as `ctx.idempotencyKey`. A key stays the same through attempts
 * and plain retries, and two pieces of work never share one. It is a hash of fields of the task's
 * spec, and is not stored. The hash covers:
 *
 * - The task's identity. `id`, `createdAt` and `sequence` tell it from an earlier task with the
 *   same id. A task that etask may create again after a restore, such as a step, has `seed` and
 *   `parentInputs` in their place; see `seeds.ts`.
 * - `round` and `newInputs`, which count how often the task has started over or got another input.
 *   They never fall, so going back to an earlier input does not bring back an earlier key. For a
 *   step, the step's key already contains the round, and the retry that last discarded the step
 *   (`forgotten-steps.ts`).
 * - The input itself. compat(data): this covers an edit by 0.4.0, which raises no count.
 *
 * A *chunk* is a task with a list of inputs, each of which has a key from its own value and its own
 * count of changes (`newItems`). When one input is corrected, the whole chunk runs again, but the
 * other inputs keep their keys.
 *
 * Steps and rows that 0.4.0 has begun keep their keys, so the formulas for `function` and `row`
 * must not change.
 */
import { digestOf } from "../../base/values/digest.ts";
import { roundOf } from "../records/current.ts";
import type { SpecRecord } from "../records/records.ts";

/** The fields of a spec from which keys are derived. */
export type KeySource = Pick<
  SpecRecord,
  "id" | "createdAt" | "sequence" | "round" | "newInputs" | "input" | "newItems"
> &
  Pick<SpecRecord, "seed" | "parentInputs">;

/** A piece of a task's work. `step` is the current key of a step. */
export type Work =
  /** The handler. */
  | { readonly is: "task" }
  /** The handler's call for one input of a chunk. */
  | { readonly is: "item"; readonly index: number }
  /** The function of `ctx.step`, or an undo. */
  | { readonly is: "function"; readonly step: string }
  /**
   * The row by which `ctx.transaction` records its commit in the user's database. Several stores
   * may share that database, so `store` identifies this one.
   */
  | { readonly is: "row"; readonly step: string; readonly store: string };

/** Most ids for the row of one transactional step; see {@link rowIdsOf}. */
const ROWS_MAX = 16;

/** The key of a piece of work: a UUID of version 8, for a row 32 hexadecimal digits. */
export function idempotencyKeyOf(spec: KeySource, work: Work): string {
  const { input, newInputs, newItems } = spec;
  const round = roundOf(spec);
  const identity = identityOf(spec);
  const task = spec.seed === undefined ? identity : [...identity, spec.parentInputs];
  switch (work.is) {
    case "task":
      return uuidOf([...task, input, round, newInputs ?? 0, "task"]);
    case "item":
      return uuidOf([...task, Object(input)[work.index], newItems?.[work.index] ?? 0, work.index]);
    case "function":
      return uuidOf([...task, input, work.step]);
    case "row":
      // The input is left out: old rows are deleted by processes that may be unable to decrypt it.
      return digestOf([work.store, ...identity, newInputs, work.step]);
  }
}

/** What tells a task from all others. It depends on no input. */
export function identityOf(spec: KeySource): readonly unknown[] {
  if (spec.seed !== undefined) return [spec.seed];
  return [spec.id, spec.createdAt, spec.sequence];
}

/**
 * The ids that the row of a transactional step may have, in the order in which to try them. An id
 * must not depend on the input, because it is stored unencrypted. So a task that is created again
 * with the same seed but another input finds the earlier task's row, and takes the next id.
 */
export function* rowIdsOf(spec: KeySource, step: string, store: string): Generator<string, void> {
  const first = idempotencyKeyOf(spec, { is: "row", step, store });
  yield first;
  if (spec.seed === undefined) return;
  for (let count = 1; count < ROWS_MAX; count += 1) yield digestOf([first, count]);
}

/** Formats a hash as a UUID, with 8 as both its version and its variant digit. */
function uuidOf(fields: readonly unknown[]): string {
  return digestOf(fields).replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12})$/, "$1-$2-8$3-8$4-$5");
}
