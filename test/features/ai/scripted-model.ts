/** A model that thinks, speaks and calls tools by a script. */
import { MockLanguageModelV4 } from "ai/test";
import { textChunks } from "./mock-model.ts";

const usage = {
  inputTokens: { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 },
  outputTokens: { total: 1, text: 1, reasoning: 0 },
};

/**
 * Its response `n` in a turn calls the tools `script[n]`. The one after the script calls none, and
 * ends once `hold` has resolved.
 */
export function scriptedModel(script: readonly (readonly string[])[], hold?: () => Promise<void>) {
  const replyTo = (prompt: readonly { role: string }[]) => {
    const turn = prompt.slice(prompt.findLastIndex(({ role }) => role === "user"));
    const n = turn.filter(({ role }) => role === "assistant").length;
    const calls = (script[n] ?? []).map((toolName, at) => {
      return { type: "tool-call", toolCallId: `c${n}-${at}`, toolName, input: "{}" } as const;
    });
    const finishReason = { unified: calls[0] ? "tool-calls" : "stop", raw: undefined } as const;
    return { n, text: calls[0] ? `Text ${n}` : "The end", calls, finishReason };
  };
  return new MockLanguageModelV4({
    async doGenerate({ prompt }) {
      const { n, text, calls, finishReason } = replyTo(prompt);
      const thought = { type: "reasoning", text: `Thought ${n}` } as const;
      const content = [thought, { type: "text", text } as const, ...calls];
      return { content, finishReason, usage, warnings: [] };
    },
    async doStream({ prompt, abortSignal }) {
      const { n, text, calls, finishReason } = replyTo(prompt);
      const stream = new ReadableStream({
        async start(out) {
          abortSignal?.addEventListener("abort", () => out.error(abortSignal.reason));
          out.enqueue({ type: "reasoning-start", id: "r" });
          out.enqueue({ type: "reasoning-delta", id: "r", delta: `Thought ${n}` });
          out.enqueue({ type: "reasoning-end", id: "r", providerMetadata: { mock: { n } } });
          for (const chunk of [...textChunks(text), ...calls]) out.enqueue(chunk);
          if (!calls[0]) await hold?.();
          out.enqueue({ type: "finish", finishReason, usage });
          out.close();
        },
      });
      return { stream };
    },
  });
}
