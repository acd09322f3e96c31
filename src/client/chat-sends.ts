/**
 * Works out what the chat transport must send to the server when the AI SDK's `useChat` submits
 * something other than a new message.
 *
 * `rewriteRequest` handles a message that is edited, or whose reply is regenerated. `answersIn`
 * handles a reply to which the browser has added *answers*: approvals of tool calls, and outputs of
 * browser tools. The *turn*, the task that generates the reply, waits for these.
 */

import type { OpenCalls } from "./chat-calls.ts";
import type { OpenedChat } from "./chat-requests.ts";
import { type ChatChunk, outputChunk, subjectOf } from "./chat-stream.ts";

/** An approval or a tool output that the browser has given. */
export interface PageAnswer {
  /** The chunk that will represent this answer in the turn's stream. */
  readonly chunk: ChatChunk;
  /** The body of the request that sends it. */
  readonly body: { readonly approval: object } | { readonly result: object };
  /** False if the server already has it. */
  readonly isNew: boolean;
}

/** Why an edit of a history that is outdated is refused. */
export const CHAT_CHANGED = "The chat has changed meanwhile. Try again.";

const NOT_ASKED = "The assistant does not wait for this tool's output. Define it with browserTool.";
const NO_ANSWER = "There is nothing to answer; send a user's message.";

/**
 * Builds the request for a message that is edited, or whose reply is regenerated. The action `edit`
 * replaces or deletes a stored message of the user, and so needs the server's `allowEdits`. `send`
 * does neither.
 */
export function rewriteRequest(
  { messages, version }: OpenedChat,
  messageId: string | undefined,
  kind: "edit" | "regenerate",
): { action: "edit" | "send"; regeneration: string; isEdited: boolean } {
  const at = messages.findIndex(({ id }) => id === messageId);
  const isStored = at >= 0;
  const isEdited = kind === "edit";
  const hasLaterQuestion = messages.slice(at + 1).some(({ role }) => role === "user");
  const action = isStored && (isEdited || hasLaterQuestion) ? "edit" : "send";
  // `regeneration` carries the chat's version, so that the server can refuse an outdated request.
  return { action, regeneration: version, isEdited };
}

/**
 * Extracts the browser's answers from a reply. `calls` are the turn's tool calls without a result.
 * Throws unless one of the answers is new to the server.
 */
export function answersIn(
  { parts }: { readonly parts: readonly object[] },
  calls: OpenCalls | undefined,
  serverAnswers: readonly ChatChunk[] = [],
): PageAnswer[] {
  const approvals = parts.map(Object).flatMap(({ state, approval }) => {
    if (state !== "approval-responded" || !approval || approval.isAutomatic) return [];
    const { id, approved, reason } = approval;
    const chunk = { type: "tool-approval-response", approvalId: id, approved, reason };
    return { chunk, body: { approval: { id, approved, reason } } };
  });
  const addedOutputs = calls?.addedIn(parts) ?? [];
  const requestedOutputs = addedOutputs.flatMap(({ requestId: id, toolCallId, answer }) => {
    if (id === undefined) return [];
    return { chunk: outputChunk(toolCallId, answer), body: { result: { id, ...answer } } };
  });
  const answeredIds = new Set(serverAnswers.map(subjectOf));
  const answers = [...approvals, ...requestedOutputs].map(({ chunk, body }) => {
    return { chunk, body, isNew: !answeredIds.has(subjectOf(chunk)) };
  });
  if (answers.some(({ isNew }) => isNew)) return answers;
  if (addedOutputs.length > requestedOutputs.length) throw new Error(NOT_ASKED);
  if (!parts.some((part) => "toolCallId" in part)) throw new Error(NO_ANSWER);
  // Only an abort leaves the SDK idle and usable. After any other end of the request, it would
  // either repeat the request, or stop sending answers altogether.
  throw new DOMException("There is nothing new to send.", "AbortError");
}

/** Whether a browser tool's output is among the answers that the server does not have yet. */
export function hasNewOutput(answers: readonly PageAnswer[]): boolean {
  return answers.some(({ body, isNew }) => isNew && "result" in body);
}
