import { stat } from "node:fs/promises";
import { expect, test } from "vitest";
import { defineTask, type TaskContext } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

/** `call` counts the calls of the handler from 1. */
type Handler = (ctx: TaskContext, call: number) => Promise<unknown>;

const echo = defineTask({ name: "echo", run: (input: number) => input });
const step = (ctx: TaskContext, name: string) => ctx.step(name, () => 1);

function flowOf(handler: Handler) {
  let calls = 0;
  return defineTask({
    name: "flow",
    retry: { attempts: 2 },
    async run(_: undefined, ctx) {
      calls += 1;
      await handler(ctx, calls);
      return "done";
    },
  });
}

const WRONG: Record<string, Handler> = {
  "no longer requested the step wait": async (ctx, call) => call > 1 || ctx.sleep("wait", "1h"),
  "requested the new step extra": (ctx, call) =>
    Promise.all([ctx.sleep("wait", "1h"), call > 1 && step(ctx, "extra")]),
  "gave the step echo the input 2 instead of 1": (ctx, call) => ctx.run(echo, call),
  "gave the step echo the input [2] instead of [1]": (ctx, call) => ctx.map(echo, [call]),
};

test.each(Object.entries(WRONG))("determinism: a test fails if a replay %s", async (text, run) => {
  const flow = flowOf(run);
  await using t = await testApp({ tasks: [flow, echo], logger: false });
  await expect(t.run(flow, undefined)).rejects.toThrow(`not deterministic: a replay ${text}.`);
});

const DIVERGING: Record<string, Handler> = {
  '"refund" where the history has the step "pay"': (ctx, call) =>
    step(ctx, call > 1 ? "refund" : "pay"),
  '"try-2" where the history has the step "try-1"': async (ctx) => {
    await step(ctx, `try-${ctx.attempt}`);
    if (ctx.attempt === 1) throw new Error("once more");
  },
};

test.each(Object.entries(DIVERGING))("determinism: a test fails at %s", async (text, run) => {
  const flow = flowOf(run);
  await using t = await testApp({ tasks: [flow], logger: false });
  await expect(t.run(flow, undefined)).rejects.toThrow(text);
});

test("determinism: close throws what no other call has reported", async () => {
  const flow = flowOf((ctx, call) => ctx.run(echo, call));
  const t = await testApp({ tasks: [flow, echo], logger: false });
  await flow.delay(undefined);
  await t.clock.advance("1s");
  await expect(t.close()).rejects.toMatchObject({ code: "STEP_MISUSED" });
});

const CORRECT: Record<string, Handler> = {
  "a recorded value and ctx.now()": async (ctx, call) =>
    ctx.run(echo, ctx.run(echo, ctx.now() + (await ctx.step("id", () => call))), { as: "next" }),
  "I/O that only the first call needs": (ctx, call) =>
    Promise.all([
      step(ctx, "one").then(() => step(ctx, "two")),
      Promise.resolve(call > 1 || stat(".")).then(() => step(ctx, "late")),
    ]),
  "a loser with I/O": async (ctx) => {
    await ctx.race({
      slow: () => stat(".").then(() => ctx.sleep("slow", "1d")),
      fast: () => ctx.sleep("fast", "1h"),
    });
    await step(ctx, "after");
  },
};

test.each(Object.entries(CORRECT))("determinism: a test passes with %s", async (_, run) => {
  const flow = flowOf(run);
  await using t = await testApp({ tasks: [flow, echo], logger: false });
  expect(await t.run(flow, undefined)).toBe("done");
});

test.each([1, 3])("determinism: %i steps with random names do not run on and on", async (count) => {
  let calls = 0;
  let names = 0;
  const flow = flowOf(async (ctx) => {
    for (let n = 0; n < count; n += 1) await ctx.step(`charge ${++names}`, () => ++calls);
    await step(ctx, "close");
  });
  await using t = await testApp({ tasks: [flow], logger: false });
  await expect(t.run(flow, undefined)).rejects.toThrow('the history has the step "charge 1".');
  await t.clock.advance("1s");
  expect(calls).toBe(1);
});
