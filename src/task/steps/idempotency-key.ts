/**
 * Idempotency keys. A key stays through attempts and plain retries, and never serves two pieces of
 * work. It is derived from fields of the spec, and is not stored.
 *
 * - `id`, `createdAt` and `sequence` tell a task from an earlier one with the same id. A task that
 *   etask may create again has `seed` and `parentInputs` for that; see `seeds.ts`.
 * - `round` and `newInputs` never fall, so no key comes back with an earlier input. Steps have the
 *   round in their own key, as they have the retry that forgot them (`forgotten-steps.ts`).
 * - compat(data): `input` covers an edit by 0.4.0, which raises no count.
 * - An input of a chunk has its own value and count. When another one is corrected, the whole chunk
 *   runs again, but this one is the same work as before.
 *
 * Steps and rows that 0.4.0 has begun keep their keys, so those two formulas must not change.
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
  /** The row of `ctx.transaction`, in a database that several stores may share. */
  | { readonly is: "row"; readonly step: string; readonly store: string };

/** Most inputs with which a task can be created again and commit the same transactional step. */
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
      // Rows are swept by processes that may be unable to decrypt the input.
      return digestOf([work.store, ...identity, newInputs, work.step]);
  }
}

/** What tells a task from all others. It depends on no input. */
export function identityOf(spec: KeySource): readonly unknown[] {
  if (spec.seed !== undefined) return [spec.seed];
  return [spec.id, spec.createdAt, spec.sequence];
}

/**
 * The ids that the row of a transactional step may have. An id must not depend on an input, because
 * it is stored plain. So a task that is created again with another input finds the row of the
 * earlier one, and takes the next id.
 */
export function* rowIdsOf(spec: KeySource, step: string, store: string): Generator<string, void> {
  const first = idempotencyKeyOf(spec, { is: "row", step, store });
  yield first;
  if (spec.seed === undefined) return;
  for (let count = 1; count < ROWS_MAX; count += 1) yield digestOf([first, count]);
}

function uuidOf(fields: readonly unknown[]): string {
  return digestOf(fields).replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12})$/, "$1-$2-8$3-8$4-$5");
}
