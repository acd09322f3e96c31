/**
 * Warns of a `snooze()`, `retryAt()` or `again()` that has no effect, because the user's source
 * drops its value. The warning names a line, never a task, and is left out in case of doubt.
 */
import { hasListeners } from "../../base/events/events.ts";
import { userLineIn, warnOfMistake } from "../../base/events/mistakes.ts";
import { isDroppedInSource } from "./dropped-value.ts";

const FRAMES_MAX = 10;

/** Checks the call of `maker`, which is about to give user code a directive. */
export function warnIfDropped(name: string, maker: (...args: never[]) => unknown): void {
  if (!hasListeners("etask:code:mistake")) return;
  const trace: { stack?: string } = {};
  const { stackTraceLimit } = Error;
  // Unlike an assignment, this does not throw if `Error` is frozen.
  Reflect.set(Error, "stackTraceLimit", FRAMES_MAX);
  Error.captureStackTrace(trace, maker);
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  const stack = String(trace.stack);
  const at = isDroppedInSource(name, stack) ? userLineIn(stack) : undefined;
  if (at === undefined) return;
  const warning =
    `${name}() had no effect, because its value was dropped. Write return ${name}(…), and pass ` +
    "that value on through every helper and wrapper. In an agent's method, throw an error with " +
    "retryAfterMs instead.";
  warnOfMistake({ kind: "directive-lost", warning, at });
}
