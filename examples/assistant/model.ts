/** A mock model, which needs no key: it reads the document, and repeats its first words. */
import { type LanguageModel, simulateReadableStream } from "ai";
import { MockLanguageModelV3 } from "ai/test";

const WORDS_MAX = 200;

/** Replace it with a provider's model. */
export const model: LanguageModel = new MockLanguageModelV3({
  async doStream({ prompt }) {
    const [read] = prompt.flatMap((message) => (message.role === "tool" ? message.content : []));
    const document = read?.type === "tool-result" && read.output.type === "text" && read.output;
    const text = document ? `It says: ${document.value}` : "Let me read the document.\n\n";
    const words = text.match(/\S+\s*/g)?.slice(0, WORDS_MAX) ?? [];
    const input = Math.ceil(JSON.stringify(prompt).length / 4);
    const call = { type: "tool-call", toolCallId: "1", toolName: "read", input: "{}" } as const;
    const chunks = [
      { type: "text-start", id: "1" },
      ...words.map((delta) => ({ type: "text-delta", id: "1", delta }) as const),
      { type: "text-end", id: "1" },
      ...(document ? [] : [call]),
      {
        type: "finish",
        finishReason: { unified: document ? "stop" : "tool-calls", raw: undefined },
        usage: {
          inputTokens: { total: input, noCache: input, cacheRead: 0, cacheWrite: 0 },
          outputTokens: { total: words.length, text: words.length, reasoning: 0 },
        },
      },
    ] as const;
    return { stream: simulateReadableStream({ chunks: [...chunks], chunkDelayInMs: 30 }) };
  },
});
