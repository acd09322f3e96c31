/**
 * Adjusts the outcome of an attempt during a rolling deploy, when live workers run different
 * *releases* (versions of the user's code). A task that this worker's code cannot handle may suit
 * the other release, so it should be tried again soon, and not fail. The outcome `snoozed`
 * postpones a task without counting the attempt, and its `pause` says what has to change.
 */

import type { Runtime } from "../../base/async/loop.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { isRefusedInput } from "../../task/define/stored-input.ts";
import { failureOf } from "../../task/failure.ts";
import { deployDelayMs, pauseDelayMs, REPLAY_BACKOFF_MS_MAX } from "../../task/steps/paused.ts";
import type { Roster } from "../peers/roster.ts";
import type { AttemptRun } from "./attempt-run.ts";

/** How long a task with an invalid input waits for another release before it fails. */
const REFUSED_MS_MAX = 600_000;

/** What a worker needs to recognize a rolling deploy. */
export interface DeployDeps {
  readonly runtime: Runtime;
  /** Knows the live workers, and whether one with another release could run a task. */
  readonly roster: Pick<Roster, "hasOtherRelease">;
}

/**
 * Shortens the delay of a workflow that is paused because this code does not fit its history, if
 * another release could run it. Other outcomes stay as they are.
 */
export function withDeployBackoff(attempt: Attempt, deps: DeployDeps, outcome: Outcome): Outcome {
  if (outcome.kind !== "snoozed" || outcome.pause !== "code") return outcome;
  if (!deps.roster.hasOtherRelease(attempt)) return outcome;
  return { ...outcome, delayMs: deployDelayMs(outcome.delayMs) };
}

/**
 * If the task's schema has refused its input and another release could run it, returns the outcome
 * that postpones the task. Returns `undefined` if the error counts as an ordinary failure.
 */
export function snoozeRefusedInput(
  { attempt, spec }: AttemptRun,
  { runtime, roster }: DeployDeps,
  thrown: unknown,
): Outcome | undefined {
  if (!isRefusedInput(thrown) || !roster.hasOtherRelease(attempt)) return undefined;
  const now = runtime.clock.now();
  const leftMs = (attempt.state.pausedAt ?? now) + REFUSED_MS_MAX - now;
  if (leftMs <= 0) return undefined;
  const backoffMs = deployDelayMs(pauseDelayMs(attempt.state, runtime, REPLAY_BACKOFF_MS_MAX));
  const delayMs = Math.min(backoffMs, leftMs);
  // If the deadline would pass meanwhile, fail now: the schema's error says more than a timeout.
  if (spec?.deadlineAt !== undefined && now + delayMs >= spec.deadlineAt) return undefined;
  return { kind: "snoozed", delayMs, pause: "release", pausedBy: failureOf(thrown) };
}
