/** The limit of steps, and the warning before it. */
import { expect, test } from "vitest";
import { runAgent } from "../../../src/ai/index.ts";
import { again, defineTask, type TaskContext } from "../../../src/index.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";
import { modelOf } from "../ai/mock-model.ts";

function plainSteps(ctx: TaskContext, length: number) {
  return ctx.all(Array.from({ length }, (_, at) => ctx.step(`plain ${at}`, () => {})));
}

function ask(ctx: TaskContext, as: string) {
  return runAgent(ctx, { model: modelOf("spam"), prompt: "Classify" }, { as });
}

function workflow(run: (ctx: TaskContext) => Promise<unknown>) {
  return defineTask({ name: "loop", run: async (_: undefined, ctx) => void (await run(ctx)) });
}

test("step limit: runAgent counts as two steps, and a warning comes first", async () => {
  using warnings = noteEvents("etask:task:many-steps");
  const task = workflow(async (ctx) => {
    await ask(ctx, "first");
    await plainSteps(ctx, 996);
    await ask(ctx, "mail #2");
    await ctx.step("banner:shown", () => {});
  });
  await expect(runHandler(task, undefined)).rejects.toThrow("one more, banner:shown.");
  expect(warnings.seen).toMatchObject([{ name: "loop", steps: 750, limit: 1_000 }]);
});

test("step limit: a turn that a deploy has removed counts as two", { tags: "long" }, async () => {
  const old = workflow(async (ctx) => {
    await ask(ctx, "mail #1");
    await ctx.sleep("pause", "1d");
  });
  const changed = workflow(async (ctx) => {
    await ctx.sleep("pause", "1d");
    await plainSteps(ctx, 998);
  });
  await using t = await testApp({ tasks: [old], logger: false });
  const task = await old.delay(undefined);
  await t.skip("1h");
  await t.restart({ tasks: [changed] });
  await expect(t.until(task.result())).rejects.toThrow("plain 997, and no longer calls 2 of");
});

test("step limit: each round warns once, in spite of replays", { tags: "long" }, async () => {
  const child = defineTask({ name: "child", run: () => {} });
  const loop = defineTask({
    name: "loop",
    async run(round: number, ctx) {
      await plainSteps(ctx, 749);
      if (round === 3) return "done";
      if (round === 2) await ctx.run(child);
      await ctx.sleep("one", "1d");
      await ctx.sleep("two", "1d");
      return again(round + 1);
    },
  });
  const warnings: string[] = [];
  const logger = { warn: (message: string) => void warnings.push(message) };
  await using t = await testApp({ tasks: [loop, child], logger });
  await t.until((await loop.delay(1)).result());
  expect(warnings.filter((text) => text.includes("return again(input)"))).toHaveLength(2);
});

test("step limit: the uses of one name count, and the error shows both ways out", async () => {
  const task = workflow((ctx) => {
    return ctx.all(Array.from({ length: 1_001 }, () => ctx.step("mail", () => {})));
  });
  await expect(runHandler(task, undefined)).rejects.toThrow(/mail#1001.*again\(input\).*ctx\.map/);
});

test("repeated names: a second runAgent with the same name is refused", async () => {
  const task = workflow((ctx) => ask(ctx, "triage").then(() => ask(ctx, "triage")));
  await expect(runHandler(task, undefined)).rejects.toThrow("two steps named triage:start.");
});
