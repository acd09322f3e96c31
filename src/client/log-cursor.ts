/** Lets a client of the dashboard request only the lines of a task's log that it does not have. */
import type { LogAnswer } from "./contract.ts";

type LogCursor = { readonly after: number; readonly afterAt: string };

/**
 * The cursor for the next request: the number and time of the answer's last line, or the log's
 * start if the log was reset and is empty. The time reveals a reused number. `undefined` if the
 * previous cursor still applies.
 */
export function logCursorOf({ lines, reset }: LogAnswer): LogCursor | undefined {
  const last = lines.at(-1);
  if (last) return { after: last.line, afterAt: new Date(last.at).toISOString() };
  return reset && { after: -1, afterAt: "" };
}
