/**
 * Checks the advice of `why` to retry a task, before a person sees it.
 *
 * The reason for an ended task suggests a plain retry by default. If that is safe, the reason stays
 * as it is. Otherwise it gets further sentences and another command, such as a dry run or a
 * resolve. The first case that applies wins: a retry that cannot work, then one that a person
 * should decide on because of how the task ended, and then one whose plan repeats work.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import type { Clock } from "../../base/time/clock.ts";
import { shown } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import { TaskNotUniqueError } from "../../task/failure.ts";
import { refusedCallWarning } from "../../task/indexes/refused.ts";
import { removingKey } from "../../task/keys/step-keys.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps, isUndoing } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { requireKeyFree } from "../moves/claim-holder.ts";
import { runsHookAgain } from "../retry/cautions.ts";
import { mayHaveDoneWork } from "../retry/done-work.ts";
import { readEndedRun } from "../retry/ended-run.ts";
import { planRetry } from "../retry/plan.ts";
import { resolveNeedsForce } from "../retry/resolve.ts";
import type { AdvisedStep } from "./advised-step.ts";
import { CHANGES, retryPlan } from "./changes.ts";
import {
  NEEDS_CHECK,
  type WhyReason,
  type WhyRemedy,
  withDetails,
  withRemedy,
  withStep,
} from "./reason.ts";
import { TASK_STEPS } from "./task-steps.ts";

/** The facts to add to a reason, the next step, and the remedy that replaces the plain retry. */
interface RetryAdvice {
  readonly sentences: readonly string[];
  readonly step?: AdvisedStep;
  readonly remedy: WhyRemedy;
  /** A retry would repeat work that may be done. */
  readonly needsCheck?: boolean;
}

/** Replaces a remedy that is a plain retry, if that cannot work or needs a person's decision. */
export function withRetryAdvice(
  store: Store,
  now: number,
  task: StoredTask,
  reasons: readonly WhyReason[],
): Promise<WhyReason[]> {
  const checked = reasons.map(async (reason) => {
    const { fix } = reason;
    if (fix?.action !== "retry" || fix.task !== task.id) return reason;
    const advice = await adviceFor(store, now, task, reason);
    if (!advice) return reason;
    const facts = withDetails(reason, advice.sentences);
    const explained = advice.step ? withStep(facts, advice.step) : facts;
    const flag = advice.needsCheck && { [NEEDS_CHECK]: true as const };
    return withRemedy({ ...explained, ...flag }, advice.remedy);
  });
  return Promise.all(checked);
}

/** Makes the remedy of `reason`, a resolve of `task` or its `step`, a dry run if it is refused. */
export async function withResolveAdvice(
  store: Store,
  clock: Clock,
  reason: WhyReason,
  task: StoredTask,
  step?: string,
): Promise<WhyReason> {
  if (!(await resolveNeedsForce(store, clock, task, step))) return reason;
  const hasWarning = "Its plan has a warning, so the command only shows the plan";
  return { ...withDetails(reason, [hasWarning]), remedy: `${reason.remedy} --dry-run` };
}

/** Returns `undefined` if the plain retry, which `reason` suggests, is good advice. */
async function adviceFor(
  store: Store,
  now: number,
  task: StoredTask,
  reason: WhyReason,
): Promise<RetryAdvice | undefined> {
  const { spec, state } = task;
  // For a workflow that has not ended, even a child, a retry only ends its pause or its backoffs.
  if (state && !isFinal(state.state)) return undefined;
  if (isUndoing(state)) return undoAdvice(store, task);
  // A call from an SQL transaction that was refused leaves a failed task, which may lack the call's
  // id or options such as `unique`. A retry would run without them.
  const difference = refusedCallWarning(task);
  if (difference) {
    const sentences = [difference, "Only a corrected call, not a retry, can make up for it"];
    return { sentences, remedy: `etask tasks get ${task.id}` };
  }
  if (spec.parent) {
    const sentences = [`It can only be retried with its workflow, ${spec.parent.id}`];
    return { sentences, remedy: `etask tasks why ${spec.parent.id}` };
  }
  try {
    await requireKeyFree(store, spec, state?.at ?? 0);
  } catch (error) {
    if (!(error instanceof TaskNotUniqueError)) throw error;
    const sentences = [`Task ${error.holder} has its unique key now, so it cannot be retried`];
    return { sentences, remedy: undefined };
  }
  const advice = adviceByEnd(task) ?? (await adviceByPlan(store, now, task));
  if (spec.unique === undefined && !spec.replace) return advice;
  const caution =
    "Its unique key was released when it ended, so a later task may have done its work";
  if (!advice) return { sentences: [caution], remedy: reason };
  return { ...advice, sentences: [caution, ...advice.sentences] };
}

/** The advice that follows from how the task has ended. */
function adviceByEnd(task: StoredTask): RetryAdvice | undefined {
  const { id, state } = task;
  const hasInvalidInput = state?.error?.code === "INVALID_INPUT" && !hasSteps(state);
  if (!hasInvalidInput || mayHaveDoneWork(task)) return undefined;
  return { sentences: [], step: TASK_STEPS.correctInput(), remedy: CHANGES.retryWithInput(id) };
}

/** The advice that follows from the plan of a retry. */
async function adviceByPlan(
  store: Store,
  now: number,
  task: StoredTask,
): Promise<RetryAdvice | undefined> {
  const { id, state } = task;
  if (await store.get(removingKey(id)))
    return { sentences: ["It is being removed, so it cannot be retried"], remedy: undefined };
  const plan = await planRetry(store, task, {});
  // `cautions` are the warnings about work that may be done. `needsFrom` is the step whose result
  // may have made the handler throw.
  const { cautions = [], needsFrom, expiresAt = Infinity } = plan;
  const warnings = [...cautions, ...plan.warnings];
  if (expiresAt <= now) {
    const late =
      `A step had to start by ${new Date(expiresAt).toISOString()}, so a retry fails again unless ` +
      "the handler passes a later expiresAt";
    return { sentences: [late], remedy: `etask tasks tree ${id}` };
  }
  const needsCheck = cautions.length > 0 || mayHaveDoneWork(task) !== undefined;
  if (needsCheck && !hasSteps(state) && state?.state === "failed") {
    const sentences = ["It may have done its work"];
    const step = TASK_STEPS.checkOutcome("it");
    return { sentences, step, remedy: CHANGES.resolveTask(id), needsCheck };
  }
  const step = TASK_STEPS.checkPlan();
  const remedy = warnings.length > 0 ? retryPlan(id, { dangerous: true }) : retryPlan(id);
  const planFromStep = needsFrom !== undefined && (await planFrom(store, task, needsFrom));
  if (planFromStep) {
    const choice =
      "The handler threw this error itself. If its code is fixed, a plain retry is enough; " +
      `otherwise it needs new results, from ${shown(needsFrom)} or an earlier step. ` +
      "That repeats the step and all later ones, with their effects";
    const sentences = [...new Set([choice, ...warnings, ...planFromStep.warnings])];
    // A retry from that step is not refused for the work that it repeats, so it is no remedy.
    return { sentences, step, remedy, needsCheck };
  }
  if (warnings.length === 0) return undefined;
  return { sentences: warnings, step, remedy, needsCheck };
}

/** Plans a retry from a step; `undefined` if that would be refused, as for the loser of a race. */
async function planFrom(store: Store, task: StoredTask, from: string) {
  try {
    return await planRetry(store, task, { from });
  } catch (error) {
    if (error instanceof InvalidOptionsError) return undefined;
    throw error;
  }
}

/**
 * The advice after a failed undo. If the undo of a child workflow has failed, that child must be
 * repaired first, because until then a retry of its parent fails again.
 */
async function undoAdvice(store: Store, task: StoredTask): Promise<RetryAdvice | undefined> {
  const { tasks } = await readEndedRun(store, task);
  const child = [...tasks.values()].find(({ failed, state }) => failed && isUndoing(state));
  if (child) {
    const step = TASK_STEPS.repairChild(child.id);
    return { sentences: [], step, remedy: `etask tasks why ${child.id}` };
  }
  const step = TASK_STEPS.retryUndos(runsHookAgain(task));
  const sentences = ["A retry completes the undos, and only a second one runs the steps again"];
  return {
    sentences: task.spec.parent ? [] : sentences,
    step,
    remedy: CHANGES.retryUndos(task.id),
  };
}
