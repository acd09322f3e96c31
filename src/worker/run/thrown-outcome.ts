/**
 * The outcome of an attempt whose handler did not return. The reason for which the handler was told
 * to stop comes first; without one, `verdict.ts` applies the retry policy to the error.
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
  // The deploy may have changed the schema, which is applied before the history is read.
  if (!journal.isLoaded && isEtaskError(error) && error.code === "INVALID_INPUT") {
    await run.recall().catch(() => {});
  }
  const flow = replayOf(run);
  return flow && pauseAfter(flow, error);
}

/** The workflow of a handler with a history, even if it has ended before its first step. */
export function replayOf(run: AttemptRun): Workflow | undefined {
  if (!isReplay(run)) return undefined;
  const { journal } = run.steps;
  if (!journal.isLoaded || journal.recordsOf("").size === 0) return undefined;
  return run.workflow ?? run.beginWorkflow("", false);
}

/** Reasons to stop a handler after which its task is given back as if it had not started. */
const GIVEN_BACK: ReadonlySet<AbortReason> = new Set(["lease-lost", "shutdown", "preempted"]);

/** The outcome of an attempt whose handler has thrown, or was not called. */
export function unfinishedOutcome(run: AttemptRun, deps: ThrownDeps, thrown: unknown): Outcome {
  if (run.aborted !== undefined && GIVEN_BACK.has(run.aborted)) return { kind: "released" };
  if (run.cancelRequest) return { kind: "cancelled", cancel: cancelFacts(run.cancelRequest) };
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
  // Only the failure of their workflow reports those of its steps.
  const hidesOthers = hasUnknownOutcome(run.workflow) || hasUnseenFailure(run.workflow);
  return hidesOthers ? { ...outcome, error: alerting } : outcome;
}

function hasUnknownOutcome({ journal }: Workflow): boolean {
  const steps = [...journal.recordsOf("").values()].map(({ record }) => record.error);
  const tasks = [...journal.tasks.values()].map(({ state }) => state?.error);
  return [...steps, ...tasks].some(isOutcomeUnknown);
}

/** Whether a step or a branch that the handler has not awaited has failed without `noAlert`. */
function hasUnseenFailure(flow: Workflow): boolean {
  const { journal, looseFailures } = flow;
  const ofSteps = neverAwaited(flow).flatMap(({ key }) => {
    const stored = journal.get(key);
    const { state } = journal.tasks.get(key) ?? {};
    if (state) return (state.state === "failed" && state.error) || [];
    return stored?.record.error ?? [];
  });
  return [...ofSteps, ...looseFailures.unawaited.map(hintsOf)].some(({ noAlert }) => !noAlert);
}

/** Like {@link unfinishedOutcome}, for the function of a step or for one input of a chunk. */
export function stepOutcome(
  run: AttemptRun,
  deps: ThrownDeps,
  end: unknown,
  step: NonNullable<Judged["step"]>,
): Outcome {
  const timedOut = run.aborted === "timeout" && !run.overall;
  // Rule 11: neither a cancel nor `totalTimeout` stops an undo.
  const goesOn = timedOut || (step.isUndo && !GIVEN_BACK.has(run.aborted as AbortReason));
  if (run.aborted !== undefined && !goesOn) return unfinishedOutcome(run, deps, end);
  const snoozed = snoozeRefusedInput(run, deps, end);
  if (snoozed) return snoozed;
  // A function is timed by itself; the inputs of a chunk share the attempt's time.
  return stepVerdict({ ...judgedNow(run, deps), step }, end, timedOut && run.spec?.chunk === true);
}
