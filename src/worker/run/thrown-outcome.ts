/**
 * Decides the *outcome* of an attempt whose handler has thrown, or was never called. The first case
 * that applies wins:
 *
 * - The handler was aborted because its worker stopped, lost its lease or preempted it. The task is
 *   requeued without counting the attempt (`released`).
 * - The task was cancelled, or has exceeded its total timeout.
 * - Another worker may do better with it. The task is postponed (`snoozed`).
 * - Otherwise `verdict.ts` applies the retry policy to the error.
 *
 * Before that, the caller asks `pausedReplay` whether the error came from replaying a workflow's
 * recorded steps. If the workflow had got past that point before, its code may have changed, and it
 * is normally paused instead. The rules cited here are in `worker/steps/engine/README.md`.
 */

import { isEtaskError } from "../../base/errors.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { cancelFacts } from "../../broker/moves/cancel-facts.ts";
import { type AbortReason, hintsOf, isOutcomeUnknown } from "../../task/failure.ts";
import { mayHaveHistory } from "../steps/engine/journal.ts";
import { pauseAfter } from "../steps/engine/pause.ts";
import { neverAwaited } from "../steps/engine/unawaited.ts";
import type { Workflow } from "../steps/engine/workflow.ts";
import type { AttemptRun } from "./attempt-run.ts";
import { snoozeOwnTrouble } from "./own-trouble.ts";
import { type DeployDeps, snoozeRefusedInput } from "./rolling-deploy.ts";
import {
  type Judged,
  type JudgingDeps,
  judgedNow,
  stepVerdict,
  totalTimeoutVerdict,
  verdictOf,
} from "./verdict.ts";

type ThrownDeps = JudgingDeps & DeployDeps;

/** Whether an attempt replays a workflow whose earlier attempts may have recorded steps. */
export function isReplay({ attempt, spec, batch, workflow }: AttemptRun): boolean {
  if (workflow) return workflow.history.records.size > 0;
  return spec !== undefined && !spec.chunk && !batch && mayHaveHistory(attempt);
}

/**
 * The outcome that pauses a workflow whose replay has thrown, perhaps before its first step;
 * `undefined` if the error is an ordinary failure. Never rejects.
 */
export async function pausedReplay(run: AttemptRun, error: unknown): Promise<Outcome | undefined> {
  const { journal } = run.steps;
  // A deploy may have changed the input's schema. That is checked before the recorded steps are
  // read, so read them now.
  if (!journal.isLoaded && isEtaskError(error) && error.code === "INVALID_INPUT") {
    await run.recall().catch(() => {});
  }
  const workflow = replayOf(run);
  return workflow && pauseAfter(workflow, error);
}

/**
 * The engine's state for a handler with recorded steps; `undefined` without any. It is created here
 * if the handler has ended before it requested its first step.
 */
export function replayOf(run: AttemptRun): Workflow | undefined {
  if (!isReplay(run)) return undefined;
  const { journal } = run.steps;
  if (!journal.isLoaded || journal.recordsOf("").size === 0) return undefined;
  return run.workflow ?? run.beginWorkflow("", false);
}

/** Reasons to stop a handler after which its task is given back as if it had not started. */
const REQUEUE_REASONS: ReadonlySet<AbortReason> = new Set(["lease-lost", "shutdown", "preempted"]);

/** The outcome of an attempt whose handler has thrown, or was not called. */
export function unfinishedOutcome(run: AttemptRun, deps: ThrownDeps, thrown: unknown): Outcome {
  if (run.aborted !== undefined && REQUEUE_REASONS.has(run.aborted)) return { kind: "released" };
  if (run.cancelRequest) return { kind: "cancelled", cancel: cancelFacts(run.cancelRequest) };
  // `overall`: the task has exceeded its total timeout.
  if (run.overall) return totalTimeoutVerdict(judgedNow(run, deps));
  const snoozed =
    snoozeRefusedInput(run, deps, thrown) ?? snoozeOwnTrouble(run, deps.runtime, thrown);
  return snoozed ?? verdictOf(judgedNow(run, deps), thrown, run.aborted === "timeout");
}

/** The outcome of an attempt that has thrown `error`. A misuse of steps replaces the error. */
export function thrownOutcome(run: AttemptRun, deps: ThrownDeps, error: unknown): Outcome {
  const outcome = unfinishedOutcome(run, deps, run.workflow?.misuse ?? error);
  if (outcome.kind !== "failed" || !run.workflow) return outcome;
  run.workflow.failedBy(error);
  const { noAlert, ...alerting } = outcome.error;
  if (!noAlert) return outcome;
  // An error with `noAlert` suppresses alerts. But failed steps are reported only through their
  // workflow's failure, so drop the flag if it would hide one that matters.
  const hidesOthers = hasUnknownOutcome(run.workflow) || hasUnseenFailure(run.workflow);
  return hidesOthers ? { ...outcome, error: alerting } : outcome;
}

/** Whether a step or child task has failed in a way that leaves open what it has done. */
function hasUnknownOutcome({ journal }: Workflow): boolean {
  const steps = [...journal.recordsOf("").values()].map(({ record }) => record.error);
  const tasks = [...journal.tasks.values()].map(({ state }) => state?.error);
  return [...steps, ...tasks].some(isOutcomeUnknown);
}

/** Whether a step or a branch that the handler has not awaited has failed without `noAlert`. */
function hasUnseenFailure(workflow: Workflow): boolean {
  const { journal, looseFailures } = workflow;
  const stepFailures = neverAwaited(workflow).flatMap(({ key }) => {
    const stored = journal.get(key);
    const { state } = journal.tasks.get(key) ?? {};
    // A child task has its error in its own state, and any other step in its record.
    if (state) return (state.state === "failed" && state.error) || [];
    return stored?.record.error ?? [];
  });
  return [...stepFailures, ...looseFailures.unawaited.map(hintsOf)].some(({ noAlert }) => !noAlert);
}

/**
 * Like {@link unfinishedOutcome}, for one try of a `ctx.step` or one input of a map's chunk. The
 * try has thrown, or has returned `snooze()` or `retryAt()`.
 */
export function stepOutcome(
  run: AttemptRun,
  deps: ThrownDeps,
  thrownOrDirective: unknown,
  step: NonNullable<Judged["step"]>,
): Outcome {
  const timedOut = run.aborted === "timeout" && !run.overall;
  // Rule 11: neither a cancel nor `totalTimeout` stops an undo.
  const usesRetryPolicy =
    timedOut || (step.isUndo && !REQUEUE_REASONS.has(run.aborted as AbortReason));
  if (run.aborted !== undefined && !usesRetryPolicy)
    return unfinishedOutcome(run, deps, thrownOrDirective);
  const snoozed = snoozeRefusedInput(run, deps, thrownOrDirective);
  if (snoozed) return snoozed;
  // A `ctx.step` has its own timeout. Only the inputs of a chunk share that of the attempt.
  return stepVerdict(
    { ...judgedNow(run, deps), step },
    thrownOrDirective,
    timedOut && run.spec?.chunk === true,
  );
}
