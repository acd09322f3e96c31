/**
 * Keeps a stop signal such as SIGTERM from failing a task for good. The signal may itself make a
 * handler throw, for example by ending a child program. In the task's last allowed attempt, the
 * task is then requeued instead of failed. A crash would not have used up the attempt either.
 */

import type { Interruption } from "../../base/process/interruption.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";

/** Whether an outcome is a failure only because no attempt is left. */
export function isExhausted(outcome: Outcome): boolean {
  return outcome.kind === "failed" && outcome.exhausted !== undefined;
}

/**
 * Turns a failure for lack of attempts into `released`, which requeues the task, if the worker is
 * stopping for a signal. Otherwise the outcome stands, without its temporary field `exhausted`.
 */
export async function unlessInterrupted(
  interruption: Pick<Interruption, "covers">,
  outcome: Outcome,
): Promise<Outcome> {
  if (outcome.kind !== "failed" || !outcome.exhausted) return outcome;
  const { exhausted, ...failure } = outcome;
  return (await interruption.covers(exhausted.thrown)) ? { kind: "released" } : failure;
}
