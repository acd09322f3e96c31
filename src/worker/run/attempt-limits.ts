/**
 * Enforces the time limits of a running attempt. There are three:
 *
 * - The soft timeout aborts `ctx.signal`, and leaves it to the handler to stop.
 * - The hard timeout also ends the attempt, whatever the handler does.
 * - The deadline (`totalTimeout`) covers all attempts of the task, and fails it.
 *
 * The two timeouts stop while a workflow waits for steps, because each `ctx.step` is timed by
 * itself. The deadline keeps counting.
 */

import type { Runtime } from "../../base/async/loop.ts";
import type { Clock } from "../../base/time/clock.ts";
import { resolveTimeout } from "../../task/define/timeout.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { AttemptRun } from "./attempt-run.ts";
import {
  type Judged,
  type JudgingDeps,
  judgedNow,
  timeoutVerdict,
  totalTimeoutVerdict,
} from "./verdict.ts";

/** Longest delay of a timer. Later times are checked again when it fires. */
const TIMER_MS_MAX = 2_000_000_000;

/**
 * Starts the timers. The timeout comes from the enqueue, the definition or the queue, in that
 * order.
 */
export function armLimits(run: AttemptRun, deps: JudgingDeps): void {
  const { runtime } = deps;
  const { spec, task } = run;
  const settings = deps.settings.of(run.attempt.position.queue).record;
  // The retry policy is applied to the attempt as it is when a timer fires.
  const currentFacts = () => judgedNow(run, deps);
  const timeout =
    spec?.timeout ??
    (task?.timeout === undefined ? settings.timeout : resolveTimeout(task.timeout));
  const { softMs, hardMs } = timeout ?? {};
  run.timeout = timeout;
  if (softMs !== undefined) run.limit(softMs, () => run.abort("timeout"));
  if (hardMs !== undefined) {
    run.limit(hardMs, () => {
      run.abort("timeout");
      const ms = softMs ?? hardMs;
      const ignored = ms < hardMs ? ` It ignored ctx.signal for another ${hardMs - ms} ms.` : "";
      const message = `The attempt did not finish within ${ms} ms.${ignored}`;
      const verdict = timeoutVerdict(currentFacts(), message);
      // A command's program takes time to stop, and may yet finish. Delay a retry, so that it does
      // not run beside that program. An isolated handler (`run.kill`) is killed instead.
      const waitMs = verdict.kind === "retry" && !run.kill && task?.programStop?.stopsWithinMs;
      if (waitMs) run.after(runtime, waitMs, () => run.end(verdict));
      else run.end(verdict);
    });
  }
  if (spec?.deadlineAt !== undefined) armDeadline(run, runtime, currentFacts, spec.deadlineAt);
}

function armDeadline(
  run: AttemptRun,
  runtime: Runtime,
  currentFacts: () => Judged,
  deadlineAt: number,
): void {
  const leftMs = deadlineAt - runtime.clock.now();
  run.after(runtime, Math.min(leftMs, TIMER_MS_MAX), () => {
    if (runtime.clock.now() < deadlineAt)
      return armDeadline(run, runtime, currentFacts, deadlineAt);
    // `overall` tells later code that the deadline has passed, and not only this attempt's timeout.
    run.overall = true;
    run.abort("timeout");
    run.end(totalTimeoutVerdict(currentFacts()));
  });
}

/** Whether the task's deadline has passed. */
export function isOver({ deadlineAt }: SpecRecord, clock: Clock): boolean {
  return deadlineAt !== undefined && clock.now() >= deadlineAt;
}
