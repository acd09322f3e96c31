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

import type { Clock } from "../../base/time/clock.ts";
import { PROGRAM_STOP } from "../../task/define/internal-members.ts";
import { resolveTimeout } from "../../task/define/timeout.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { AttemptRun } from "./attempt-run.ts";
import { timeoutVerdict, totalTimeoutVerdict, type VerdictDeps, verdictInput } from "./verdict.ts";

/** Longest delay of a timer. Later times are checked again when it fires. */
const TIMER_MS_MAX = 2_000_000_000;

/** Starts the timers. The enqueue's timeout comes first, then the definition's or the queue's. */
export function startTimeLimits(run: AttemptRun, deps: VerdictDeps): void {
  const { spec, task } = run;
  const settings = deps.settings.of(run.attempt.position.queue).record;
  const timeout =
    spec?.timeout ??
    (task?.timeout === undefined ? settings.timeout : resolveTimeout(task.timeout));
  const { softMs, hardMs } = timeout ?? {};
  run.timeout = timeout;
  if (softMs !== undefined) run.addTimeout(softMs, () => run.abort("timeout"));
  if (hardMs !== undefined) {
    run.addTimeout(hardMs, () => {
      run.abort("timeout");
      const ms = softMs ?? hardMs;
      const ignored = ms < hardMs ? ` It ignored ctx.signal for another ${hardMs - ms} ms.` : "";
      const message = `The attempt did not finish within ${ms} ms.${ignored}`;
      const verdict = timeoutVerdict(verdictInput(run, deps), message);
      // A command's program takes time to stop, and may yet finish. Delay a retry, so that it does
      // not run beside that program. An isolated handler (`run.kill`) is killed instead.
      const waitMs = verdict.kind === "retry" && !run.kill && task?.[PROGRAM_STOP]?.stopsWithinMs;
      if (waitMs) run.after(waitMs, () => run.endWith(verdict));
      else run.endWith(verdict);
    });
  }
  if (spec?.deadlineAt !== undefined) startDeadlineTimer(run, deps, spec.deadlineAt);
}

function startDeadlineTimer(run: AttemptRun, deps: VerdictDeps, deadlineAt: number): void {
  const { clock } = deps.runtime;
  run.after(Math.min(deadlineAt - clock.now(), TIMER_MS_MAX), () => {
    if (clock.now() < deadlineAt) return startDeadlineTimer(run, deps, deadlineAt);
    run.hasExceededDeadline = true;
    run.abort("timeout");
    run.endWith(totalTimeoutVerdict(verdictInput(run, deps)));
  });
}

/** Whether the task's deadline has passed. */
export function isPastDeadline({ deadlineAt }: SpecRecord, clock: Clock): boolean {
  return deadlineAt !== undefined && clock.now() >= deadlineAt;
}
