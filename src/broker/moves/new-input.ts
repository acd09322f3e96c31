/**
 * Prepares the new input that an edit or a manual retry gives to an existing task.
 *
 * Several things were computed from the old input when the task was enqueued:
 *
 * - The keys of its limits, and its agent. They are computed again.
 * - Its tags. They must not change, so an input that gives other tags is refused.
 * - Its *claim*, the key of `unique`, `throttle` or `debounce`. The task keeps the old key, and the
 *   caller gets a warning if the new input gives another.
 *
 * A process that lacks the task's definition cannot compute limits, and leaves that to the worker.
 */

import { isDeepStrictEqual } from "node:util";
import { InvalidOptionsError } from "../../base/errors.ts";
import { runsCanvas } from "../../base/values/canvas-names.ts";
import type { Store } from "../../store/store.ts";
import { requireKey } from "../../task/codec/codec.ts";
import { claimOf, resolveClaim } from "../../task/define/claim.ts";
import { asList, inputSchemaOf, itemsIn } from "../../task/define/collecting.ts";
import { WORKER_ADDED_OPTIONS } from "../../task/define/enqueue-options.ts";
import { parseWith } from "../../task/define/input.ts";
import { AGENT_OF } from "../../task/define/internal-members.ts";
import {
  declaredLimits,
  resolveLimits,
  successorLimitName,
} from "../../task/define/limit-options.ts";
import { warnOfOption } from "../../task/define/option-warning.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { PLACEMENT_OPTIONS } from "../../task/enqueue/placement.ts";
import { CLAIM_KINDS, claimKey } from "../../task/keys/claim-keys.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { mayJoin, TagMismatchError, tagsOfDefinition } from "../../task/tags.ts";
import { isBudget } from "../limits/budget-cache.ts";
import { BudgetCheck } from "../limits/budget-check.ts";
import { readLimit } from "../limits/limit-settings.ts";
import { type NewInput, withoutInheritedPermits } from "./change-spec.ts";

/**
 * Validates the new input `value`, and computes the limits and the agent that depend on it. Limits
 * that the original enqueue passed explicitly stay as they are. `action` is for warnings.
 *
 * @throws InvalidInputError, or InvalidOptionsError if a function that computes a key throws.
 */
export async function resolveNewInput(
  store: Store,
  spec: SpecRecord,
  definition: RegisteredTask | undefined,
  value: unknown,
  action: "edit" | "retry",
): Promise<NewInput> {
  // Throws if the task is encoded and this process lacks the codec's key for it.
  requireKey(spec, "give it a new input");
  const { name, limits = [] } = withoutInheritedPermits(spec);
  if (spec.collected) requireNewList(spec, value, action);
  const items = await parsedItems(spec, definition, value);
  const [checked] = items;
  const isSameInput = isDeepStrictEqual(value, spec.input);
  if (spec.inputTags && !isSameInput) {
    for (const item of items) requireSameTags(spec, definition, item);
  }
  // A canvas leaves the limits to the tasks that it starts.
  if (isSameInput || runsCanvas(name)) return { value };
  const staleOption = spec.collected ? undefined : staleClaim(spec, definition, checked);
  if (staleOption) warnOfOption(name, staleOption, action);
  const agent = definition?.[AGENT_OF]?.(checked as never);
  if (!definition || keepsLimits(spec))
    return { ...(await inputByName(store, spec, value)), agent };
  const declared = declaredLimits(name, definition.limit).map((limit) => limit.name);
  const undeclared = limits.filter((limit) => !declared.includes(limit.name));
  const computed = resolveLimits(name, definition.limit, undefined, checked) ?? [];
  const hasOtherLimits = (item: unknown) =>
    !isDeepStrictEqual(resolveLimits(name, definition.limit, undefined, item) ?? [], computed);
  if (items.slice(1).some(hasOtherLimits)) {
    throw new InvalidOptionsError(`All items of task ${spec.id} must have the same limit keys.`);
  }
  // Refuses an input that costs more than its whole budget.
  if (computed.some(isBudget)) await new BudgetCheck().require(store, computed);
  return { value, agent, limits: [...undeclared, ...computed] };
}

/** Only a retry can give a `collected` task another input, which is its whole list. */
function requireNewList({ id }: SpecRecord, value: unknown, action: "edit" | "retry"): void {
  if (action === "edit") {
    throw new InvalidOptionsError(
      `Task ${id} holds the items of many calls, so an edit cannot replace its input. Cancel ` +
        "it, and retry it with a new list. Nothing was changed.",
    );
  }
  if (Array.isArray(value) && value.length > 0) return;
  throw new InvalidOptionsError(`The input of task ${id} must be a list of one or more items.`);
}

/** The input as the schema returns it: for a list each of its items, and else as the only item. */
async function parsedItems(spec: SpecRecord, task: RegisteredTask | undefined, value: unknown) {
  if (!task) return [value];
  const what = `input of ${spec.name}`;
  return itemsIn(task, await parseWith(inputSchemaOf(task, spec), what, asList(task, spec, value)));
}

/**
 * Prepares a new input in a process that lacks the task's definition. The limits that depend on the
 * input are dropped, and the worker adds them again, as for a task that was enqueued by name.
 */
export async function inputByName(
  store: Store,
  spec: SpecRecord,
  value: unknown,
): Promise<NewInput> {
  const { name, limits = [] } = withoutInheritedPermits(spec);
  if (keepsLimits(spec) || runsCanvas(name)) return { value };
  // A worker adds the definition's options to a task that has `byName`, except for those that
  // `byName` lists as set already. Here all are set but the limits.
  const settledOptions = spec.byName ?? [
    ...WORKER_ADDED_OPTIONS.filter((option) => option !== "limit"),
    ...PLACEMENT_OPTIONS,
  ];
  return { value, limits: await fixedLimits(store, name, limits), byName: settledOptions };
}

/** Whether the enqueue passed the task's limits explicitly, so that no input changes them. */
export function keepsLimits({ limitsGiven, byName }: SpecRecord): boolean {
  return Boolean(limitsGiven || byName?.includes("limit"));
}

/**
 * Returns `"unique"`, `"throttle"` or `"debounce"` if the new input gives that option another key
 * than the task holds, or if that cannot be ruled out. Otherwise returns `undefined`.
 */
function staleClaim(spec: SpecRecord, definition: RegisteredTask | undefined, input: unknown) {
  const option = CLAIM_KINDS.find((kind) => (definition ?? spec)[kind]);
  if (!option || !definition) return option;
  try {
    const next = resolveClaim(definition, {}, input);
    const isSameKey = (next && claimKey(next.kind, spec.name, next.key)) === claimOf(spec);
    return isSameKey ? undefined : option;
  } catch {
    // The change does not need the key, so a key function that throws does not prevent it.
    return option;
  }
}

/** Throws unless the definition computes the same tags for the new input as for the old one. */
function requireSameTags(spec: SpecRecord, definition: RegisteredTask | undefined, input: unknown) {
  const next = definition && tagsOfDefinition(definition, input);
  const hasSameTags = next && mayJoin(next, spec);
  if (hasSameTags) return;
  const intro = `Task ${spec.id} has the tags ${JSON.stringify(spec.definedTags)} from its input`;
  throw new TagMismatchError(
    next
      ? `${intro}, but the new input gives ${JSON.stringify(next.tags)}. Enqueue a new task instead.`
      : `${intro}, and this app lacks the tags function of ${spec.name} to check a new input. ` +
          "Change the input from an app that lists the task, or enqueue a new task.",
  );
}

/** The limits that no worker will compute again from the input, and that must therefore stay. */
async function fixedLimits(store: Store, taskName: string, limits: readonly LimitRecord[]) {
  const fixed: LimitRecord[] = [];
  for (const limit of limits) {
    const { settings } = await readLimit(store, limit.name);
    // The implicit limit of `unique.again` is stored as declared too. But its key is that of
    // `unique`, which does not change.
    const isFromDefinition = settings?.declared && limit.name !== successorLimitName(taskName);
    const dependsOnInput = limit.key !== undefined || isBudget(limit);
    if (!(isFromDefinition && dependsOnInput)) fixed.push(limit);
  }
  return fixed;
}
