/** NaN and Infinity survive results, steps, and whatever a handler passes on. */
import { isStepCount } from "ai";
import { expect, test } from "vitest";
import { z } from "zod";
import { runAgent, taskTool } from "../../../src/ai/index.ts";
import { encrypt } from "../../../src/codec/index.ts";
import {
  batched,
  defineSchedule,
  defineSignal,
  defineTask,
  FinalError,
} from "../../../src/index.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { createWorld } from "../../support/world.ts";
import { modelOf } from "../ai/mock-model.ts";
import { expectNumbersKept, ODD } from "./number-paths.ts";

const UNLIMITED = Number.POSITIVE_INFINITY;
const NOT_JSON = { code: "NOT_JSON", message: expect.stringContaining("it is NaN") };

const echo = defineTask({ name: "echo", run: (input: unknown) => input });

test("numbers: they survive every path between handlers", () =>
  expectNumbersKept({ store: "memory:" }));

test("numbers: they survive a codec", () => {
  const codec = encrypt({ keys: [Buffer.alloc(32, 1).toString("base64")] });
  return expectNumbersKept({ store: "memory:", codec });
});

test("numbers: outside of a handler, a call refuses NaN, and accepts Infinity", async () => {
  const note = defineSignal<number>("note");
  await using t = await testApp({ tasks: [echo] });
  const waiting = await echo.delay(1, { in: "1h" });
  const calls = [
    (cents: number) => echo.delay({ cents }),
    (cents: number) => echo.delayMany([cents]),
    (cents: number) => t.app.tasks.enqueue("by-name", cents),
    (cents: number) => waiting.signal(note, cents),
    (cents: number) => echo.signalOrStart(1, note, cents, { id: waiting.id }),
    (cents: number) => t.app.schedules.create("daily", { task: echo, input: cents, every: "1d" }),
    (cents: number) => waiting.edit(cents),
  ];
  for (const call of calls) {
    await expect(call(Number("12,50"))).rejects.toMatchObject(NOT_JSON);
    await call(UNLIMITED);
  }
  expect(await waiting.state()).toMatchObject({ input: UNLIMITED });
  expect(await t.until((await t.app.schedules.trigger("daily")).result())).toBe(UNLIMITED);
});

test("numbers: a callback refuses a NaN that its schema has made", async () => {
  let token = "";
  const price = defineTask({
    name: "price",
    async run(_: undefined, ctx) {
      const callback = await ctx.callback("price", { schema: z.string().transform(Number) });
      token = callback.token;
      return callback.result();
    },
  });
  await using t = await testApp({ tasks: [price] });
  const handle = await price.delay(undefined);
  await t.skip("1s");
  const complete = (value: unknown) => t.until(t.app.callbacks.complete(token, value));
  await expect(complete(Number.NaN)).rejects.toMatchObject(NOT_JSON);
  await expect(complete("12,50")).rejects.toMatchObject({ code: "SIGNAL_REFUSED" });
  await complete("Infinity");
  expect(await t.until(handle.result())).toBe(UNLIMITED);
});

test("numbers: an edit, a retry, an undo and a hook keep them", async () => {
  const seen: Record<string, unknown> = {};
  const order = defineTask({
    name: "order",
    async run(input: typeof ODD, ctx) {
      const undo = async (result: unknown) => void (await echo.delay(result, { id: "undone" }));
      await ctx.step("reserve", () => input, { undo });
      if (!seen.hook) throw new FinalError("Closed.");
      return input;
    },
    onFailed: ({ input }) => Object.assign(seen, { hook: input }),
  });
  const start = defineTask({
    name: "start",
    run: async () => (await order.delay(ODD, { in: "1h" })).id,
  });
  await using t = await testApp({ tasks: [echo, order, start], logger: false });
  const handle = t.app.tasks.handle(await t.run(start, undefined));
  await handle.setPriority(9);
  await handle.reschedule({ in: "1m" });
  await t.skip("2m");
  expect(seen).toEqual({ hook: ODD });
  expect(await t.app.tasks.get("undone")).toMatchObject({ result: ODD });
  expect(await t.until((await handle.retry()).result())).toEqual(ODD);
});

test("numbers: the handler of a batch passes them on", async () => {
  const all = batched({ name: "all" }, { size: 2, wait: "1s" }, async (inputs: number[]) => {
    const result = await (await echo.delay(ODD)).result();
    return inputs.map(() => result);
  });
  await using t = await testApp({ tasks: [echo, all] });
  expect(await t.run(all, 1)).toEqual(ODD);
});

test("numbers: runHandler keeps them, and lets a handler pass them on", async () => {
  await using t = await testApp({ tasks: [echo] });
  const flow = defineTask({
    name: "flow",
    async run(input: unknown, ctx) {
      const step = await ctx.step("load", () => input);
      await ctx.step("send", () => echo.delay(step, { id: "sent" }));
      return ctx.run(echo, step);
    },
  });
  expect(await runHandler(flow, ODD, { steps: { echo: (input: unknown) => input } })).toEqual(ODD);
  expect(await t.app.tasks.get("sent")).toMatchObject({ input: ODD });
});

test("numbers: a deploy changes a schedule's input from null to Infinity", async () => {
  await using world = createWorld();
  for (const input of [null, UNLIMITED]) {
    const schedules = [defineSchedule({ name: "daily", task: echo, input, every: "1d" })];
    const app = await world.app([echo], { schedules });
    await world.drive(app.createWorker().start());
    await world.clock.advance("1m");
    const run = await world.drive(app.schedules.trigger("daily"));
    expect(await world.drive(run.result())).toBe(input);
    await world.drive(app.close());
  }
});

test("numbers: a model gets null from a task that is its tool", async () => {
  const odd = defineTask({ name: "odd", run: (_: unknown) => ({ values: ODD }) });
  const tools = { mail: taskTool(odd, { description: "Mails", inputSchema: z.object({}) }) };
  const model = modelOf("Sent");
  const call = { model, prompt: "mail", tools, stopWhen: isStepCount(2) };
  const agent = defineTask({
    name: "agent",
    run: async (_: null, ctx) => (await runAgent(ctx, call)).text,
  });
  await using t = await testApp({ tasks: [odd, agent] });
  expect(await t.run(agent, null)).toBe("Sent");
  expect(model.doStreamCalls[1]?.prompt.at(-1)).toMatchObject({
    content: [{ output: { value: { values: [null, null, null, null] } } }],
  });
});
