/**
 * Decides what a dashboard user may see of tasks, before anything is derived from them or sent. Two
 * things apply: the application's optional `redact` function (`custom-redact.ts`), and the right
 * `payloads`, without which a task's data is removed.
 */

import { isDeepStrictEqual } from "node:util";
import { copyJson } from "../base/values/json.ts";
import type { TaskView } from "../index.ts";
import { nextTaskOf, type ScheduleView } from "../schedule/schedule-view.ts";
import { withoutPayloads } from "../task/read/without-payloads.ts";
import type { Visitor } from "./access.ts";
import { coveringCopies } from "./copied-inputs.ts";
import { applyCustomRedact } from "./custom-redact.ts";
import { Forbidden, RedactFailed } from "./refusal.ts";

/**
 * Removes what the user must not see from a task. Every error, including those of earlier attempts
 * and of steps, is passed to it as the `error` of its task, and a late result as its `result`.
 */
export type Redact = (task: TaskView, user: string | undefined) => TaskView;

/** What one user may see. */
export interface Redaction {
  /** Returns a task without what the user must not see. */
  readonly redact: (task: TaskView) => TaskView;
  /** If so, an error that was read from an index must be redacted together with its task. */
  readonly mayHideData: boolean;
  /** Whether the application has a `redact` function. */
  readonly hasCustomRedact: boolean;
  /** Whether that function changes a task's input. Saving an edited copy would lose parts of it. */
  readonly hidesInput: (task: TaskView) => boolean;
}

/** Combines the application's `redact` with the user's rights. */
export function redactionFor({ rights, user }: Visitor, custom: Redact | undefined): Redaction {
  const hasCustomRedact = custom !== undefined;
  const maySeePayloads = rights.has("payloads");
  const applyCustom = (task: TaskView) => {
    if (!custom) return task;
    const redact = coveringCopies((each) => custom(each, user));
    try {
      return applyCustomRedact(task, redact);
    } catch (error) {
      throw new RedactFailed(task, error);
    }
  };
  // The input is copied, because the function may modify it in place.
  const visibleInput = (task: TaskView) =>
    applyCustom({ ...task, input: copyJson(task.input) }).input;
  return {
    redact: maySeePayloads ? applyCustom : (task) => withoutPayloads(applyCustom(task)),
    mayHideData: hasCustomRedact || !maySeePayloads,
    hasCustomRedact,
    hidesInput: (task) => hasCustomRedact && !isDeepStrictEqual(visibleInput(task), task.input),
  };
}

/** Whether the application's `redact` changes the input of a schedule. */
export function hidesScheduleInput({ hidesInput }: Redaction, schedule: ScheduleView): boolean {
  return hidesInput(nextTaskOf(schedule));
}

/**
 * Throws if a task's streams are hidden, and otherwise returns a check for each chunk. A chunk that
 * a child has written must also be visible as an output of that `writer`.
 */
export function chunkCheck(
  redaction: Redaction,
  task: TaskView,
  findTask: (id: string) => Promise<TaskView | undefined>,
): (chunk: unknown, writer: string) => Promise<void> {
  const checkForTask = outputCheck(redaction, task, "its streams");
  const checksForChildren = new Map<string, typeof checkForTask>();
  return async (chunk, writer) => {
    checkForTask(chunk);
    if (writer === task.id || !redaction.hasCustomRedact) return;
    if (!checksForChildren.has(writer)) {
      const child = await findTask(writer);
      if (!child) throw new Forbidden(`Task ${writer} was removed, so its chunks are hidden.`);
      checksForChildren.set(writer, outputCheck(redaction, child, "its streams"));
    }
    checksForChildren.get(writer)?.(chunk);
  };
}

/**
 * Guards a task's `outputs`: its chunks, or the results of its steps. A secret may span several of
 * them, so they are never redacted, but refused with `Forbidden`.
 *
 * This throws if `redact` changes the task's input or result. Otherwise it returns a check for one
 * value, which throws if `redact` would change that value as the task's result.
 */
export function outputCheck(
  { redact, hasCustomRedact, hidesInput }: Redaction,
  task: TaskView,
  outputs: string,
): (value: unknown) => void {
  if (!hasCustomRedact) return () => {};
  const message = `Parts of this task are hidden from you, and so are ${outputs}.`;
  // Copied, because `redact` may modify the result in place.
  const withResult = (value: unknown) => ({ ...task, result: copyJson(value) });
  const check = (value: unknown) => {
    try {
      if (isDeepStrictEqual(redact(withResult(value)).result, value)) return;
    } catch {
      // `redact` expects a result of another shape, so assume that it would hide something.
    }
    throw new Forbidden(message);
  };
  if (task.encrypted || hidesInput(withResult(task.result))) throw new Forbidden(message);
  check(task.result);
  return check;
}
