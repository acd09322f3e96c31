/** The one word and look that a task's state has in lists, counts, graphs and on its page. */
import type { TaskRow, TaskState } from "../src/client/index.ts";
import type { ShownState } from "../src/task/read/summary.ts";

/** A state as the page names it. */
export type NamedState = ShownState | "paused";

/** The same as the server counts in `shownCounts`, where a paused workflow is `scheduled`. */
export function shownStateOf({
  state,
  asleep,
  awake,
  stopping,
  paused,
}: Pick<TaskRow, "state" | "asleep" | "awake" | "stopping" | "paused">): NamedState {
  if (paused) return "paused";
  if (stopping) return "stopping";
  return asleep || awake ? "in progress" : state;
}

/** The word for a state, and the state whose shape and colour it has. */
export function lookOf(shown: NamedState): { readonly state: TaskState; readonly word: string } {
  if (shown === "paused") return { state: "scheduled", word: shown };
  if (shown === "stopping") return { state: "failed", word: shown };
  if (shown === "in progress") return { state: "running", word: shown };
  return { state: shown, word: shown === "pending" ? "waiting" : shown };
}
