/** The outcomes of code that has thrown, given why its attempt was told to stop. */

import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { cancelFacts } from "../../broker/moves/cancel-facts.ts";
import type { AbortReason } from "../../task/failure.ts";
import type { AttemptRun } from "./attempt-run.ts";
import { type Judged, judgedNow, stepVerdict, totalTimeoutVerdict, verdictOf } from "./verdict.ts";

type JudgingDeps = Parameters<typeof judgedNow>[1];

/** Reasons to stop a handler after which its task is given back as if it had not started. */
const GIVEN_BACK: ReadonlySet<AbortReason> = new Set(["lease-lost", "shutdown", "preempted"]);

/** The outcome of an attempt whose handler has thrown, or was not called. */
export function unfinished(run: AttemptRun, deps: JudgingDeps, thrown: unknown): Outcome {
  if (run.aborted !== undefined && GIVEN_BACK.has(run.aborted)) return { kind: "released" };
  if (run.cancelRequest) return { kind: "cancelled", cancel: cancelFacts(run.cancelRequest) };
  if (run.overall) return totalTimeoutVerdict(judgedNow(run, deps));
  return verdictOf(judgedNow(run, deps), thrown, run.aborted === "timeout");
}

/** The same for the function of a step, or for one input of a chunk. */
export function stepOutcome(
  run: AttemptRun,
  deps: JudgingDeps,
  end: unknown,
  step: NonNullable<Judged["step"]>,
): Outcome {
  const timedOut = run.aborted === "timeout" && !run.overall;
  // Rule 11: neither a cancel nor `totalTimeout` stops an undo.
  const goesOn = timedOut || (step.isUndo && !GIVEN_BACK.has(run.aborted as AbortReason));
  if (run.aborted !== undefined && !goesOn) return unfinished(run, deps, end);
  // A function is timed by itself; the inputs of a chunk share the attempt's time.
  return stepVerdict({ ...judgedNow(run, deps), step }, end, timedOut && run.spec?.chunk === true);
}
