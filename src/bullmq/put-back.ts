import { type Duration, type Snooze, snooze } from "../index.ts";

/** Postpones a job that its processor has not moved, so it keeps its place in the queue. */
export function putBack(pause: Duration, reason?: string): Snooze {
  return { ...snooze(pause, reason), keepsPlace: true };
}
