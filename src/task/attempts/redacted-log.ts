/** Applies a reader's `redact` function to the log of a task, whose lines may repeat any secret. */
import { isDeepStrictEqual } from "node:util";
import { Breather } from "../../base/async/breather.ts";
import type { Clock } from "../../base/time/clock.ts";
import { copyJson } from "../../base/values/json.ts";
import type { TaskView } from "../read/view.ts";
import type { LogLine } from "./log.ts";

const HIDDEN = "(hidden)";

type Redact = (task: TaskView) => TaskView;

/**
 * Passes each line through `redact` as the message of the task's error. If `redact` changes the
 * input or the result, every line is hidden, because any may repeat them. Numbers and times stay,
 * so a reader can continue after the last line.
 */
export async function redactedLines(
  lines: readonly LogLine[],
  task: TaskView,
  { redact, clock }: { readonly redact: Redact; readonly clock: Clock },
): Promise<LogLine[]> {
  if (hidesPayload(task, redact)) return lines.map((line) => ({ ...line, text: HIDDEN }));
  // `redact` may copy a large input for each of thousands of lines.
  const breather = new Breather(clock);
  const redacted: LogLine[] = [];
  for (const line of lines) {
    const error = { name: "Error", message: line.text };
    const text = redact({ ...task, error, attempts: [] }).error?.message ?? HIDDEN;
    redacted.push({ ...line, text });
    if (breather.isDue) await breather.breathe();
  }
  return redacted;
}

function hidesPayload(task: TaskView, redact: Redact): boolean {
  // A command logs its output before that becomes its result, and also if it then fails. So an
  // empty object stands in for the result that is still to come.
  const { input, result } = task.state === "succeeded" ? task : { ...task, result: {} };
  try {
    // Copied, because `redact` may modify them in place.
    const seen = redact({ ...task, input: copyJson(input), result: copyJson(result) });
    return !isDeepStrictEqual([seen.input, seen.result], [input, result]);
  } catch {
    // `redact` expects a result of another shape, so assume that it would hide something.
    return true;
  }
}
