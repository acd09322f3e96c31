/** What follows from the new input of an edit or a retry: the keys of limits, and the agent. */

import { isDeepStrictEqual } from "node:util";
import { kindOf } from "../../base/values/canvas-names.ts";
import type { Store } from "../../store/store.ts";
import { requireKey } from "../../task/codec/codec.ts";
import { claimOf, resolveClaim } from "../../task/define/claim.ts";
import { LATE } from "../../task/define/enqueue-options.ts";
import { parseWith } from "../../task/define/input.ts";
import { declaredLimits, onceMoreName, resolveLimits } from "../../task/define/limit-options.ts";
import { warnOfOption } from "../../task/define/option-warning.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { CLAIM_KINDS, claimKey } from "../../task/keys/claim-keys.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { mayJoin, TagMismatchError, tagsOfDefinition } from "../../task/tags.ts";
import { isBudget } from "../limits/budget-cache.ts";
import { BudgetCheck } from "../limits/budget-check.ts";
import { readLimit } from "../limits/limit-settings.ts";
import type { NewInput } from "./change-spec.ts";
import { withOwnLimits } from "./change-spec.ts";

/**
 * Checks a new input, and computes what depends on it. Limits that were given with the call stay.
 *
 * @throws InvalidInputError, or InvalidOptionsError if the function of a key throws.
 */
export async function resolveNewInput(
  store: Store,
  spec: SpecRecord,
  definition: RegisteredTask | undefined,
  value: unknown,
  way: "edit" | "retry",
): Promise<NewInput> {
  requireKey(spec, "give it a new input");
  const { name, limits = [] } = withOwnLimits(spec);
  const checked = await parseWith(definition?.input, `input of ${name}`, value);
  if (spec.inputTags && !isDeepStrictEqual(value, spec.input))
    requireTagsStay(spec, definition, checked);
  // A canvas leaves the limits to the tasks that it starts.
  if (kindOf(name) !== name || isDeepStrictEqual(value, spec.input)) return { value };
  const stale = staleClaim(spec, definition, checked);
  if (stale) warnOfOption(name, stale, way);
  const agent = definition?.agentOf?.(checked as never);
  if (!definition || keepsLimits(spec))
    return { ...(await inputByName(store, spec, value)), agent };
  const declared = declaredLimits(name, definition.limit).map((limit) => limit.name);
  const others = limits.filter((limit) => !declared.includes(limit.name));
  const computed = resolveLimits(name, definition.limit, undefined, checked) ?? [];
  if (computed.some(isBudget)) await new BudgetCheck().require(store, computed);
  return { value, agent, limits: [...others, ...computed] };
}

/**
 * A new input for a process that lacks the task's definition. The limits that depend on the input
 * are dropped, and the worker adds them again, as for a task that was enqueued by name.
 */
export async function inputByName(
  store: Store,
  spec: SpecRecord,
  value: unknown,
): Promise<NewInput> {
  const { name, limits = [] } = withOwnLimits(spec);
  if (keepsLimits(spec) || kindOf(name) !== name) return { value };
  const byName = spec.byName ?? LATE.filter((option) => option !== "limit");
  return { value, limits: await withoutDeclaredKeys(store, name, limits), byName };
}

/** Whether the limits of a task came with its call, so that no input changes them. */
export function keepsLimits({ limitsGiven, byName }: SpecRecord): boolean {
  return Boolean(limitsGiven || byName?.includes("limit"));
}

/** The option whose key a task keeps, although the new input gives another, or may do so. */
function staleClaim(spec: SpecRecord, definition: RegisteredTask | undefined, input: unknown) {
  const option = CLAIM_KINDS.find((kind) => (definition ?? spec)[kind]);
  if (!option || !definition) return option;
  try {
    const next = resolveClaim(definition, {}, input);
    const stays = (next && claimKey(next.kind, spec.name, next.key)) === claimOf(spec);
    return stays ? undefined : option;
  } catch {
    // The change does not need the key, so a key function that throws does not prevent it.
    return option;
  }
}

function requireTagsStay(spec: SpecRecord, definition: RegisteredTask | undefined, input: unknown) {
  const next = definition && tagsOfDefinition(definition, input);
  if (next && mayJoin(next, spec)) return;
  const has = `Task ${spec.id} has the tags ${JSON.stringify(spec.definedTags)} from its input`;
  throw new TagMismatchError(
    next
      ? `${has}, but the new input gives ${JSON.stringify(next.tags)}. Enqueue a new task instead.`
      : `${has}, and this app lacks the tags function of ${spec.name} to check a new input. ` +
          "Change the input from an app that lists the task, or enqueue a new task.",
  );
}

/** A limit that no definition declares stays, because no worker could add it again. */
async function withoutDeclaredKeys(store: Store, task: string, limits: readonly LimitRecord[]) {
  const kept: LimitRecord[] = [];
  for (const limit of limits) {
    const { settings } = await readLimit(store, limit.name);
    // The limit of `unique` with `again` is stored as declared, but its key is that of `unique`.
    const isDeclared = settings?.declared && limit.name !== onceMoreName(task);
    if ((limit.key === undefined && !isBudget(limit)) || !isDeclared) kept.push(limit);
  }
  return kept;
}
