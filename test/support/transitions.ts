/** The state machine of a task, against which tests and the simulation check what is written. */
import type { TaskState } from "../../src/task/records/state.ts";

/**
 * The states that may follow each state. The code makes no other transitions. A task that has ended
 * runs again only if it is retried by hand, as a new generation. The one exception is a person's
 * `resolve`, which replaces an end, or a wait in a paused queue, with a success.
 */
export const TRANSITIONS: Readonly<Record<TaskState, readonly TaskState[]>> = {
  scheduled: ["scheduled", "pending", "running", "cancelled", "expired", "failed"],
  pending: ["running", "pending", "scheduled", "cancelled", "expired", "failed"],
  running: ["succeeded", "failed", "cancelled", "pending", "scheduled"],
  succeeded: ["pending", "scheduled"],
  failed: ["pending", "scheduled"],
  cancelled: ["pending", "scheduled"],
  expired: ["pending", "scheduled"],
};

/** Whether a task may go from one state to the other. */
export function mayFollow(from: TaskState, to: TaskState): boolean {
  return TRANSITIONS[from].includes(to);
}
