/** The main rules of agents and chats. The long files beside this one use the real providers. */
import type * as ai from "ai";
import { expect, test } from "vitest";
import { approvalSignal, chatChunks } from "../../../src/client/chat-stream.ts";
import { ChatRefusedError } from "../../../src/dashboard/index.ts";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { agent, modelOf } from "./mock-model.ts";
import { createPlainChat as createChat, serveChat } from "./served-chat.ts";
import { eventsOf } from "./support.ts";

test("runAgent: a tool waits for its approval through a restart, and no call repeats", async () => {
  const model = modelOf("Done");
  const mails: string[] = [];
  const saved: ai.UIMessage[] = [];
  const question: ai.UIMessage = {
    id: "q",
    role: "user",
    parts: [{ type: "text", text: "mail mail" }],
  };
  const turn = defineTask({
    name: "turn",
    async run(_: undefined, ctx) {
      await agent(model, mails)(ctx, { messages: [question], save: (it) => void saved.push(it) });
    },
  });
  await using t = await testApp({ tasks: [turn], logger: false });
  const task = await turn.delay(undefined);
  await t.skip("3d");
  await t.restart();
  expect(mails).toEqual([]);
  const chunks = chatChunks(await eventsOf(t.app, task.id));
  const requests = chunks.filter(({ type }) => type === "tool-approval-request");
  for (const [at, { approvalId }] of requests.entries()) {
    const signal = defineSignal<object>(approvalSignal(String(approvalId)));
    await t.app.tasks.signal(task.id, signal, { approved: at === 0 });
  }
  await t.until(task.result());
  expect(mails).toHaveLength(1);
  expect(model.doStreamCalls).toHaveLength(2);
  expect(saved.at(-1)?.parts.filter(({ type }) => /^(tool|text)/.test(type))).toMatchObject([
    { state: "output-available", output: "sent 1" },
    { state: "output-denied" },
    { text: "Done" },
  ]);
});

test("chat: a second tab joins an answer, and Stop saves the text so far", async () => {
  const never = Promise.withResolvers<void>().promise;
  await using served = await serveChat(agent(modelOf("Hi", () => never)), { createChat });
  const first = served.open();
  void first.sendMessage({ text: "Hello" });
  await expect.poll(first.screen).toEqual(["Hello", "|Hi"]);
  await expect.poll(served.open().screen).toEqual(["Hello", "|Hi"]);
  await first.cancel();
  await expect.poll(() => served.rows[0]?.answer?.parts.at(-1)).toMatchObject({ text: "Hi" });
});

test("chat: an approval in the page runs the tool", async () => {
  await using served = await serveChat(agent(), { createChat });
  const tab = served.open();
  void tab.sendMessage({ text: "mail" });
  await expect.poll(tab.approvals).toHaveLength(1);
  await tab.addToolApprovalResponse({ id: String(tab.approvals()[0]), approved: true });
  await expect.poll(tab.screen).toEqual(["mail", "|[sent 1]|Hi"]);
});

test("chat: an edit deletes what follows, and a refusal shows its reason", async () => {
  let left = 3;
  const beforeStart = () => left-- > 0 || Promise.reject(new ChatRefusedError("No more today."));
  const handler = { allowEdits: true };
  await using served = await serveChat(async () => {}, { createChat, beforeStart, handler });
  const tab = served.open({ follows: false });
  for (const text of ["One", "Two"]) await tab.sendMessage({ text });
  await tab.sendMessage({ text: "Edited", messageId: String(tab.messages[0]?.id) });
  await tab.sendMessage({ text: "Three" });
  expect(served.rows).toMatchObject([{ question: { parts: [{ text: "Edited" }] } }]);
  expect([tab.errors, left]).toEqual([["No more today."], -1]);
});

test("runAgent: its own steps give a manual retry no warning", async () => {
  const turn = defineTask({
    name: "turn",
    async run(text: string, ctx) {
      const question: ai.UIMessage = { id: "q", role: "user", parts: [{ type: "text", text }] };
      await agent()(ctx, { messages: [question], save: () => {} });
      await ctx.step("index", () => Promise.reject(new Error("Refused.")));
    },
  });
  await using t = await testApp({ tasks: [turn], logger: false });
  const task = await turn.delay("Hello");
  await t.until(task.settle());
  const plan = { reruns: expect.arrayContaining(["agent:partial"]), warnings: [] };
  expect(await task.retry({ dryRun: true })).toMatchObject(plan);
  expect(await task.retry({ dryRun: true, input: "Hi" })).toMatchObject(plan);
  await task.retry();
});
