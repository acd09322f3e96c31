/**
 * Works out what the chat transport must send to the server when the AI SDK's `useChat` submits
 * something other than a new message.
 *
 * `rewriteOf` handles an edited or regenerated message. `answersIn` handles an assistant's message
 * to which the browser has added *answers*: approvals of tool calls, and outputs of browser tools.
 * The *turn*, the task that generates the assistant's message, waits for these answers.
 */

import type { OpenCalls } from "./chat-calls.ts";
import type { OpenedChat } from "./chat-requests.ts";
import { type ChatChunk, outputChunk, subjectOf } from "./chat-stream.ts";

/** An approval or a tool output that the browser has given. */
export interface PageAnswer {
  /** The chunk that will represent this answer in the turn's stream. */
  readonly chunk: ChatChunk;
  /** The request body that sends the answer. Absent if the server already has the answer. */
  readonly fields?: { readonly approval: object } | { readonly result: object } | undefined;
}

/** Why an edit of a history that is outdated is refused. */
export const CHAT_CHANGED = "The chat has changed meanwhile. Try again.";

const NOT_ASKED = "The assistant does not wait for this tool's output. Define it with browserTool.";
const NO_ANSWER = "There is nothing to answer; send a user's message.";

/**
 * Builds the request for an edited message, or for one whose answer is regenerated. The action is
 * `edit` if the server has the message and it is either changed or followed by later user messages.
 * Regenerating the last answer, or sending a message that the server lacks, is a `send`.
 */
export function rewriteOf(
  opened: OpenedChat,
  messageId: string | undefined,
  regenerates: boolean,
): { action: "edit" | "send"; regeneration: string; isEdited: boolean } {
  const { messages, version } = opened;
  const at = messages.findIndex(({ id }) => id === messageId);
  const isEarlier = messages.slice(at + 1).some(({ role }) => role === "user");
  const isEdit = at >= 0 && (isEarlier || !regenerates);
  return { action: isEdit ? "edit" : "send", regeneration: version, isEdited: !regenerates };
}

/**
 * Extracts the browser's answers from an assistant's message. `calls` are the turn's tool calls
 * without a result, and `answered` are the answers that the server already has.
 *
 * @throws an `AbortError` if the server has all answers. If the request ended in any other way, the
 * SDK would either send it again or never send again. Throws a plain error if the message has no
 * tool calls, or only has outputs that the turn did not request.
 */
export function answersIn(
  { parts }: { readonly parts: readonly object[] },
  calls: OpenCalls | undefined,
  answered: readonly ChatChunk[] = [],
): PageAnswer[] {
  const approvals = parts.map(Object).flatMap(({ state, approval }) => {
    if (state !== "approval-responded" || !approval || approval.isAutomatic) return [];
    const { id, approved, reason } = approval;
    const chunk = { type: "tool-approval-response", approvalId: id, approved, reason };
    return { chunk, fields: { approval: { id, approved, reason } } };
  });
  const added = calls?.addedIn(parts) ?? [];
  const outputs = added.flatMap(({ id, toolCallId, answer }) => {
    if (id === undefined) return [];
    return { chunk: outputChunk(toolCallId, answer), fields: { result: { id, ...answer } } };
  });
  const known = new Set(answered.map(subjectOf));
  const answers = [...approvals, ...outputs].map(({ chunk, fields }) => {
    return { chunk, fields: known.has(subjectOf(chunk)) ? undefined : fields };
  });
  if (answers.some(({ fields }) => fields)) return answers;
  if (added.length > outputs.length) throw new Error(NOT_ASKED);
  if (!parts.some((part) => "toolCallId" in part)) throw new Error(NO_ANSWER);
  throw new DOMException("There is nothing new to send.", "AbortError");
}

/** Whether a browser tool's output is among the answers that the server does not have yet. */
export function hasOutput(answers: readonly PageAnswer[]): boolean {
  return answers.some(({ fields }) => fields && "result" in fields);
}
