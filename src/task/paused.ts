/**
 * A workflow that waits for a fix of its code (rule 13). It is stored like a snooze with an error,
 * so every version can replay, cancel and time it out.
 */
import type { StateRecord } from "./records/records.ts";

/** The `waitsFor` of a paused workflow. */
export const CODE_FIX = "a fix of its code";

/** Whether a workflow is paused and waits for its next replay. */
export function isPaused(state: StateRecord | undefined): boolean {
  if (state?.pausedAt === undefined || state.waitsFor !== CODE_FIX) return false;
  return state.state === "scheduled" || state.state === "pending";
}
