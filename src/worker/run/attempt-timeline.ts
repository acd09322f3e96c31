/**
 * Publishes the start and the end of each attempt to the task's timeline, which `etask worker
 * --watch` prints (`base/events/timeline.ts`). `addToTimeline` adds one entry.
 */
import { addToTimeline, type TimelineEvent } from "../../base/events/timeline.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { countedAttempts, hasSteps } from "../../task/records/current.ts";

/** An outcome as it was stored: a cancel may have replaced the decided one. */
export type RecordedOutcome = Outcome | { readonly kind: "cancelled" };

/** Tells that an attempt begins, or that a workflow with recorded steps resumes. */
export function addStartToTimeline(attempt: Attempt): void {
  const { state } = attempt;
  if (hasSteps(state)) addToTimeline(attempt, { is: "resumed" });
  else addToTimeline(attempt, { is: "started", attempt: countedAttempts(state) });
}

/** Tells how an attempt has ended, unless another entry or event has said so already. */
export function addOutcomeToTimeline(attempt: Attempt, outcome: RecordedOutcome): void {
  const happening = happeningOf(outcome);
  if (happening) addToTimeline(attempt, happening);
}

function happeningOf(outcome: RecordedOutcome): TimelineEvent | undefined {
  switch (outcome.kind) {
    case "failed":
      return { is: "failed", failure: outcome.error };
    case "retry":
      return { is: "retry", delayMs: outcome.delayMs, failure: outcome.error };
    case "snoozed":
      // A workflow that is paused because its code has changed has an event of its own.
      if (outcome.pause === "code") return undefined;
      if (outcome.again) return { is: "again" };
      return { is: "snoozed", delayMs: outcome.delayMs, waitsFor: outcome.waitsFor };
    case "asleep":
      // Tell only a wait for child tasks (`on`). Other waits were told when they began.
      return outcome.on?.length ? { is: "asleep", waitsFor: outcome.waitsFor } : undefined;
    default:
      return { is: outcome.kind };
  }
}
