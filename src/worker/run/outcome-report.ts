/** Reports a stored outcome to the statistics, the middleware and the listeners of events. */

import { hasListeners, publish } from "../../base/events/events.ts";
import { isTimelineFollowed } from "../../base/events/timeline.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import type { Retention } from "../../broker/moves/retention.ts";
import { hasSnoozedOrSlept, hasSteps } from "../../task/records/current.ts";
import type { AttemptEnding } from "../../task/records/statistics.ts";
import { isRoutinePause } from "../../task/steps/paused.ts";
import type { RecentOutcomes } from "../peers/recent-outcomes.ts";
import type { AttemptRun } from "./attempt-run.ts";
import { addOutcomeToTimeline, type RecordedOutcome } from "./attempt-timeline.ts";
import type { MinuteStatistics } from "./minute-statistics.ts";
import { reportedError } from "./reported-error.ts";

/** `statistics` and `recent` are `undefined` if the worker keeps no statistics. */
export interface ReportDeps {
  readonly worker: string;
  readonly statistics: MinuteStatistics | undefined;
  readonly recent: RecentOutcomes | undefined;
}

/** Reports an outcome. Call it once, after the commit has applied. */
export function reportOutcome(
  run: AttemptRun,
  outcome: RecordedOutcome,
  endedAt: number,
  retention: Retention,
  { worker, statistics, recent }: ReportDeps,
): void {
  const { attempt, spec, reportToMiddleware: report } = run;
  const { id, ready, state, position } = attempt;
  const { takenAt = 0 } = state;
  const ranMs = Math.max(0, endedAt - takenAt);
  // The waiting time is unknown for a task that was tried, moved or edited before.
  const isFirst = ready.attempt === undefined && spec !== undefined;
  const readyAt = spec?.dueAt ?? spec?.createdAt ?? 0;
  const waited = isFirst ? { waitedMs: Math.max(0, takenAt - readyAt) } : undefined;
  const ending = endingForStatistics(outcome);
  const [{ name }, { queue }] = [ready, position];
  const failure = "error" in outcome ? outcome.error : undefined;
  const times = { ranMs, lastedMs: lastedMs(run, ending, endedAt), ...waited };
  // A step's failure is its parent's to handle, and that of a hook is a lasting finding.
  const dropsFailure = retention.failedMs === 0 && !ready.parent && !spec?.hookOf;
  statistics?.note({ name, queue, failure, dropsFailure, ...times }, ending);
  const routine = isDeployPause(outcome, endedAt - (state.pausedAt ?? endedAt));
  const countsAs = routine ? undefined : successOrFailure(outcome);
  if (countsAs) recent?.note(spec ?? ready, run.acceptingAgent, countsAs, endedAt);
  report?.({ outcome: ending, ...waited, ...(failure && { error: reportedError(run, failure) }) });
  if (outcome.kind === "snoozed" && outcome.pausedBy && outcome.pause === "code") {
    const { delayMs, pausedBy } = outcome;
    const paused = { id, name, delayMs, failure: pausedBy };
    publish("etask:task:paused", routine ? { ...paused, routine } : paused);
  }
  if (isTimelineFollowed()) addOutcomeToTimeline(attempt, outcome);
  if (!hasListeners("etask:task:finished")) return;
  const timeout = ending === "timeout" ? { timedOut: true as const } : undefined;
  const event = { id, name, queue, ranMs, attempt: state.attempt, state: outcome.kind, worker };
  publish("etask:task:finished", Object.assign(event, waited, timeout, failure && { failure }));
}

/** The outcome as it was recorded; a cancel may have replaced the decided one. */
export function asRecorded(outcome: Outcome, kind: Outcome["kind"]): RecordedOutcome {
  if (kind === outcome.kind) return outcome;
  // The run has succeeded, and the task starts again for a signal.
  if (kind === "snoozed") return { kind, delayMs: 0 };
  return kind === "released" ? { kind } : { kind: "cancelled" };
}

/** Whether a rolling deploy explains the outcome, so that it does not count against a release. */
function isDeployPause(outcome: RecordedOutcome, pausedMs: number): boolean {
  if (outcome.kind !== "snoozed") return false;
  return outcome.pause === "release" || isRoutinePause(outcome.pausedBy, pausedMs);
}

/**
 * How an outcome counts among the worker's recent successes and failures; `undefined` if not at
 * all. A failed try of a step and a paused task count as failures, although they use no attempt. An
 * error with `noAlert` does not count. Nor does a diverged replay: the history is another
 * release's, and a rollback would pause this one's workflows in turn.
 */
function successOrFailure(outcome: RecordedOutcome) {
  if (outcome.kind === "succeeded") return "succeeded";
  if (outcome.kind === "snoozed")
    return outcome.pausedBy && outcome.pausedBy.code !== "REPLAY_DIVERGED" ? "failed" : undefined;
  const failing = outcome.kind === "asleep" ? outcome.failing : outcome;
  return failing && "error" in failing && !failing.error?.noAlert ? "failed" : undefined;
}

function endingForStatistics(outcome: RecordedOutcome): AttemptEnding {
  if (outcome.kind === "asleep") return "snoozed";
  return outcome.kind === "retry" && outcome.outcome === "timeout" ? "timeout" : outcome.kind;
}

/** How long a task with steps or snoozes took in all, if this was its end. */
function lastedMs({ attempt, spec, workflow }: AttemptRun, ending: AttemptEnding, endedAt: number) {
  const isWorkflow = workflow !== undefined || spec?.chunk || hasSteps(attempt.state);
  const isOver = ending === "succeeded" || ending === "failed" || ending === "cancelled";
  if (!isOver || !spec) return undefined;
  const hasWaited = isWorkflow || hasSnoozedOrSlept(attempt.state);
  return hasWaited ? Math.max(0, endedAt - spec.createdAt) : undefined;
}
