/**
 * Computes a task's new spec when the task gets another input or start time, by an edit or for a
 * new run. These are pure functions.
 *
 * The main question is whether the task's earlier work still counts. Recorded steps and idempotency
 * keys belong to a `round`, a counter in the spec. Raising it discards the steps, and gives the
 * task new keys (`task/steps/idempotency-key.ts`). The first row that fits applies:
 *
 * | change | earlier work |
 * |---|---|
 * | the task starts over | new round |
 * | the same input, or a task that has not begun | stays |
 * | the first other input, for a task without steps or `round` | same round, but other keys |
 * | another input | new round |
 */

import { isDeepStrictEqual } from "node:util";
import { runsCanvas } from "../../base/values/canvas-names.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasBegun, hasSteps, roundOf } from "../../task/records/current.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import { type Tagged, tagsAfter } from "../../task/tags.ts";

/** The new input of a task, and what depends on it. */
export interface NewInput {
  readonly value: unknown;
  /** All limits of the task. Default: they stay. */
  readonly limits?: readonly LimitRecord[] | undefined;
  /** Tags to add. */
  readonly tagged?: Tagged | undefined;
  /** The agent that the task will call. Default: unknown until a worker computes it. */
  readonly agent?: string | undefined;
  /** For a chunk (one task for a list of a map's inputs): the indexes of `undefined` items. */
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

/** The spec after a change. */
export function changedSpec(task: ChangedTask, change: SpecChange): SpecRecord {
  const { input, readyAt, startsOver } = change;
  const { state, stateRevision } = task;
  const keepsPermits = startsOver === "again";
  let spec = task.spec;
  if (input) spec = applyNewInput(keepsPermits ? spec : withoutInheritedPermits(spec), input);
  if (readyAt !== undefined && spec.totalMs !== undefined) {
    spec = { ...spec, deadlineAt: readyAt + spec.totalMs };
  }
  // A task without a state has never been taken, so it has no permits and no earlier work.
  const changesInput = state !== undefined && isOtherInput(task.spec, input);
  if (changesInput && !keepsPermits && withoutInheritedPermits(task.spec).limits) {
    // Permits from before this revision were taken for the old input, and must not be inherited.
    spec = { ...spec, inputSince: stateRevision + 1 };
  }
  if (startsOver) return nextRound(spec);
  const hasOutdatedWork = changesInput && (hasBegun(state) || isFinal(state.state));
  return hasOutdatedWork ? discardEarlierWork(task.spec, spec, hasSteps(state)) : spec;
}

/** Notes in `spec` that the work for the input of `oldSpec` no longer counts. */
function discardEarlierWork(oldSpec: SpecRecord, spec: SpecRecord, hadSteps: boolean): SpecRecord {
  const { origin: _digestOfOldInput, ...rest } = spec;
  const counted = {
    ...rest,
    ...(spec.chunk && { newItems: countNewItems(oldSpec, spec.input) }),
    newInputs: (spec.newInputs ?? 0) + 1,
    keyed: 1,
  };
  // Idempotency keys include the input, so the first change gives new keys by itself. A second one
  // could restore the old input, and repeat the key of a step that was interrupted before it left a
  // record. So that needs a new round.
  const isFirstChange = spec.newInputs === undefined && spec.round === undefined;
  if (isFirstChange && !hadSteps) return counted;
  const next = nextRound(counted);
  // Users see the rounds of a loop counted from `firstRound`, so from 1 again.
  return { ...next, firstRound: next.round };
}

/** Whether an input differs from the one that a task has. */
export function isOtherInput(spec: SpecRecord, input: NewInput | undefined): boolean {
  return input !== undefined && !isDeepStrictEqual(valueToStore(spec, input.value), spec.input);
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
function applyNewInput(spec: SpecRecord, input: NewInput): SpecRecord {
  const { limits: before = [], requestRevision: _outdated, absent: _old, ...rest } = spec;
  const { value, limits = before, agent, byName, tagged, absent } = input;
  return {
    ...replaceInput(rest, valueToStore(spec, value)),
    ...(limits.length > 0 && { limits }),
    ...(agent !== undefined && { agent }),
    ...(byName && { byName }),
    ...(absent && { absent }),
    ...(tagged && tagsAfter(spec, tagged)),
  };
}

/** Replaces the spec's input, and drops its `agent`, because another input may need another. */
export function replaceInput(spec: SpecRecord, input: unknown): SpecRecord {
  if (spec.agent !== undefined && isDeepStrictEqual(input, spec.input)) return spec;
  const { id, name, queue, priority, input: _before, agent: _unknown, ...rest } = spec;
  return { id, name, queue, priority, ...(input === undefined ? undefined : { input }), ...rest };
}

/**
 * A manual retry may use permits that its earlier run left taken; its full list of limits is then
 * saved in `inherited`. This restores that list, so that the task takes all permits itself.
 */
export function withoutInheritedPermits(spec: SpecRecord): SpecRecord {
  const { inherited, ...own } = spec;
  return inherited ? { ...own, limits: inherited } : spec;
}

/** The stored input of a canvas. The plan describes the composition. */
interface CanvasInput {
  readonly plan: { readonly task?: unknown };
  readonly input?: unknown;
}

/** A plan has one of these fields. */
const PLAN_FIELDS = ["task", "chain", "group", "each"];

/** What to store as the task's input when it is given `value`. */
function valueToStore({ name, input: oldInput }: SpecRecord, value: unknown): unknown {
  if (isCanvasInput(value)) {
    // The value has a plan itself, as when it was read from the store, and so is stored whole. But
    // an ordinary task that the plan names gets the bare input, as it would in that canvas.
    const namesThisTask = !runsCanvas(name) && value.plan.task === name;
    return namesThisTask ? value.input : value;
  }
  if (!runsCanvas(name)) return value;
  const { plan } = Object(oldInput) as Partial<CanvasInput>;
  return { plan, ...(value !== undefined && { input: value }) };
}

function isCanvasInput(value: unknown): value is CanvasInput {
  // Checked first, because destructuring a string or a list would copy each of its items.
  if (Object(value).plan === undefined) return false;
  const { plan, input: _input, ...rest } = value as Record<string, unknown>;
  const fields = Object.keys(Object(plan));
  return PLAN_FIELDS.some((field) => fields.includes(field)) && Object.keys(rest).length === 0;
}
