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
 * Starts the timers that limit an attempt. The soft limit tells the handler to stop; the hard limit
 * and the task's deadline end the attempt whatever the handler does. While it waits for steps, only
 * the deadline counts; each function of a step is timed by itself.
 */
export function armLimits(run: AttemptRun, deps: JudgingDeps): void {
  const { runtime } = deps;
  const { spec, task } = run;
  const settings = deps.settings.of(run.attempt.position.queue).record;
  const judged = () => judgedNow(run, deps);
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
      const verdict = timeoutVerdict(judged(), message);
      // A retry must not start beside a program that may yet finish.
      const waitMs = verdict.kind === "retry" && !run.kill && task?.programStop?.stopsWithinMs;
      if (waitMs) run.after(runtime, waitMs, () => run.end(verdict));
      else run.end(verdict);
    });
  }
  if (spec?.deadlineAt !== undefined) armDeadline(run, runtime, judged, spec.deadlineAt);
}

function armDeadline(
  run: AttemptRun,
  runtime: Runtime,
  judged: () => Judged,
  deadlineAt: number,
): void {
  const leftMs = deadlineAt - runtime.clock.now();
  run.after(runtime, Math.min(leftMs, TIMER_MS_MAX), () => {
    if (runtime.clock.now() < deadlineAt) return armDeadline(run, runtime, judged, deadlineAt);
    run.overall = true;
    run.abort("timeout");
    run.end(totalTimeoutVerdict(judged()));
  });
}

/** Whether the total time of the task is over. */
export function isOver({ deadlineAt }: SpecRecord, clock: Clock): boolean {
  return deadlineAt !== undefined && clock.now() >= deadlineAt;
}
