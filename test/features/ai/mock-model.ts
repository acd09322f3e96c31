/** A model without a provider, and an agent that uses it. */
import * as ai from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { z } from "zod";
import { runAgent } from "../../../src/ai/index.ts";
import type { Answer } from "./served-chat.ts";

const usage = {
  inputTokens: { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 },
  outputTokens: { total: 1, text: 1, reasoning: 0 },
};
export const textChunks = (delta: string) =>
  [
    { type: "text-start", id: "t" },
    { type: "text-delta", id: "t", delta },
    { type: "text-end", id: "t" },
  ] as const;

/** Says `text`; if the last message is "mail" or "mail mail", it calls that tool so often. */
export function modelOf(text: string, hold?: (said: string) => Promise<unknown> | undefined) {
  return new MockLanguageModelV4({
    async doStream({ prompt, abortSignal }) {
      const said = prompt.at(-1)?.role === "user" ? JSON.stringify(prompt.at(-1)) : "";
      const calls = (said.match(/mail/g) ?? []).map((toolName, at) => {
        return { type: "tool-call", toolCallId: `call${at}`, toolName, input: "{}" } as const;
      });
      const finishReason = { unified: calls[0] ? "tool-calls" : "stop", raw: undefined } as const;
      const stream = new ReadableStream({
        async start(out) {
          for (const chunk of calls[0] ? calls : textChunks(text)) out.enqueue(chunk);
          abortSignal?.addEventListener("abort", () => out.error(abortSignal.reason));
          await hold?.(said);
          out.enqueue({ type: "finish", finishReason, usage });
          out.close();
        },
      });
      return { stream };
    },
  });
}

export function agent(model = modelOf("Hi"), mails: string[] = []): Answer {
  const mail = ai.tool({ inputSchema: z.object({}), execute: () => `sent ${mails.push("")}` });
  const call = { model, tools: { mail }, stopWhen: ai.isStepCount(5) };
  return (ctx, { messages, save }) =>
    runAgent(ctx, { ...call, messages, toolApproval: { mail: "user-approval" } }, { save });
}
