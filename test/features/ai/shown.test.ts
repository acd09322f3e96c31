/** What a turn has shown is what it saves. `shown.long.test.ts` checks the same with pages. */
import * as ai from "ai";
import { expect, test } from "vitest";
import { z } from "zod";
import { messageWriter, runAgent } from "../../../src/ai/index.ts";
import { defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { scriptedModel } from "./scripted-model.ts";

const outlineOf = (message?: ai.UIMessage) =>
  message?.parts.map((part) => Object(part).data ?? part.type);

test.each(["chat", false] as const)("parts and metadata are saved; stream: %s", async (stream) => {
  let [tries, ticks] = [0, 0];
  const saved: ai.UIMessage[] = [];
  const draw = ai.tool({
    inputSchema: z.object({}),
    execute(_, call) {
      const writer = messageWriter(call);
      tries += 1;
      void writer.write({ type: "data-try", data: tries });
      void writer.write({ type: "data-card", id: "a", data: `drawn ${tries}` });
      void writer.write({ type: "data-status", data: "drawing", transient: true });
      void writer.write({ type: "message-metadata", messageMetadata: { [`try${tries}`]: true } });
      if (tries === 1) throw new Error("Once more");
    },
  });
  const turn = defineTask({
    name: "turn",
    async run(_: undefined, ctx) {
      const writer = messageWriter(ctx);
      await writer.write({ type: "data-card", id: "a", data: "empty" });
      const call = { model: scriptedModel([["draw"]]), prompt: "Draw", tools: { draw } };
      const { message } = await runAgent(
        ctx,
        { ...call, stopWhen: ai.isStepCount(5) },
        {
          stream,
          toolRetry: { attempts: 2 },
          messageMetadata: ({ part }) => (part.type === "start" ? { at: ++ticks } : undefined),
          save: (each) => saved.push(each),
        },
      );
      await writer.write({ type: "data-next", data: "after" });
      await ctx.sleep("later", "1h");
      return message;
    },
  });
  await using t = await testApp({ tasks: [turn], logger: false });
  const returned = await t.until((await turn.delay(undefined)).result());
  expect(ticks).toBeGreaterThan(1);
  expect(saved).toHaveLength(2);
  expect(outlineOf(returned)).toEqual(outlineOf(saved[0]));
  expect(returned.metadata).toEqual(saved[1]?.metadata);
  expect(saved[1]?.metadata).toEqual({ at: 1, try2: true });
  expect(outlineOf(saved[1])).toEqual([
    "drawn 2",
    ...["step-start", "reasoning", "text", "tool-draw", 2],
    ...["step-start", "reasoning", "text", "after"],
  ]);
});
