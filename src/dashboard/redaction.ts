/**
 * Removes what a dashboard user must not see from tasks, before anything is derived from them or
 * sent. Two things apply: the application's optional `redact` function, and the right `payloads`,
 * without which a task's data is removed.
 *
 * A `redact` function usually handles only a task's input, result and error. To cover earlier
 * errors, late results, nodes and stream chunks too, this file calls it again on copies of the task
 * with such a value substituted, and looks at what it changes.
 */

import { isDeepStrictEqual } from "node:util";
import { copyJson } from "../base/values/json.ts";
import { shown } from "../base/values/options.ts";
import type { TaskFailure, TaskView } from "../index.ts";
import { awaitedNodeText } from "../task/nodes/node-names.ts";
import { withoutPayloads } from "../task/read/without-payloads.ts";
import type { Visitor } from "./access.ts";
import { Forbidden } from "./refusal.ts";

/**
 * Removes what the user must not see from a task. Every error, including those of earlier attempts
 * and of steps, is passed to it as the `error` of its task, and a late result as its `result`.
 */
export type Redact = (task: TaskView, user: string | undefined) => TaskView;

/** What one user may see. */
export interface Redaction {
  readonly redact: (task: TaskView) => TaskView;
  /**
   * Whether `redact` may remove anything. If so, an error read from an index must be redacted
   * together with its task before it is shown.
   */
  readonly redacts: boolean;
  /**
   * Whether the server's `redact` changes the input of a task; absent if there is no `redact`.
   * Saving an edited copy of such an input would destroy the hidden parts.
   */
  readonly altersInput: ((task: TaskView) => boolean) | undefined;
}

/** Combines the server's `redact` with the user's rights. */
export function redactionFor({ rights, user }: Visitor, redact: Redact | undefined): Redaction {
  const redacted = redact
    ? (task: TaskView) => applyRedact(redact, task, user)
    : (task: TaskView) => task;
  const altersInput =
    redact &&
    ((task: TaskView) =>
      !isDeepStrictEqual(redacted({ ...task, input: copyJson(task.input) }).input, task.input));
  if (rights.has("payloads"))
    return { redact: redacted, redacts: redact !== undefined, altersInput };
  return { redact: (task) => withoutPayloads(redacted(task)), redacts: true, altersInput };
}

/**
 * Returns a check for each chunk of a task's stream; see {@link requireUnredacted}. A parent's
 * stream can include chunks written by its children. Such a chunk must pass the check of its
 * `writer` too.
 */
export function chunkCheck(
  redaction: Redaction,
  task: TaskView,
  find: (id: string) => Promise<TaskView | undefined>,
): (chunk: unknown, writer: string) => Promise<void> {
  const own = requireUnredacted(redaction, task);
  const ofChildren = new Map<string, typeof own>();
  return async (chunk, writer) => {
    own(chunk);
    if (writer === task.id || !redaction.altersInput) return;
    if (!ofChildren.has(writer)) {
      const child = await find(writer);
      if (!child) throw new Forbidden(`Task ${writer} was removed, so its chunks are hidden.`);
      ofChildren.set(writer, requireUnredacted(redaction, child));
    }
    ofChildren.get(writer)?.(chunk);
  };
}

/**
 * Throws if a task's streams must be hidden, and otherwise returns a check to call for each chunk.
 *
 * A secret may span several chunks, so a stream cannot be redacted piece by piece. It is hidden
 * entirely if `redact` changes the task's input or result, or changes a chunk that is passed to it
 * as if it were the result.
 *
 * @throws Forbidden if the stream is hidden; so does the check.
 */
export function requireUnredacted(
  { redact, altersInput }: Redaction,
  task: TaskView,
  what = "its streams",
): (chunk: unknown) => void {
  if (!altersInput) return () => {};
  const hidden = () => new Forbidden(`Parts of this task are hidden from you, and so are ${what}.`);
  const check = (value: unknown) => {
    try {
      if (isDeepStrictEqual(redact({ ...task, result: copyJson(value) }).result, value)) return;
    } catch {
      // `redact` expects a result of another shape, so assume that it would hide something.
    }
    throw hidden();
  };
  // With a copy, because `redact` may modify the result in place.
  if (task.encrypted || altersInput({ ...task, result: copyJson(task.result) })) throw hidden();
  check(task.result);
  return check;
}

function applyRedact(redact: Redact, task: TaskView, user: string | undefined): TaskView {
  // Works on a copy, because some functions modify their argument.
  const redactWith = (error: TaskFailure | undefined) =>
    redact({ ...task, error: error && withoutFields(error) }, user);
  const redacted = redactWith(task.error);
  if (typeof redacted?.id !== "string" || !Array.isArray(redacted.attempts)) {
    throw new TypeError(
      `redact must return the task without the removed parts; got ${shown(redacted)}.`,
    );
  }
  const hidesNodeName = (node: string | undefined) =>
    node !== undefined && redact({ ...task, agent: node }, user).agent !== node;
  const visibleError = (original: TaskFailure | undefined, part: TaskFailure | undefined) => {
    const left = withoutLeaks(original && withoutFields(original), part);
    return left && hidesNodeName(left.node) ? withoutNode(left) : left;
  };
  const error = visibleError(task.error, redacted.error);
  const attempts = redacted.attempts.map((attempt) =>
    attempt.error
      ? { ...attempt, error: visibleError(attempt.error, redactWith(attempt.error).error) }
      : attempt,
  );
  const late = redacted.lateResult && {
    lateResult: {
      ...redacted.lateResult,
      result: redact({ ...task, result: redacted.lateResult.result }, user).result,
    },
  };
  // A `redact` that hides the agent of a task, or what it waits for, also hides that node.
  const hidesNode =
    (task.waitsForNode !== undefined && redacted.waitsFor !== task.waitsFor) ||
    hidesNodeName(redacted.node ?? awaitedNodeText(redacted));
  const hidden = hidesNode && { node: undefined, waitsForNode: undefined };
  return { ...redacted, error, attempts, ...late, ...hidden };
}

function withoutNode({ node: _hidden, cause, errors, ...error }: TaskFailure): TaskFailure {
  return {
    ...error,
    ...(cause && { cause: withoutNode(cause) }),
    ...(errors && { errors: errors.map(withoutNode) }),
  };
}

/**
 * Drops an error's extra `fields`: a `redact` that cleans only messages would miss secrets there.
 */
function withoutFields({ fields: _hidden, cause, ...error }: TaskFailure): TaskFailure {
  return { ...error, ...(cause && { cause: withoutFields(cause) }) };
}

/**
 * A stack starts with the message, and a cause often repeats it. So if the message was changed,
 * stack and causes are dropped unless they were changed, too.
 */
function withoutLeaks(
  original: TaskFailure | undefined,
  redacted: TaskFailure | undefined,
): TaskFailure | undefined {
  if (!original || !redacted || redacted.message === original.message) return redacted;
  const { stack, cause, errors, ...rest } = redacted;
  return {
    ...rest,
    ...(stack !== undefined && stack !== original.stack && { stack }),
    ...(cause !== undefined && !isDeepStrictEqual(cause, original.cause) && { cause }),
    ...(errors !== undefined && !isDeepStrictEqual(errors, original.errors) && { errors }),
  };
}
