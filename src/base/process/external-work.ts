/**
 * Counts the commands and isolated handlers that this process has started. Unlike inline handlers,
 * they keep running during its exit hooks, and are killed only afterwards.
 */
import { processWide } from "./process-wide.ts";

const running = processWide("externalWork", () => ({ count: 0 }));

/** Counts one command or isolated handler. Call the result once, when it has certainly ended. */
export function beginExternalWork(): () => void {
  running.count += 1;
  return () => {
    running.count -= 1;
  };
}

/** Whether a command or an isolated handler may be running, even if its attempt has ended. */
export function hasExternalWork(): boolean {
  return running.count > 0;
}
