/** Decides what a page has to tell the server when `useChat` sends. */

import type { OpenCalls } from "./chat-calls.ts";
import type { OpenedChat } from "./chat-requests.ts";
import { type ChatChunk, outputChunk, subjectOf } from "./chat-stream.ts";

/** What a page has answered to a turn. */
export interface PageAnswer {
  /** The chunk with which the turn will show it. */
  readonly chunk: ChatChunk;
  /** The request body that sends the answer. Absent if the server already has the answer. */
  readonly fields?: { readonly approval: object } | { readonly result: object } | undefined;
}

/** Why an edit of a history that is outdated is refused. */
export const CHAT_CHANGED = "The chat has changed meanwhile. Try again.";

const NOT_ASKED = "The assistant does not wait for this tool's output. Define it with browserTool.";
const NO_ANSWER = "There is nothing to answer; send a user's message.";

/** The action and the fields of a request that edits a message, or has it answered again. */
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
 * The page's answers in an assistant's message. `answered` are those that the server already has.
 *
 * @throws an `AbortError` if the server has them all. After any other end of a request, the SDK
 * would either send again or never again.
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
