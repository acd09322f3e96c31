/** Compiled, never run: `runAgent` infers what `streamText` infers. */
import { hasToolCall, Output, ToolLoopAgent, tool, type UIMessage } from "ai";
import { z } from "zod";
import { messageWriter, runAgent, taskTool, toolCallKey } from "../../../src/ai/index.ts";
import { defineTask, type TaskContext } from "../../../src/index.ts";

const inputSchema = z.object({ to: z.string() });
const child = defineTask({ name: "child", run: (input: { to: string }) => input.to.length });
const tools = {
  mail: tool({ inputSchema, execute: (_input, call) => toolCallKey(call) }),
  same: taskTool(child, { description: "", inputSchema }),
  mapped: taskTool(child, { description: "", inputSchema: z.string(), input: (to) => ({ to }) }),
};
const output = Output.object({ schema: inputSchema });

export async function outputs(ctx: TaskContext<{ step: number }>, messages: UIMessage[]) {
  const plain = await runAgent(ctx, {
    ...{ model: "a", messages },
    tools,
    stopWhen: hasToolCall("mail"),
    toolApproval: { mail: ({ to }) => (to.endsWith(".com") ? "user-approval" : undefined) },
    prepareStep: ({ stepNumber }) => (stepNumber > 1 ? { activeTools: ["mail"] } : {}),
  });
  const parsed = await runAgent(ctx, { model: "a", prompt: "", output });
  const agent = await runAgent(ctx, { agent: new ToolLoopAgent({ model: "a", tools }), messages });
  // @ts-expect-error There is no such tool.
  await runAgent(ctx, { model: "a", prompt: "", tools, activeTools: ["post"] });
  return [plain.output, parsed.output?.to, agent.output] satisfies (string | undefined)[];
}

type Message = UIMessage<{ at: number }, { card: { title: string } }>;

export async function ownMessage(ctx: TaskContext, save: (message: Message) => Promise<void>) {
  const writer = messageWriter<Message>(ctx);
  await writer.write({ type: "data-card", id: "a", data: { title: "A" } });
  // @ts-expect-error A card has a title.
  await writer.write({ type: "data-card", data: {} });
  // @ts-expect-error Only the model writes text.
  await writer.write({ type: "text-start", id: "t" });
  const call = { model: "a", prompt: "" };
  // @ts-expect-error The metadata has a number.
  await runAgent(ctx, call, { save, messageMetadata: () => ({ at: "now" }) });
  await runAgent(ctx, call, { save: (_message: { id: string }) => {} });
  const { message } = await runAgent(ctx, call, { save, messageMetadata: () => ({ at: 1 }) });
  return message.metadata?.at satisfies number | undefined;
}
