/** An edit deletes the question of a turn, whose replay then loads no messages. */
import * as ai from "ai";
import { expect, test } from "vitest";
import { z } from "zod";
import { runAgent } from "../../../src/ai/index.ts";
import { defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { scriptedModel } from "./scripted-model.ts";

function chatOf(messages: ai.ModelMessage[]) {
  const model = scriptedModel([["pay"]]);
  const saved: ai.UIMessage[] = [];
  const tools = { pay: ai.tool({ inputSchema: z.object({}), execute: () => "Paid" }) };
  const turn = defineTask({
    name: "turn",
    async run(_: undefined, ctx) {
      await runAgent(
        ctx,
        { model, messages: [...messages], tools, toolApproval: { pay: "user-approval" } },
        { save: (message) => saved.push(message) },
      );
    },
  });
  return { model, saved, turn };
}

test("a waiting turn can be cancelled after its messages were deleted", async () => {
  const messages: ai.ModelMessage[] = [{ role: "user", content: "Pay" }];
  const { model, saved, turn } = chatOf(messages);
  await using t = await testApp({ tasks: [turn], logger: false });
  const { id } = await turn.delay(undefined);
  await t.skip("1h");
  messages.pop();
  await t.app.tasks.cancel(id);
  await t.skip("1m");
  expect((await t.app.tasks.get(id))?.state).toBe("cancelled");
  expect(saved).toHaveLength(1);
  expect(model.doStreamCalls).toHaveLength(1);
});

test("without messages, a turn fails and calls no model", async () => {
  const { model, turn } = chatOf([]);
  await using t = await testApp({ tasks: [turn], logger: false });
  const result = t.until((await turn.delay(undefined)).result());
  await expect(result).rejects.toThrow("runAgent got no messages");
  expect(model.doStreamCalls).toHaveLength(0);
});
