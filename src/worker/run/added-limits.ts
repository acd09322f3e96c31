/**
 * Gives a task the limits that a deploy has added to its definition since the enqueue. The worker
 * requeues the task with them, at its old position and without counting the attempt.
 *
 * No worker knows whether its definition is the newest, and the task may be half done. So:
 *
 * - Only a task that is older than the worker gains limits. A younger one may come from newer code,
 *   which has removed them.
 * - Limits are only added, by name. Two releases thus cannot undo each other's changes.
 * - A task that is under way gains no `unfinished` limit. It would have to give up its permits,
 *   which are taken together, or its timers would wait for the end of other workflows.
 * - If the limits cannot be computed, the task runs as it is stored.
 *
 * A layer can also put a limit into a queue's settings, which every task gains, whatever its age.
 * A take requires the worker to know those settings, so none escapes it.
 */
import { messageOf } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import { isFirstWarning } from "../../base/first-warning.ts";
import { isBudget } from "../../broker/limits/budget-cache.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { withoutInheritedPermits } from "../../broker/moves/change-spec.ts";
import { keepsLimits } from "../../broker/moves/new-input.ts";
import {
  hasBudget,
  LIMITS_MAX,
  type LimitOptions,
  limitsFollowInput,
  resolveLimits,
} from "../../task/define/limit-options.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { hasSteps } from "../../task/records/current.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { QueueSettingsView } from "../take/queue-settings.ts";
import type { AttemptRun } from "./attempt-run.ts";
import { requireBudgets, withRequestRevision } from "./by-name.ts";
import { inputForKeys } from "./call-handler.ts";
import { hasRunUnderLimits } from "./limits-by-name.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

/** What {@link outcomeWithAddedLimits} needs of its worker. */
export interface AddedLimitsDeps extends AttemptRunDeps {
  /** When the worker was created. A new lease does not make its code any newer. */
  readonly createdAt: number;
  readonly settings: QueueSettingsView;
}

/** As many as an enqueue can give, with that of `unique.again`. More may not fit into a key. */
const STORED_LIMITS_MAX = LIMITS_MAX + 1;

/** Whether a task may gain limits. A large spec has not come with its queue entry. */
export function mayLackLimits(run: AttemptRun, deps: AddedLimitsDeps): boolean {
  const { spec } = run;
  if (missingQueueLimit(run, deps, spec)) return true;
  if (!spec || !mayGainLimits(run, deps, spec)) return false;
  return missingLimits(run, spec).length > 0;
}

/** The outcome that gives a task the limits that it lacks; `undefined` if it runs as stored. */
export async function outcomeWithAddedLimits(
  run: AttemptRun,
  deps: AddedLimitsDeps,
  spec: SpecRecord,
): Promise<Outcome | undefined> {
  const ofQueue = missingQueueLimit(run, deps, spec);
  if (ofQueue) return { kind: "released", spec: withLimits(spec, [ofQueue]) };
  if (!mayGainLimits(run, deps, spec)) return undefined;
  const task = run.task as RegisteredTask;
  const missing = missingLimits(run, spec);
  if (missing.length === 0) return undefined;
  let next: SpecRecord;
  try {
    const added = await resolveFor(task, spec, missing);
    if (added.length === 0) return undefined;
    next = withLimits(spec, added);
    if (added.some(isBudget)) await requireBudgets(deps, { ...spec, limits: added });
  } catch (error) {
    if (deps.giveUp.aborted) throw error;
    warnOnce(task, spec, missing, error);
    return undefined;
  }
  return { kind: "released", spec: await withRequestRevision(run, deps, next) };
}

/** The limit of the task's queue, unless `spec` shows that the task has it. */
function missingQueueLimit(
  { attempt }: AttemptRun,
  { settings }: AddedLimitsDeps,
  spec: SpecRecord | undefined,
): LimitRecord | undefined {
  const { limit } = settings.of(attempt.position.queue).record;
  if (!limit || attempt.accepted) return undefined;
  const stored = spec?.inherited ?? spec?.limits ?? [];
  return stored.some(({ name }) => name === limit.name) ? undefined : limit;
}

function mayGainLimits({ task, attempt }: AttemptRun, deps: AddedLimitsDeps, spec: SpecRecord) {
  // A task whose call an agent has accepted cannot be requeued. A layer adds its limit by itself.
  if (!task?.limit || attempt.accepted || spec.ownWorker || keepsLimits(spec)) return false;
  // A call by name has left its limits to the workers, whatever their age.
  if (spec.byName) return hasRunUnderLimits(spec, attempt.state);
  return spec.createdAt <= deps.createdAt;
}

/** The limits of the definition whose names the task lacks, and that it may still gain. */
function missingLimits({ task, attempt: { state } }: AttemptRun, spec: SpecRecord): LimitOptions[] {
  const stored = spec.inherited ?? spec.limits ?? [];
  const isUnderWay = hasSteps(state) || stored.some(({ kind }) => kind === "unfinished");
  return [task?.limit || []].flat().filter(({ across = spec.name, unfinished }) => {
    if (isUnderWay && unfinished !== undefined) return false;
    return !stored.some(({ name }) => name === across);
  });
}

/** Computes keys and costs. Those of the limits that the task has are not computed again. */
async function resolveFor(task: RegisteredTask, spec: SpecRecord, limits: LimitOptions[]) {
  const needsInput = limitsFollowInput(limits);
  if (spec.chunk && (needsInput || hasBudget(limits)))
    throw new Error("A chunk has many inputs, and so no key or cost.");
  const input = needsInput && (await inputForKeys(task, spec));
  return limits.flatMap((limit) => resolveLimits(spec.name, limit, undefined, input) ?? []);
}

function withLimits(spec: SpecRecord, added: readonly LimitRecord[]): SpecRecord {
  const all = [...(withoutInheritedPermits(spec).limits ?? []), ...added];
  if (all.length > STORED_LIMITS_MAX)
    throw new Error(`With its earlier limits, it would have more than ${STORED_LIMITS_MAX}.`);
  if (!spec.inherited) return { ...spec, limits: all };
  return { ...spec, limits: [...(spec.limits ?? []), ...added], inherited: all };
}

function warnOnce(task: RegisteredTask, spec: SpecRecord, missing: LimitOptions[], error: unknown) {
  if (!isFirstWarning("added-limits", task)) return;
  const { id, name } = spec;
  const names = missing.map(({ across = name }) => across).join(" and ");
  const warning =
    `Task ${id} runs without the limit ${names}, which ${name} has gained since its enqueue. ` +
    `Further tasks of this type may do so without a warning. ${messageOf(error)}`;
  publish("etask:task:option-ignored", { name, option: "limit", warning });
}
