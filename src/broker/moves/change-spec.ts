/**
 * Computes a task's new spec (the record of what was enqueued) when the task gets another input or
 * start time, by an edit or for a new run. These are pure functions.
 *
 * The main question is whether the task's earlier work still counts. Recorded steps and idempotency
 * keys belong to a `round`, a counter in the spec. Raising it discards the steps, and gives the
 * task new keys.
 *
 * Two sorts of task have a special input. A "chunk" is one task that handles a list of inputs. A
 * "canvas" is a composition of tasks, such as a chain or a group; its stored input is
 * `{ plan, input }`, where the plan describes the composition.
 */

import { isDeepStrictEqual } from "node:util";
import { kindOf } from "../../base/values/canvas-names.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasBegun, hasSteps, roundOf } from "../../task/records/current.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import type { Tagged } from "../../task/tags.ts";
import { tagsAfter } from "../../task/tags.ts";

/** The new input of a task, and what depends on it. */
export interface NewInput {
  readonly value: unknown;
  /** All limits of the task. Default: they stay. */
  readonly limits?: readonly LimitRecord[] | undefined;
  /** Tags to add. */
  readonly tagged?: Tagged | undefined;
  /** The agent that the task will call. Default: unknown until a worker computes it. */
  readonly agent?: string | undefined;
  /** For a chunk: the indexes of the inputs that are `undefined`, which JSON cannot store. */
  readonly absent?: readonly number[] | undefined;
  /** Set if the caller lacks the task's definition, so that a worker has to complete the limits. */
  readonly byName?: readonly string[] | undefined;
}

/** A task before a change. */
export type ChangedTask = Pick<StoredTask, "spec" | "state" | "stateRevision">;

/** A change of a task; what is left out stays. */
export interface SpecChange {
  readonly input?: NewInput | undefined;
  /** When the run first becomes ready. Its total timeout counts from then. */
  readonly readyAt?: number | undefined;
  /**
   * Set if the task starts a new round, whether or not its input changes: `again` if its handler
   * has asked for that, or `restart` for a signal. After `again` it keeps the permits of its
   * limits; after `restart` it takes new ones.
   */
  readonly startsOver?: "again" | "restart";
}

/**
 * The spec after a change. Another input means other work. So if the task has begun, it discards
 * its steps and gets new idempotency keys (`task/steps/idempotency-key.ts`). `round` never falls.
 */
export function changedSpec(task: ChangedTask, change: SpecChange): SpecRecord {
  const { input, readyAt, startsOver } = change;
  const { state, stateRevision } = task;
  const keepsPermits = startsOver === "again";
  let spec = task.spec;
  if (input) spec = withInput(keepsPermits ? spec : withOwnLimits(spec), input);
  if (readyAt !== undefined && spec.totalMs !== undefined) {
    spec = { ...spec, deadlineAt: readyAt + spec.totalMs };
  }
  // A task without a state has never been taken, so there is no earlier work.
  const isOther = state !== undefined && isOtherInput(task.spec, input);
  if (isOther && !keepsPermits && withOwnLimits(task.spec).limits) {
    // Permits from before this revision were taken for the old input, and must not be inherited.
    spec = { ...spec, inputSince: stateRevision + 1 };
  }
  if (startsOver) return nextRound(spec);
  if (!isOther || !(hasBegun(state) || isFinal(state.state))) return spec;
  const { origin: _input, ...rest } = spec;
  const items = spec.chunk && { newItems: countNewItems(task.spec, spec.input) };
  const counted = { ...rest, ...items, newInputs: (spec.newInputs ?? 0) + 1 };
  // A task without recorded steps can keep its round on its first change of input: its idempotency
  // keys include the input, so they change anyway. A second change could restore the old input, and
  // repeat the key of a step that was interrupted before it left a record. So that needs a new
  // round.
  if (!hasSteps(state) && (spec.newInputs ?? spec.round) === undefined) return counted;
  const next = nextRound(counted);
  return { ...next, firstRound: next.round };
}

/** Whether an input differs from the one that a task has. */
export function isOtherInput(spec: SpecRecord, input: NewInput | undefined): boolean {
  return input !== undefined && !isDeepStrictEqual(storedInput(spec, input.value), spec.input);
}

/**
 * For each input of a chunk, how often it has been changed. If the new list is shorter, the counts
 * of the dropped inputs are kept, because those inputs may come back.
 */
function countNewItems({ input, newItems = [] }: SpecRecord, next: unknown): number[] {
  const before: readonly unknown[] = Array.isArray(input) ? input : [];
  const length = Math.max(before.length, newItems.length);
  return Array.from({ length }, (_, index) => {
    const isSame = isDeepStrictEqual(before[index], Object(next)[index]);
    return (newItems[index] ?? 0) + (isSame ? 0 : 1);
  });
}

/** Raises the round, and drops what manual retries have noted about the old round's steps. */
function nextRound({ forgot: _steps, retried: _kept, ...spec }: SpecRecord) {
  return { ...spec, round: roundOf(spec) + 1 };
}

/** The spec with the new input, and with the fields that depend on the input replaced. */
function withInput(spec: SpecRecord, input: NewInput): SpecRecord {
  const { limits: before = [], requestRevision: _outdated, absent: _old, ...unlimited } = spec;
  const { value, limits = before, agent, byName, tagged, absent } = input;
  return {
    ...specWith(unlimited, storedInput(spec, value)),
    ...(limits.length > 0 && { limits }),
    ...(agent !== undefined && { agent }),
    ...(byName && { byName }),
    ...(absent && { absent }),
    ...(tagged && tagsAfter(spec, tagged)),
  };
}

/** The spec with another input, its fields in their usual order. */
export function specWith(spec: SpecRecord, input: unknown): SpecRecord {
  if (spec.agent !== undefined && isDeepStrictEqual(input, spec.input)) return spec;
  // Another input may need another agent.
  const { id, name, queue, priority, input: _before, agent: _unknown, ...rest } = spec;
  return { id, name, queue, priority, ...(input === undefined ? undefined : { input }), ...rest };
}

/**
 * A manual retry may use permits that its earlier run left taken; its full list of limits is then
 * saved in `inherited`. This restores that list, so that the task takes all permits itself.
 */
export function withOwnLimits(spec: SpecRecord): SpecRecord {
  const { inherited, ...own } = spec;
  return inherited ? { ...own, limits: inherited } : spec;
}

/** A plan has one of these fields. */
const PLANS = ["task", "chain", "group", "each"];

/**
 * The value to store when a task gets the input `given`:
 *
 * - An ordinary task stores `given`, and a canvas stores it beside its present plan.
 * - If `given` contains a plan itself, as when it was read from the store, it is stored whole.
 * - But if that plan names just this ordinary task, the task gets the input beside the plan, as it
 *   would in such a canvas.
 */
function storedInput({ name, input }: SpecRecord, given: unknown): unknown {
  const isCanvas = kindOf(name) !== name;
  if (hasPlan(given)) return isCanvas || given.plan.task !== name ? given : given.input;
  if (!isCanvas) return given;
  const { plan } = Object(input) as { readonly plan?: unknown };
  return { plan, ...(given !== undefined && { input: given }) };
}

interface InputWithPlan {
  readonly plan: { readonly task?: unknown };
  readonly input?: unknown;
}

function hasPlan(given: unknown): given is InputWithPlan {
  // Checked first, because destructuring a string or a list would copy each of its items.
  if (Object(given).plan === undefined) return false;
  const { plan, input: _input, ...rest } = given as Record<string, unknown>;
  const parts = Object.keys(Object(plan));
  return PLANS.some((kind) => parts.includes(kind)) && Object.keys(rest).length === 0;
}
