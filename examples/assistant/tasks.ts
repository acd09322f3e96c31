/** An agent with a tool, a tool that needs approval, and a sub-agent. */
import { isStepCount, tool } from "ai";
import { defineTask } from "etask";
import { runAgent, taskTool, toolCallKey } from "etask/ai";
import type { ChatKey } from "etask/dashboard";
import { z } from "zod";
import { loadMessages, saveAnswer } from "./history.ts";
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
    execute: ({ city }) => `Sunny in ${city}`,
  }),
  mail: tool({
    description: "Sends an email.",
    inputSchema: z.object({ to: z.string() }),
    execute({ to }, options) {
      console.log(`Mail to ${to}, with the key ${toolCallKey(options)}`);
      return "Sent";
    },
  }),
  research: taskTool(research, {
    description: "Researches a topic.",
    inputSchema: z.object({ topic: z.string() }),
    input: ({ topic }) => ({ tenant, topic }),
  }),
});

export const answer = defineTask({
  name: "answer",
  async run({ chat, turn }: { chat: ChatKey; turn: number }, ctx) {
    await runAgent(
      ctx,
      {
        model,
        messages: await loadMessages(chat, turn),
        tools: toolsOf(chat.owner),
        toolApproval: { mail: "user-approval" },
        stopWhen: isStepCount(10),
      },
      { save: (message) => saveAnswer(turn, message) },
    );
  },
  limit: { ...budget, key: ({ chat }) => chat.owner },
});
