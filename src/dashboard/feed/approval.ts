/**
 * Delivers a person's approval or rejection of a tool call to the workflow that waits for it.
 *
 * The workflow writes a request chunk to its chat stream, and waits for a signal. `answerApproval`
 * finds the request and sends the signal; the workflow then writes a response chunk. Only the first
 * answer counts.
 */

import { isDeepStrictEqual } from "node:util";
import type { App } from "../../app/app.ts";
import { InvalidOptionsError, isEtaskError } from "../../base/errors.ts";
import { requireBoolean, requireKnownKeys, requireText, shown } from "../../base/values/options.ts";
import { acceptedValue } from "../../broker/moves/accepted-value.ts";
import {
  type ApprovalAnswer,
  approvalSignal,
  CHAT_STREAM,
  type ChatChunk,
  chatChunks,
} from "../../client/chat-stream.ts";
import type { StreamEvent } from "../../task/define/stream.ts";

/** A person's decision, as `addToolApprovalResponse` of the AI SDK takes it. */
export interface ToolApproval extends ApprovalAnswer {
  /** The id of the approval. */
  readonly id: string;
}

/** A repeat is `"accepted"` too. `"closed"`: another answer came first, or it is too late. */
export type ApprovalOutcome = "accepted" | "closed" | "unknown";

const ID_LENGTH_MAX = 200;
const REASON_LENGTH_MAX = 2_000;

/** The chunks that a task has written so far. */
export async function writtenChunks(app: App, taskId: string): Promise<ChatChunk[]> {
  const events: StreamEvent[] = [];
  for await (const event of app.tasks.stream(taskId, CHAT_STREAM, { follow: false })) {
    events.push(event);
  }
  return chatChunks(events);
}

/** The requests and responses of approvals that a task has written. */
export async function approvalChunks(app: App, taskId: string): Promise<ChatChunk[]> {
  const chunks = await writtenChunks(app, taskId);
  return chunks.filter(({ type }) => type.startsWith("tool-approval-"));
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`), TaskNotFoundError (`TASK_NOT_FOUND`) */
export async function answerApproval(
  app: App,
  taskId: string,
  given: ToolApproval,
): Promise<ApprovalOutcome> {
  const { id, ...answer } = requireApproval(given);
  const chunks = (await approvalChunks(app, taskId)).filter((each) => each.approvalId === id);
  if (chunks.length === 0) return "unknown";
  const response = chunks.find(({ type }) => type === "tool-approval-response");
  const outcomeAfter = (first: unknown) =>
    isDeepStrictEqual(answerIn(Object(first)), answer) ? "accepted" : "closed";
  if (response) return outcomeAfter(response);
  return outcomeAfter(await signalOnce(app, taskId, { name: approvalSignal(id), id }, answer));
}

/**
 * Sends a signal that is deduplicated by `id`. Returns the value that was stored first, which may
 * be another caller's, or `undefined` if the task can no longer receive it.
 */
export async function signalOnce(
  app: App,
  taskId: string,
  { name, id }: { readonly name: string; readonly id: string },
  value: object,
): Promise<unknown> {
  const task = await app.tasks.get(taskId);
  if (task?.cancel || task?.undoing) return undefined;
  try {
    // If two answers race, the signal's id ensures that only the first is stored.
    const revision = await app.tasks.signal(taskId, name, value, { id, by: "task feed" });
    return await acceptedValue(app.services.store, taskId, { name, id }, revision);
  } catch (error) {
    if (isEtaskError(error) && ["TASK_ENDED", "HISTORY_LOST"].includes(error.code)) return;
    throw error;
  }
}

function answerIn({ approved, reason }: ApprovalAnswer): ApprovalAnswer {
  return { approved, ...(reason && { reason }) };
}

function requireApproval(given: ToolApproval): ToolApproval {
  if (typeof given !== "object" || given === null) {
    throw new InvalidOptionsError(`An approval is { id, approved, reason? }; got ${shown(given)}.`);
  }
  requireKnownKeys("approve", given, ["id", "approved", "reason"]);
  const { reason = "" } = given;
  if (typeof reason !== "string" || reason.length > REASON_LENGTH_MAX) {
    throw new InvalidOptionsError(
      `reason must be a text of at most ${REASON_LENGTH_MAX} characters; got ${shown(reason)}.`,
    );
  }
  const id = requireText("id", given.id, ID_LENGTH_MAX);
  return { id, ...answerIn({ approved: requireBoolean("approved", given.approved), reason }) };
}
