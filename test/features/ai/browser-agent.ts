/** An agent whose model calls each tool that the user's message names. */
import * as ai from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { z } from "zod";
import { type BrowserToolOptions, browserTool, runAgent } from "../../../src/ai/index.ts";
import { textChunks } from "./mock-model.ts";
import type { Answer } from "./served-chat.ts";

const usage = {
  inputTokens: { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 },
  outputTokens: { total: 1, text: 1, reasoning: 0 },
};
const inputSchema = z.object({});

/** After the tools, it repeats their results. */
export function echoModel() {
  return new MockLanguageModelV4({
    async doStream({ prompt }) {
      const last = prompt.at(-1);
      const parts = [last?.content].flat().map(Object);
      const names = last?.role === "user" ? String(parts.at(-1).text).split(" ") : [];
      const calls = names.map((toolName, at) => {
        return {
          type: "tool-call",
          toolCallId: `${toolName}${at}`,
          toolName,
          input: "{}",
        } as const;
      });
      const results = parts.map(({ output }) => output?.value ?? output?.type).sort();
      const finishReason = { unified: calls[0] ? "tool-calls" : "stop", raw: undefined } as const;
      const chunks = calls[0] ? calls : textChunks(results.join(","));
      const finish = { type: "finish", finishReason, usage } as const;
      return { stream: ai.simulateReadableStream({ chunks: [...chunks, finish], ...NO_DELAY }) };
    },
  });
}

const NO_DELAY = { initialDelayInMs: null, chunkDelayInMs: null };

export function browserTools(options: BrowserToolOptions = {}) {
  return {
    locate: browserTool(ai.tool({ inputSchema, outputSchema: z.string().trim() }), options),
    camera: browserTool(ai.tool({ inputSchema, outputSchema: z.string(), needsApproval: true })),
    plain: ai.tool({ inputSchema, outputSchema: z.string() }),
    weather: ai.tool({ inputSchema, execute: () => "sun" }),
    mail: ai.tool({ inputSchema, needsApproval: true, execute: () => "sent" }),
  };
}

/** `settings` is asked in each replay. */
export function browserAgent(settings: () => object = () => ({})): Answer {
  const call = { model: echoModel(), tools: browserTools(), stopWhen: ai.isStepCount(5) };
  return (ctx, { messages, save }) => runAgent(ctx, { ...call, messages, ...settings() }, { save });
}
