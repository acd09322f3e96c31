/** What has happened to a step after it ran: its workflow is paused there, or it was undone. */
import type { TreeStep } from "../src/client/index.ts";

/** It is shown in place of the step's state. */
export interface Mark {
  readonly word: string;
  /** The classes for its shape and colour. */
  readonly look: string;
  readonly note?: string | undefined;
}

/** The words for an undo that has not succeeded, by the name of its error; see `undo-steps.ts`. */
const NOT_UNDONE: Readonly<Record<string, string>> = {
  NotUndone: "not undone",
  UndoSkipped: "not undone",
  UndoInDoubt: "undo in doubt",
};

/** The mark of a step, given its `undo` if that has run or is due. */
export function markOf(step: TreeStep, undo: TreeStep | undefined): Mark | undefined {
  if (step.diverged) {
    const { requested } = step.diverged;
    const note = requested
      ? `The code requests "${requested}" where the history has this step.`
      : "The code does not fit the history at this step.";
    return { word: "paused", look: "scheduled paused", note };
  }
  if (undo?.state === "failed") {
    const [errorName = ""] = undo.error?.split(":") ?? [];
    return { word: NOT_UNDONE[errorName] ?? "undo failed", look: "failed" };
  }
  // An undo that has given up on saving a partial answer is done, but has an error.
  if (undo?.state !== "done" || (undo.error && !undo.resolved)) return undefined;
  return step.state === "failed"
    ? { word: "failed, undone", look: "failed" }
    : { word: "undone", look: "cancelled undone" };
}
