/** A manual retry of a paused workflow (rule 13): the same generation is replayed at once. */
import { InvalidOptionsError } from "../../base/errors.ts";
import type { Part } from "../../store/part.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { type Edit, editPart } from "../moves/edit.ts";

/**
 * Builds the part that ends the backoff of a paused workflow.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if the retry would run steps again.
 */
export function replayPausedPart(task: StoredTask, edit: Edit, now: number): Part {
  const option = ["from", "input", "rerun"].find((name) => name in edit);
  if (option === undefined) return editPart(task, { dueAt: now, ...edit }, now);
  throw new InvalidOptionsError(
    `Task ${task.id} is paused and has not ended, so a retry only replays it. Retry it without ` +
      `${option}, or cancel it first; nothing was changed.`,
  );
}
