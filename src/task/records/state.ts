/** The state of a task. In the last four it has ended. */
export type TaskState =
  "scheduled" | "pending" | "running" | "succeeded" | "failed" | "cancelled" | "expired";

/** All states, in the order of a task's life. */
export const TASK_STATES: readonly TaskState[] = [
  "scheduled",
  "pending",
  "running",
  "succeeded",
  "failed",
  "cancelled",
  "expired",
];

/** The states in which a task has ended. */
export type FinalState = "succeeded" | "failed" | "cancelled" | "expired";

/** What a task does or waits for, as its owner would put it. See docs/guides/task-feed.md. */
export type TaskStatus =
  | "planned"
  | "queued"
  | "over-budget"
  | "working"
  | "waiting"
  | "sleeping"
  | "retrying"
  | "cancelling"
  | "undoing"
  | FinalState;

/** All states in which a task has ended. */
export const FINAL_STATES: readonly FinalState[] = ["succeeded", "failed", "cancelled", "expired"];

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

/** Whether a task in this state has ended. */
export function isFinal(state: TaskState): state is FinalState {
  return FINAL.has(state);
}

const FINAL: ReadonlySet<TaskState> = new Set(FINAL_STATES);

/** Whether a task may go from one state to the other. */
export function mayFollow(from: TaskState, to: TaskState): boolean {
  return TRANSITIONS[from].includes(to);
}
