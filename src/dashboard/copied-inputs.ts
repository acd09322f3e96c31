/**
 * etask's own tasks hold the inputs of others: an `onFailed` hook that of the failed task, and a
 * canvas those of its first parts. A `redact` function that looks for a task's name or a field of
 * its input would miss these copies.
 */
import { isDeepStrictEqual } from "node:util";
import { firstCallsIn, runsCanvas } from "../base/values/canvas-names.ts";
import { copyJson } from "../base/values/json.ts";
import type { TaskView } from "../index.ts";
import { taskNameOfHook } from "../task/keys/hook-names.ts";

type Redact = (task: TaskView) => TaskView;

const HIDDEN = "(hidden)";
/** The items of a long list are taken to be alike. */
const CALLS_MAX = 100;

/** Applies `redact` to a hook also as to its failed task, and to a canvas also as to its parts. */
export function coveringCopies(redact: Redact): Redact {
  return (task) => {
    const failedName = taskNameOfHook(task.name);
    if (failedName !== undefined) {
      return redact({ ...redact({ ...task, name: failedName }), name: task.name });
    }
    if (!runsCanvas(task.name) || !hidesInputOfPart(task, redact)) return redact(task);
    return redact({ ...task, input: { ...Object(task.input), input: HIDDEN } });
  };
}

function hidesInputOfPart(canvas: TaskView, redact: Redact): boolean {
  let count = 0;
  for (const { name, input } of firstCallsIn(canvas.input)) {
    if (++count > CALLS_MAX) break;
    const part = { ...canvas, name, input: copyJson(input), result: undefined };
    try {
      if (!isDeepStrictEqual(redact(part).input, input)) return true;
    } catch {
      // `redact` expects a task of another shape, so assume that it would hide something.
      return true;
    }
  }
  return false;
}
