/** Publishes the start and end of an attempt to followers of tasks (`base/events/story.ts`). */
import { type Happening, tell } from "../../base/events/story.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { countedAttempts, hasSteps } from "../../task/records/current.ts";

/** An outcome as it was stored: a cancel may have replaced the decided one. */
export type RecordedOutcome = Outcome | { readonly kind: "cancelled" };

/** Tells that an attempt begins. */
export function tellStart(attempt: Attempt): void {
  const { state } = attempt;
  if (hasSteps(state)) tell(attempt, { is: "resumed" });
  else tell(attempt, { is: "started", attempt: countedAttempts(state) });
}

/** Tells how an attempt has ended, unless that is known already. */
export function tellOutcome(attempt: Attempt, outcome: RecordedOutcome): void {
  const happening = happeningOf(outcome);
  if (happening) tell(attempt, happening);
}

function happeningOf(outcome: RecordedOutcome): Happening | undefined {
  switch (outcome.kind) {
    case "failed":
      return { is: "failed", failure: outcome.error };
    case "retry":
      return { is: "retry", delayMs: outcome.delayMs, failure: outcome.error };
    case "snoozed":
      // A pause for other code has an event of its own.
      if (outcome.pause === "code") return undefined;
      if (outcome.again) return { is: "again" };
      return { is: "snoozed", delayMs: outcome.delayMs, waitsFor: outcome.waitsFor };
    case "asleep":
      // Sleeps, waits for signals and retries of steps were told when they began.
      return outcome.on?.length ? { is: "asleep", waitsFor: outcome.waitsFor } : undefined;
    default:
      return { is: outcome.kind };
  }
}
