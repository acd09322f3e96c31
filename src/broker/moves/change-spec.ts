/** Updates a task's spec for another input or start time, in an edit or for a new run. */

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
  /** Default: unknown until a worker computes it. */
  readonly agent?: string | undefined;
  /** For a chunk, as in the spec. */
  readonly absent?: readonly number[] | undefined;
  /** As in the spec: a worker has to complete the limits. */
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
   * The task starts over by itself, with any input. After `again` it keeps its permits, and after
   * a `restart` for a signal it takes new ones.
   */
  readonly startsOver?: "again" | "restart";
}

/**
 * The spec after a change. Work for another input is other work: once a task has begun, it forgets
 * its steps, and gets new idempotency keys (`task/steps/idempotency-key.ts`). `round` never falls.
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
  const isOther = state !== undefined && isOtherInput(task.spec, input);
  if (isOther && !keepsPermits && withOwnLimits(task.spec).limits) {
    spec = { ...spec, inputSince: stateRevision + 1 };
  }
  if (startsOver) return nextRound(spec);
  if (!isOther || !(hasBegun(state) || isFinal(state.state))) return spec;
  const { origin: _input, ...rest } = spec;
  const items = spec.chunk && { newItems: countNewItems(task.spec, spec.input) };
  const counted = { ...rest, ...items, newInputs: (spec.newInputs ?? 0) + 1 };
  // An interrupted try of a step leaves no record. Its idempotency key includes the input, so only
  // a second change can repeat that key. Until then, a task without steps needs no new round.
  if (!hasSteps(state) && (spec.newInputs ?? spec.round) === undefined) return counted;
  const next = nextRound(counted);
  return { ...next, firstRound: next.round };
}

/** Whether an input differs from the one that a task has. */
export function isOtherInput(spec: SpecRecord, input: NewInput | undefined): boolean {
  return input !== undefined && !isDeepStrictEqual(storedInput(spec, input.value), spec.input);
}

/** Keeps the counts of inputs that a shorter chunk has dropped, because they may come back. */
function countNewItems({ input, newItems = [] }: SpecRecord, next: unknown): number[] {
  const before: readonly unknown[] = Array.isArray(input) ? input : [];
  const length = Math.max(before.length, newItems.length);
  return Array.from({ length }, (_, index) => {
    const isSame = isDeepStrictEqual(before[index], Object(next)[index]);
    return (newItems[index] ?? 0) + (isSame ? 0 : 1);
  });
}

function nextRound({ forgot: _steps, retried: _kept, ...spec }: SpecRecord) {
  return { ...spec, round: roundOf(spec) + 1 };
}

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

/** The spec of a task that takes all its permits itself; see `retry/begin-run.ts`. */
export function withOwnLimits(spec: SpecRecord): SpecRecord {
  const { inherited, ...own } = spec;
  return inherited ? { ...own, limits: inherited } : spec;
}

const PLANS = ["task", "chain", "group", "each"];

/**
 * The value to store when a task gets another input. A canvas keeps its plan beside its input; a
 * value that contains a plan, as read from the store, replaces both. A task gets the input that a
 * canvas in its place would have got.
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
  // First, because the rest of a string or a list has a field for each of its items.
  if (Object(given).plan === undefined) return false;
  const { plan, input: _input, ...rest } = given as Record<string, unknown>;
  const parts = Object.keys(Object(plan));
  return PLANS.some((kind) => parts.includes(kind)) && Object.keys(rest).length === 0;
}
