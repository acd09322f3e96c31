/**
 * Applies a definition to a task that was enqueued without it, as `byName` in its spec records.
 *
 * The worker that takes such a task gives it back before its handler starts. One fenced commit
 * writes the completed spec and returns the task to its old position, now in the subqueue of its
 * limits; the attempt does not count. If the definition adds nothing, the task runs at once.
 */
import { copyJson } from "../../base/values/json.ts";
import { BudgetCheck } from "../../broker/limits/budget-check.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { LATE, OPTION_TABLE, resolveDelayOptions } from "../../task/define/enqueue-options.ts";
import { resolveLimits } from "../../task/define/limit-options.ts";
import type { OptionRow } from "../../task/define/option-cells.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { SpecRecord, TaskSettings } from "../../task/records/records.ts";
import { tagsFollowInput, tagsOfDefinition, withTags } from "../../task/tags.ts";
import type { AttemptRun } from "./attempt-run.ts";
import { checkedInput } from "./call-handler.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

/** Whether {@link definedSpec} may change the task. A large spec has not been read yet. */
export function mayLackDefinition({ spec, task, attempt }: AttemptRun): boolean {
  // A task that a node already has cannot wait again.
  if ((spec && !spec.byName) || attempt.accepted) return false;
  return task?.tags !== undefined || LATE.some((option) => task?.[option]);
}

/**
 * The spec with the options of the definition that its producer did not set; `undefined` if that
 * adds nothing.
 *
 * @throws InvalidInputError, InvalidOptionsError if the keys of its limits cannot be computed.
 */
export async function definedSpec(
  run: AttemptRun,
  stored: SpecRecord,
): Promise<SpecRecord | undefined> {
  const { byName: set, ...spec } = stored;
  // A run that has inherited permits must not get their limits back.
  if (!set || spec.inherited) return undefined;
  const task = run.task as RegisteredTask;
  const { settings, expiresInMs } = resolveDelayOptions(task);
  const needsInput = task.limit || tagsFollowInput(task.tags);
  const input = needsInput && (await checkedInput(task, spec, copyJson(spec.input)));
  const callLimit = set.includes("limit") ? false : undefined;
  const own = resolveLimits(spec.name, task.limit, callLimit, input);
  const limits = own?.filter(({ name }) => !spec.limits?.some((has) => has.name === name)) ?? [];
  // A manual retry begins a new period, whose start is not recorded.
  const { generation, at } = run.attempt.state;
  const [createdAt, readyAt] = generation
    ? [at, at]
    : [spec.createdAt, spec.dueAt ?? spec.createdAt];
  const late = lateSettings(spec, settings, set);
  const added = {
    ...(limits.length > 0 && { limits: [...(spec.limits ?? []), ...limits] }),
    ...late,
    ...(late.totalMs && { deadlineAt: readyAt + late.totalMs }),
    ...(expiresInMs &&
      !spec.expiresAt &&
      !set.includes("expiresIn") && { expiresAt: createdAt + expiresInMs }),
  };
  const tagged = spec.definedTags ? undefined : tagsOfDefinition(task, input);
  if (!tagged && Object.keys(added).length === 0) return undefined;
  return withTags({ ...spec, ...added }, tagged);
}

/** The settings of the definition that a spec lacks, unless its call has `set` them. */
function lateSettings(spec: SpecRecord, defined: TaskSettings, set: readonly string[]) {
  const late: { -readonly [Field in keyof TaskSettings]?: TaskSettings[Field] } = {};
  for (const option of LATE) {
    const { stored }: OptionRow = OPTION_TABLE[option];
    if (!stored || !defined[stored] || spec[stored]) continue;
    // No call can turn `atMostOnce` off.
    if (set.includes(option) && option !== "atMostOnce") continue;
    Object.assign(late, { [stored]: defined[stored] });
  }
  if (!spec.when && !late.when) delete late.preempt;
  return late;
}

/** Refuses a cost above the whole budget, as an enqueue with the definition would have. */
export function requireBudgets(
  { store, runtime, giveUp }: AttemptRunDeps,
  { limits }: SpecRecord,
): Promise<void> {
  return untilAnswered(() => new BudgetCheck().require(store, limits), runtime, giveUp);
}

/** Keeps the age of a task for an agent, which decides whether it was for a forgotten node. */
export async function withRequestRevision(
  { task, attempt }: AttemptRun,
  { store, runtime, giveUp }: AttemptRunDeps,
  spec: SpecRecord,
): Promise<SpecRecord> {
  if (!task?.callsAgent) return spec;
  const read = () => store.get(taskKey(attempt.id, "spec"));
  const entry = await untilAnswered(read, runtime, giveUp);
  return entry ? { ...spec, requestRevision: entry.modRevision } : spec;
}
