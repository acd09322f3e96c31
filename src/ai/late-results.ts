/**
 * Completes the assistant's message before it is saved, when the workflow of `runAgent` was
 * cancelled or has failed.
 *
 * The message is built from the chunks (the AI SDK's UI events) in the task's stream. Normally the
 * handler writes each tool's result there. A result is missing if the tool's child task ended after
 * the workflow was stopped, or if no worker ran the handler in between. Such results are looked up
 * in the replay that precedes the workflow's undos, and then in the store.
 */

import { isResult } from "../client/chat-stream.ts";
import type { StepView, TaskContext } from "../index.ts";
import type { ai } from "./sdk.ts";
import { appOf } from "./stream-copy.ts";
import { TASK_TOOL_PREFIX } from "./tool-call.ts";
import type { Turn } from "./turn.ts";

type Chunk = ai.UIMessageChunk;
type Call = Extract<Chunk, { type: "tool-input-available" }>;

/**
 * Returns the `stored` chunks, followed by the tool results that they lack. A result comes from the
 * chunks that the replay has produced (`replayed`), from the outputs that the SDK has not passed on
 * yet (`turn.outputs`), or from the tool's child task.
 */
export async function withLateResults(
  turn: Turn,
  stored: readonly Chunk[],
  replayed: readonly Chunk[],
): Promise<Chunk[]> {
  const chunks = [...stored];
  for (const { toolCallId } of callsWithoutResult(stored)) {
    const result = replayed.find((chunk) => isResultOf(chunk, toolCallId));
    if (result) chunks.push(result);
    else if (turn.outputs.has(toolCallId)) {
      chunks.push(outputChunk(toolCallId, turn.outputs.get(toolCallId)));
    }
  }
  return [...chunks, ...(await resultsOfChildren(turn, callsWithoutResult(chunks)))];
}

/** The recorded steps of a handler's own task. */
export async function storedSteps(ctx: TaskContext): Promise<readonly StepView[]> {
  return (await appOf(ctx)?.tasks.tree(ctx.id))?.steps ?? [];
}

/**
 * Reads the results of the calls whose child tasks have succeeded. It asks the store, because the
 * replay may have ended before it got to these calls.
 */
async function resultsOfChildren(turn: Turn, calls: readonly Call[]): Promise<Chunk[]> {
  if (calls.length === 0) return [];
  const steps = await storedSteps(turn.ctx);
  const chunks: Chunk[] = [];
  for (const { toolName, toolCallId } of calls) {
    const step = TASK_TOOL_PREFIX + turn.stepName(toolName, toolCallId);
    const listed = steps.findLast(({ name }) => name === step)?.tasks[0]?.task;
    // The task is read again, because `tasks.tree` omits the results if the tree is large.
    const child = listed && (await turn.ctx.app.tasks.get(listed.id));
    if (child?.state === "succeeded") chunks.push(outputChunk(toolCallId, child.result));
  }
  return chunks;
}

function callsWithoutResult(chunks: readonly Chunk[]): Call[] {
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
