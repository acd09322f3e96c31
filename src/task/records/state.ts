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

/** Whether a task in this state has ended. */
export function isFinal(state: TaskState): state is FinalState {
  return FINAL.has(state);
}

const FINAL: ReadonlySet<TaskState> = new Set(FINAL_STATES);
