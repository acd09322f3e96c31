/** What a turn has shown is what it saves. `shown.long.test.ts` checks the same with pages. */
import * as ai from "ai";
import { expect, test } from "vitest";
import { z } from "zod";
import { messageWriter, type RunAgentOptions, runAgent, taskTool } from "../../../src/ai/index.ts";
import { defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { scriptedModel } from "./scripted-model.ts";
import { eventsOf } from "./support.ts";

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

test.each<[RunAgentOptions, string]>([
  [{}, "An error occurred."],
  [{ onError: () => "Not renamed." }, "Not renamed."],
  [{ redactToolErrors: false }, "db-3 is down"],
])(
  "with %o, pages get the error of a tool as %j, and the model as it is",
  async (options, text) => {
    const inputSchema = z.object({});
    const fail = (): Promise<string> => Promise.reject(new Error("db-3 is down"));
    const child = defineTask({ name: "child", run: (_: object) => fail() });
    const tools = {
      plain: ai.tool({ inputSchema, execute: fail }),
      task: taskTool(child, { description: "", inputSchema }),
    };
    const model = scriptedModel([["plain", "task"]]);
    const saved: ai.UIMessage[] = [];
    const call = { model, tools, prompt: "Rename", stopWhen: ai.isStepCount(3) };
    const turn = defineTask({
      name: "turn",
      async run(_: undefined, ctx) {
        await runAgent(ctx, call, { save: (each) => saved.push(each), ...options });
      },
    });
    await using t = await testApp({ tasks: [turn, child], logger: false });
    const handle = await turn.delay(undefined);
    await t.until(handle.result());
    const chunks = (await eventsOf(t.app, handle.id)).map((event) => Object(event).value);
    for (const shown of [chunks, saved.at(-1)?.parts ?? []]) {
      const errors = shown.flatMap((each) => Object(each).errorText ?? []);
      expect(errors).toEqual(Array(2).fill(expect.stringContaining(text)));
      expect(JSON.stringify(shown).includes("db-3")).toBe(options.redactToolErrors === false);
    }
    expect(JSON.stringify(model.doStreamCalls.at(-1)?.prompt).match(/db-3/g)).toHaveLength(2);
  },
);
