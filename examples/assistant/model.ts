/** A mock model, which needs no key. It calls the tool that a message names, or else talks. */
import { type LanguageModel, simulateReadableStream } from "ai";
import { MockLanguageModelV4 } from "ai/test";

const INPUTS = new Map([
  ["weather", { city: "Oslo" }],
  ["mail", { to: "ada@example.com" }],
  ["clock", {}],
  ["research", { topic: "tides" }],
]);
const TALK = 'I am a mock. Say "weather", "mail", "clock" or "research" for a tool. '.repeat(6);

/** Replace it with a provider's model, such as `openai("gpt-5")`. */
export const model: LanguageModel = new MockLanguageModelV4({
  async doStream({ prompt, tools = [] }) {
    const last = prompt.at(-1);
    const said = last?.role === "user" ? JSON.stringify(last.content) : "";
    const toolName = tools.find(({ name }) => said.includes(name))?.name ?? "";
    const input = JSON.stringify(INPUTS.get(toolName));
    const call = { type: "tool-call", toolCallId: crypto.randomUUID(), toolName, input } as const;
    const words = (toolName ? "One moment." : said ? TALK : "That is all.").split(/(?<= )/);
    const tokens = Math.ceil(JSON.stringify(prompt).length / 4);
    const chunks = [
      { type: "text-start", id: "1" },
      ...words.map((delta) => ({ type: "text-delta", id: "1", delta }) as const),
      { type: "text-end", id: "1" },
      ...(toolName ? [call] : []),
      {
        type: "finish",
        finishReason: { unified: toolName ? "tool-calls" : "stop", raw: undefined },
        usage: {
          inputTokens: { total: tokens, noCache: tokens, cacheRead: 0, cacheWrite: 0 },
          outputTokens: { total: words.length, text: words.length, reasoning: 0 },
        },
      },
    ] as const;
    return { stream: simulateReadableStream({ chunks: [...chunks], chunkDelayInMs: 60 }) };
  },
});

/** The sub-agent's model. */
export const researchModel = model;
