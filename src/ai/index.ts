/**
 * Durable agents and chats with the AI SDK.
 *
 * ```ts
 * import { defineTask } from "etask";
 * import { runAgent } from "etask/ai";
 *
 * const answer = defineTask({
 *   name: "answer",
 *   run: async (prompt: string, ctx) => (await runAgent(ctx, { model, tools, prompt })).text,
 * });
 * ```
 */

export type { AgentPrompt, AgentResult, RunAgentOptions } from "./options.ts";
export { type RunAgentCall, runAgent } from "./run-agent.ts";
export { type TaskToolOptions, taskTool, toolCallKey } from "./tool-steps.ts";
export { type MessageChunk, type MessageWriter, messageWriter } from "./writer.ts";
