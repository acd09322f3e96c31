/**
 * If a fault of the worker keeps a handler from starting, the task is paused, and the attempt does
 * not count. Otherwise one broken worker would fail a whole queue. The task is tried again, by
 * another worker if there is one, for as long as it takes.
 */

import type { Runtime } from "../../base/async/loop.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { isWorkerTrouble } from "../../task/attempts/worker-trouble.ts";
import { resolveIsolate } from "../../task/define/isolate.ts";
import { failureOf } from "../../task/failure.ts";
import { pauseDelayMs } from "../../task/steps/paused.ts";
import type { AttemptRun } from "./attempt-run.ts";

const BACKOFF_MS_MAX = 30_000;

/** The snooze that leaves the task to a working worker; `undefined` if the error is the task's. */
export function snoozeOwnTrouble(
  { attempt, task }: AttemptRun,
  runtime: Runtime,
  thrown: unknown,
): Outcome | undefined {
  if (!isWorkerTrouble(thrown)) return undefined;
  // A user's handler may have had effects before it called the handler of a command.
  if (!task?.onlyRunsProgram && !resolveIsolate(task?.isolate)) return undefined;
  const delayMs = pauseDelayMs(attempt.state, runtime, BACKOFF_MS_MAX);
  return { kind: "snoozed", delayMs, pause: "worker", pausedBy: failureOf(thrown) };
}
