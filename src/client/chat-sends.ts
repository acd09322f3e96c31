/** Decides what a page has to tell the server when `useChat` sends. */

import type { OpenedChat } from "./chat-requests.ts";
import type { ChatChunk } from "./chat-stream.ts";

/** The action and the fields of a request that edits a message, or has it answered again. */
export function rewriteOf(
  opened: OpenedChat,
  messageId: string | undefined,
  regenerates: boolean,
): { action: "edit" | "send"; regeneration: string; isEdited: boolean } {
  const { messages, version, turn } = opened;
  const at = messages.findIndex(({ id }) => id === messageId);
  const isEarlier = messages.slice(at + 1).some(({ role }) => role === "user");
  const isEdit = at >= 0 && (isEarlier || !regenerates);
  const regeneration = version ?? turn?.id ?? "none";
  return { action: isEdit ? "edit" : "send", regeneration, isEdited: !regenerates };
}

/** Whether a message has approvals, and the server has all answers to them. */
export function hasNoNewAnswer(
  { parts }: { readonly parts: readonly object[] },
  answered: readonly ChatChunk[] = [],
): boolean {
  const approvals = parts.map(Object).filter(({ state }) => /^approval-/.test(state));
  const isNew = ({ state, approval }: (typeof approvals)[number]) =>
    state === "approval-responded" &&
    !approval?.isAutomatic &&
    !answered.some(({ approvalId }) => approvalId === approval?.id);
  return approvals.length > 0 && !approvals.some(isNew);
}
