/**
 * Adds missing tool results to the message of a turn that was cancelled or has failed. The handler
 * writes results to the stream, so one is missing there if its child task ended after the stop, or
 * if no worker ran the handler in between.
 */

import { isResult } from "../client/chat-stream.ts";
import type { StepView, TaskContext } from "../index.ts";
import type { ai } from "./sdk.ts";
import { appOf } from "./stream-copy.ts";
import { TASK_TOOL_PREFIX } from "./tool-call.ts";
import type { Turn } from "./turn.ts";

type Chunk = ai.UIMessageChunk;
type Call = Extract<Chunk, { type: "tool-input-available" }>;

/** The `stored` chunks, and the results that they lack. `replayed` are the chunks of the loop. */
export async function withLateResults(
  turn: Turn,
  stored: readonly Chunk[],
  replayed: readonly Chunk[],
): Promise<Chunk[]> {
  const chunks = [...stored];
  for (const { toolCallId } of openCalls(stored)) {
    const result = replayed.find((chunk) => isResultOf(chunk, toolCallId));
    if (result) chunks.push(result);
    else if (turn.outputs.has(toolCallId)) {
      chunks.push(outputChunk(toolCallId, turn.outputs.get(toolCallId)));
    }
  }
  return [...chunks, ...(await resultsOfChildren(turn, openCalls(chunks)))];
}

/** The recorded steps of a handler's own task. */
export async function storedSteps(ctx: TaskContext): Promise<readonly StepView[]> {
  return (await appOf(ctx)?.tasks.tree(ctx.id))?.steps ?? [];
}

/** Asks the store, because the replay may have ended before it got to these calls. */
async function resultsOfChildren(turn: Turn, calls: readonly Call[]): Promise<Chunk[]> {
  if (calls.length === 0) return [];
  const steps = await storedSteps(turn.ctx);
  const chunks: Chunk[] = [];
  for (const { toolName, toolCallId } of calls) {
    const step = TASK_TOOL_PREFIX + turn.name(toolName, toolCallId);
    const listed = steps.findLast(({ name }) => name === step)?.tasks[0]?.task;
    // A large tree comes without results.
    const child = listed && (await turn.ctx.app.tasks.get(listed.id));
    if (child?.state === "succeeded") chunks.push(outputChunk(toolCallId, child.result));
  }
  return chunks;
}

function openCalls(chunks: readonly Chunk[]): Call[] {
  const results = chunks.filter(isResult);
  return chunks
    .filter((chunk) => chunk.type === "tool-input-available")
    .filter(({ toolCallId }) => !results.some((chunk) => isResultOf(chunk, toolCallId)));
}

function isResultOf(chunk: Chunk, toolCallId: string): boolean {
  return isResult(chunk) && Object(chunk).toolCallId === toolCallId;
}

function outputChunk(toolCallId: string, output: unknown): Chunk {
  return { type: "tool-output-available", toolCallId, output: output ?? null };
}
