/** Lets a client of the dashboard request only the lines of a task's log that it does not have. */
import type { LogAnswer } from "./contract.ts";

/**
 * The number and time of the last line that a reader has. The server compares the time to detect
 * that the log now has a different line with that number.
 */
export interface LogCursor {
  readonly after: number;
  readonly afterAt: string;
}

/**
 * The cursor for the next request: after the answer's last line, or the log's start if the log was
 * reset and is empty. `undefined` if the previous cursor still applies.
 */
export function logCursorOf({ lines, reset }: LogAnswer): LogCursor | undefined {
  const last = lines.at(-1);
  if (last) return { after: last.line, afterAt: new Date(last.at).toISOString() };
  return reset && { after: -1, afterAt: "" };
}
