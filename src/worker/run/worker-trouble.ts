/**
 * Keeps one broken worker from failing a whole queue. A worker may be unable to start a task's
 * program, or to load an isolated task, through no fault of the task. It marks such an error as
 * *worker trouble*. The task is then paused for a growing delay, and the attempt does not count. It
 * is tried again, by another worker if there is one, for as long as it takes.
 */

import type { Runtime } from "../../base/async/loop.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { isWorkerTrouble } from "../../task/attempts/worker-trouble.ts";
import { ONLY_RUNS_PROGRAM } from "../../task/define/internal-members.ts";
import { resolveIsolate } from "../../task/define/isolate.ts";
import { failureOf } from "../../task/failure.ts";
import { pauseDelayMs } from "../../task/steps/paused.ts";
import type { AttemptRun } from "./attempt-run.ts";

const BACKOFF_MS_MAX = 30_000;

/** The outcome that pauses the task; `undefined` if the error counts as an ordinary failure. */
export function snoozeIfWorkerTrouble(
  { attempt, task }: AttemptRun,
  runtime: Runtime,
  thrown: unknown,
): Outcome | undefined {
  if (!isWorkerTrouble(thrown)) return undefined;
  // Only a plain command task or an isolated task is known to have done nothing yet. A user's
  // handler that wraps a command may have had effects before it got the error.
  if (!task?.[ONLY_RUNS_PROGRAM] && !resolveIsolate(task?.isolate)) return undefined;
  const delayMs = pauseDelayMs(attempt.state, runtime, BACKOFF_MS_MAX);
  // A whole backlog may be paused in this way and would block newer tasks, so each goes last.
  return { kind: "snoozed", delayMs, pause: "worker", pausedBy: failureOf(thrown), goesLast: true };
}
