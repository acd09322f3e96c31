/** An agent with a card, an approval, a tool that runs in the browser, and a sub-agent. */
import { isStepCount, tool } from "ai";
import { defineTask } from "etask";
import { browserTool, messageWriter, runAgent, taskTool, toolCallKey } from "etask/ai";
import type { ChatKey } from "etask/dashboard";
import { z } from "zod";
import { loadMessages, saveAnswer } from "./history.ts";
import type { Message } from "./message.ts";
import { model, researchModel } from "./model.ts";

const budget = { across: "llm", starts: "90000/1m", cost: () => 2_000 };

export const research = defineTask({
  name: "research",
  async run({ topic }: { tenant: string; topic: string }, ctx) {
    return (await runAgent(ctx, { model: researchModel, prompt: `Research ${topic}` })).text;
  },
  limit: { ...budget, key: ({ tenant }) => tenant },
});

const toolsOf = (tenant: string) => ({
  weather: tool({
    description: "Returns the weather in a city.",
    inputSchema: z.object({ city: z.string() }),
    async execute({ city }, call) {
      const data = { city, celsius: 21 };
      await messageWriter<Message>(call).write({ type: "data-weather", data });
      return `Sunny in ${city}`;
    },
  }),
  mail: tool({
    description: "Sends an email.",
    inputSchema: z.object({ to: z.string() }),
    execute({ to }, options) {
      console.log(`Mail to ${to}, with the key ${toolCallKey(options)}`);
      return "Sent";
    },
  }),
  clock: browserTool(
    tool({
      description: "Returns the user's time zone.",
      inputSchema: z.object({}),
      outputSchema: z.string().max(100),
    }),
  ),
  research: taskTool(research, {
    description: "Researches a topic.",
    inputSchema: z.object({ topic: z.string() }),
    input: ({ topic }) => ({ tenant, topic }),
  }),
});

export const answer = defineTask({
  name: "answer",
  async run(chat: ChatKey, ctx) {
    const messages = await loadMessages(chat, ctx.id);
    const tools = toolsOf(chat.owner);
    const toolApproval = { mail: "user-approval" } as const;
    await runAgent(
      ctx,
      { model, messages, tools, toolApproval, stopWhen: isStepCount(10) },
      { save: (message: Message) => saveAnswer(ctx.id, message) },
    );
  },
  limit: { ...budget, key: ({ owner }) => owner },
});
