import type { LogAnswer } from "./contract.ts";

/** The last line that a reader has. Its time shows whether the log still has the same line. */
export interface LogCursor {
  readonly after: number;
  readonly afterAt: string;
}

/** The query that returns only what is new since this answer; `undefined` if it stays the same. */
export function logCursorOf({ lines, reset }: LogAnswer): LogCursor | undefined {
  const last = lines.at(-1);
  if (last) return { after: last.line, afterAt: new Date(last.at).toISOString() };
  return reset && { after: -1, afterAt: "" };
}
