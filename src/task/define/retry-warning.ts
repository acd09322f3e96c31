/**
 * Warns of a retry policy without `attempts`. A policy replaces that of the definition or the queue
 * as a whole, so such a policy always means one attempt.
 */
import { userLineIn, warnOfMistake } from "../../base/events/mistakes.ts";

/** Enough frames to get from a step or a schedule back to the user's call. */
const FRAMES = 30;

/** `subject` names the policy, as in "retry of the step charge". Only a warning calls it. */
export function warnOfNoAttempts(retry: unknown, subject: () => string): void {
  if (typeof retry !== "object" || retry === null || Object(retry).attempts !== undefined) return;
  const warning =
    `${subject()} has no attempts, so nothing is retried: a policy replaces that of the ` +
    "definition or queue as a whole. Add attempts, as in { attempts: 5 }, or 1 for no retry.";
  const { stackTraceLimit } = Error;
  // `Reflect.set` does not throw if Node runs with frozen intrinsics.
  Reflect.set(Error, "stackTraceLimit", FRAMES);
  const { stack } = new Error("Called");
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  const at = userLineIn(stack);
  warnOfMistake({ kind: "no-attempts", warning, ...(at && { at }) });
}
