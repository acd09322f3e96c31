/**
 * Handles the results of browser tools: tools that the model calls, but that run in the user's
 * browser.
 *
 * The task that answers a chat message writes the call to its chat stream, and waits for a signal.
 * The browser posts the result, which `answerCall` sends as that signal. The task then writes the
 * result to the stream. Only the first result of a call counts.
 */

import { isDeepStrictEqual } from "node:util";
import type { App } from "../../app/app.ts";
import { InvalidOptionsError, isEtaskError } from "../../base/errors.ts";
import { requireKnownKeys, shown } from "../../base/values/options.ts";
import { acceptedValue } from "../../broker/moves/accepted-value.ts";
import {
  type BrowserCall,
  type BrowserOutput,
  browserCallsIn,
  type ChatChunk,
  isResult,
  outputChunk,
  outputSignal,
} from "../../client/chat-stream.ts";
import { type ApprovalOutcome, signalOnce, writtenChunks } from "../feed/approval.ts";
import { FeedRefusal } from "../feed/refusal.ts";
import { requireChatId } from "./message.ts";

const TOO_LARGE = "The tool's output is larger than the app's payloadBytesMax. Send a smaller one.";

/**
 * Sends `{ id, output }` or `{ id, errorText }` to the waiting call. Returns `"unknown"` if there
 * is no such call, and `"closed"` if it has another result or it is too late.
 */
export async function answerCall(
  app: App,
  taskId: string,
  given: unknown,
): Promise<ApprovalOutcome> {
  const answer = requireOutput(given);
  const id = requireChatId("result.id", Object(given).id);
  const chunks = await writtenChunks(app, taskId);
  const call = chunks.flatMap(browserCallsIn).find((each) => each.id === id);
  if (!call) return "unknown";
  if (resultOf(call, chunks)) return "closed";
  const signal = { name: outputSignal(id), id };
  const first = await signalOnce(app, taskId, signal, answer).catch((error) => {
    const isLarge = isEtaskError(error) && error.code === "PAYLOAD_TOO_LARGE";
    throw isLarge ? new FeedRefusal(413, TOO_LARGE) : error;
  });
  return isDeepStrictEqual(first, answer) ? "accepted" : "closed";
}

/** Returns a result chunk for each answered call, even if no worker has read the signal yet. */
export async function answeredCalls(
  app: App,
  taskId: string,
  chunks: readonly ChatChunk[],
): Promise<ChatChunk[]> {
  const answered = [];
  for (const call of chunks.flatMap(browserCallsIn)) {
    const result = resultOf(call, chunks) ?? (await sentResult(app, taskId, call));
    if (result) answered.push(result);
  }
  return answered;
}

function resultOf({ toolCallId }: BrowserCall, chunks: readonly ChatChunk[]) {
  return chunks.find((each) => each.toolCallId === toolCallId && isResult(each));
}

/** The result that was sent as a signal for this call, as a chunk; `undefined` if none was sent. */
async function sentResult(app: App, taskId: string, { id, toolCallId }: BrowserCall) {
  const signal = { name: outputSignal(id), id };
  const answer = await acceptedValue(app.services.store, taskId, signal).catch((error) => {
    if (!isEtaskError(error) || error.code !== "HISTORY_LOST") throw error;
    // A worker has consumed the signal, so the real result is about to appear in the stream.
    return {};
  });
  return answer === undefined ? undefined : outputChunk(toolCallId, Object(answer));
}

function requireOutput(given: unknown): BrowserOutput {
  const { output = null, errorText } = Object(given);
  if (errorText !== undefined && typeof errorText !== "string") {
    throw new InvalidOptionsError(`result.errorText must be a text; got ${shown(errorText)}.`);
  }
  const answer = errorText === undefined ? { output } : { errorText };
  requireKnownKeys("result", Object(given), ["id", ...Object.keys(answer)]);
  return answer;
}
