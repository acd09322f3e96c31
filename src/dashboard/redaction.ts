/**
 * Limits what leaves the server to what the user may see. Everything that a view shows of a task,
 * including explanations, is based on the result.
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
   * Whether something may be removed. Then errors from an index must be redacted with their tasks.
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
  const cut = redact
    ? (task: TaskView) => applyRedact(redact, task, user)
    : (task: TaskView) => task;
  const altersInput =
    redact &&
    ((task: TaskView) =>
      !isDeepStrictEqual(cut({ ...task, input: copyJson(task.input) }).input, task.input));
  if (rights.has("payloads")) return { redact: cut, redacts: redact !== undefined, altersInput };
  return { redact: (task) => withoutPayloads(cut(task)), redacts: true, altersInput };
}

/**
 * {@link requireUnredacted} for a task and the children that it shows. What is hidden in a child's
 * own stream is also hidden in its parent's.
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
 * Returns a check for a task's chunks. A secret may span several chunks, so a stream cannot be
 * redacted piece by piece: it is hidden if `redact` changes the task's input or result, or a chunk
 * in the place of the result.
 *
 * @throws Forbidden if it is hidden; so does the check.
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
  const cut = redactWith(task.error);
  if (typeof cut?.id !== "string" || !Array.isArray(cut.attempts)) {
    throw new TypeError(
      `redact must return the task without the removed parts; got ${shown(cut)}.`,
    );
  }
  const hides = (node: string | undefined) =>
    node !== undefined && redact({ ...task, agent: node }, user).agent !== node;
  const shownOf = (whole: TaskFailure | undefined, part: TaskFailure | undefined) => {
    const left = withoutLeaks(whole && withoutFields(whole), part);
    return left && hides(left.node) ? withoutNode(left) : left;
  };
  const error = shownOf(task.error, cut.error);
  const attempts = cut.attempts.map((attempt) =>
    attempt.error
      ? { ...attempt, error: shownOf(attempt.error, redactWith(attempt.error).error) }
      : attempt,
  );
  const late = cut.lateResult && {
    lateResult: {
      ...cut.lateResult,
      result: redact({ ...task, result: cut.lateResult.result }, user).result,
    },
  };
  // A `redact` that hides the agent of a task, or what it waits for, also hides that node.
  const hidesNode =
    (task.waitsForNode !== undefined && cut.waitsFor !== task.waitsFor) ||
    hides(cut.node ?? awaitedNodeText(cut));
  const hidden = hidesNode && { node: undefined, waitsForNode: undefined };
  return { ...cut, error, attempts, ...late, ...hidden };
}

function withoutNode({ node: _hidden, cause, errors, ...error }: TaskFailure): TaskFailure {
  return {
    ...error,
    ...(cause && { cause: withoutNode(cause) }),
    ...(errors && { errors: errors.map(withoutNode) }),
  };
}

/** A `redact` that cleans messages would miss a secret in the fields of an error. */
function withoutFields({ fields: _hidden, cause, ...error }: TaskFailure): TaskFailure {
  return { ...error, ...(cause && { cause: withoutFields(cause) }) };
}

/**
 * A stack starts with the message, and a cause often repeats it. So if the message was changed,
 * stack and causes are dropped unless they were changed, too.
 */
function withoutLeaks(
  whole: TaskFailure | undefined,
  cut: TaskFailure | undefined,
): TaskFailure | undefined {
  if (!whole || !cut || cut.message === whole.message) return cut;
  const { stack, cause, errors, ...rest } = cut;
  return {
    ...rest,
    ...(stack !== undefined && stack !== whole.stack && { stack }),
    ...(cause !== undefined && !isDeepStrictEqual(cause, whole.cause) && { cause }),
    ...(errors !== undefined && !isDeepStrictEqual(errors, whole.errors) && { errors }),
  };
}
