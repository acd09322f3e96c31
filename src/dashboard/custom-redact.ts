/**
 * Applies the application's `redact` function to a task, for `redaction.ts`.
 *
 * Such a function usually handles only a task's `input`, `result`, `error` and `agent`. But the
 * same secrets may be in the errors of earlier attempts, in a late result, or in the name of a
 * node. So the function is called again on copies of the task, with each of those values in the
 * place of `error`, `result` or `agent`.
 */
import { isDeepStrictEqual } from "node:util";
import { shown } from "../base/values/options.ts";
import type { TaskFailure, TaskView } from "../index.ts";
import { awaitedNodeText } from "../task/nodes/node-names.ts";

/** `redact` is the application's function for one user. It gets copies, which it may modify. */
export function applyCustomRedact(task: TaskView, redact: (task: TaskView) => TaskView): TaskView {
  const redactWithError = (error: TaskFailure | undefined) =>
    redact({ ...task, error: error && withoutFields(error) });
  const hidesNodeName = (node: string | undefined) =>
    node !== undefined && redact({ ...task, agent: node }).agent !== node;
  const finishError = (original: TaskFailure | undefined, redacted: TaskFailure | undefined) => {
    const error = withoutLeaks(original && withoutFields(original), redacted);
    return error && hidesNodeName(error.node) ? withoutNode(error) : error;
  };

  const visible = redactWithError(task.error);
  if (typeof visible?.id !== "string" || !Array.isArray(visible.attempts)) {
    throw new TypeError(
      `redact must return the task without the removed parts; got ${shown(visible)}.`,
    );
  }
  const error = finishError(task.error, visible.error);
  const attempts = visible.attempts.map((attempt) => {
    if (!attempt.error) return attempt;
    return { ...attempt, error: finishError(attempt.error, redactWithError(attempt.error).error) };
  });
  const late = visible.lateResult;
  const lateResult = late && { ...late, result: redact({ ...task, result: late.result }).result };
  // A function that hides the agent of a task, or what it waits for, also hides that node.
  const hidesWait = task.waitsForNode !== undefined && visible.waitsFor !== task.waitsFor;
  const hidesNode = hidesWait || hidesNodeName(visible.node ?? awaitedNodeText(visible));
  const result = { ...visible, error, attempts, ...(lateResult && { lateResult }) };
  return hidesNode ? { ...result, node: undefined, waitsForNode: undefined } : result;
}

function withoutNode({ node: _hidden, cause, errors, ...error }: TaskFailure): TaskFailure {
  return {
    ...error,
    ...(cause && { cause: withoutNode(cause) }),
    ...(errors && { errors: errors.map(withoutNode) }),
  };
}

/** Drops an error's extra `fields`, whose secrets a `redact` that cleans messages would miss. */
function withoutFields({ fields: _hidden, cause, errors, ...error }: TaskFailure): TaskFailure {
  return {
    ...error,
    ...(cause && { cause: withoutFields(cause) }),
    ...(errors && { errors: errors.map(withoutFields) }),
  };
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
