import { expect, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { createWorld, type World } from "../../support/world.ts";

const increase = defineTask({ name: "increase", run: (n: number) => n + 1 });
const echo = defineTask({ name: "echo", run: (given: unknown) => given });
/** Its input is looked at first, so it cannot begin by itself. */
const checked = defineTask({
  name: "checked",
  input: { "~standard": { version: 1, vendor: "test", validate: (value: unknown) => ({ value }) } },
  run: (given) => given,
});

/** Runs a handler to its end, and says how often it was called and when its steps began. */
async function play(
  world: World,
  run: (ctx: TaskContext, wait: typeof increase) => Promise<unknown>,
  more: readonly RegisteredTask[] = [],
) {
  let calls = 0;
  const began: Record<string, number> = {};
  const wait = defineTask({
    name: "wait",
    run: async (ms: number, ctx) => {
      await world.clock.sleep(ms, ctx.signal);
      return ms;
    },
  });
  const task = defineTask({
    name: "task",
    run: (_: unknown, ctx) => {
      calls += 1;
      return run(ctx, wait);
    },
  });
  const since = world.clock.now();
  const middleware = {
    run: <T>({ id }: { readonly id: string }, next: () => Promise<T>) => {
      began[id] ??= world.clock.now() - since;
      return next();
    },
  };
  const tasks = [task, wait, increase, echo, checked, ...more];
  const app = await world.app(tasks, { middleware: [middleware] });
  await app.createWorker({ concurrency: 50 }).start();
  const end = await world.drive((await task.delay(undefined, { id: "t" })).settle());
  return { end, calls, began, tookMs: world.clock.now() - since };
}

test("inputs: what was awaited before can be one", async () => {
  await using world = createWorld();
  const { end } = await play(world, async (ctx) => {
    const one = ctx.run(increase, 0);
    await one;
    return ctx.run(checked, one);
  });
  expect(end).toMatchObject({ state: "succeeded", result: 1 });
});

test("inputs: one result can be in it twice", async () => {
  await using world = createWorld();
  const { end } = await play(world, async (ctx) => {
    const one = ctx.run(increase, 0);
    return ctx.run(checked, ctx.all({ a: one, b: one }));
  });
  expect(end).toMatchObject({ state: "succeeded", result: { a: 1, b: 1 } });
});

test.each([0, 1, 2])("inputs: a list of %i results is a list", async (count) => {
  await using world = createWorld();
  const { end } = await play(world, (ctx) => {
    const list = Array.from({ length: count }, (_, n) => ctx.run(increase, n, { as: `${n}` }));
    return ctx.run(echo, ctx.all(list));
  });
  expect(end).toMatchObject({ state: "succeeded", result: [1, 2].slice(0, count) });
});

test("inputs: one result can be that of a step that has begun and of one that waits", async () => {
  await using world = createWorld();
  const { end, calls } = await play(world, async (ctx, wait) => {
    const one = ctx.run(increase, 0);
    const both = ctx.run(echo, ctx.all([one, ctx.run(wait, 60_000)]), { as: "both" });
    const first = ctx.run(echo, one, { as: "first" });
    await ctx.sleep("a while", "10s");
    return ctx.all([first, both]);
  });
  expect(end).toMatchObject({ state: "succeeded", result: [1, [1, 60_000]] });
  expect(calls).toBeLessThan(5);
});

test("inputs: a race is decided as before when the step after its winner has begun", async () => {
  await using world = createWorld();
  const winners: string[] = [];
  const { end } = await play(world, async (ctx, wait) => {
    const first = ctx.run(wait, 1_000, { as: "first" });
    const after = ctx.run(checked, first);
    const second = ctx.run(wait, 2_000, { as: "second" });
    await ctx.run(wait, 3_000, { as: "third" });
    const named = [first.then(() => "first"), second.then(() => "second")];
    winners.push(await Promise.race(named));
    await ctx.sleep("a while", "10s");
    return after;
  });
  expect(end).toMatchObject({ state: "succeeded" });
  expect(winners).toEqual(["first", "first"]);
});

test("inputs: the time to be started counts from when the input is there", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const soon = defineTask({ name: "soon", expiresIn: "10s", run: (given: number) => given });
  const { end } = await play(world, (ctx, wait) => ctx.run(soon, ctx.run(wait, 60_000)), [soon]);
  expect(end).toMatchObject({ state: "succeeded", result: 60_000 });
});

test.each([7, 40])(
  "inputs: one result can be that of %i others",
  { tags: "long" },
  async (count) => {
    await using world = createWorld();
    const { end } = await play(world, async (ctx, wait) => {
      const one = ctx.run(wait, 60_000);
      const made = Array.from({ length: count }, (_, n) => ctx.run(increase, one, { as: `${n}` }));
      const all = ctx.all(made);
      await ctx.sleep("a while", "10s");
      return all;
    });
    expect(end).toMatchObject({ state: "succeeded", result: Array(count).fill(60_001) });
  },
);

test("inputs: many steps can wait for one each", async () => {
  await using world = createWorld();
  const { end } = await play(world, (ctx, wait) => {
    const waits = Array.from({ length: 33 }, (_, n) => ctx.run(wait, 60_000 + n, { as: `w${n}` }));
    return ctx.all(waits.map((one, n) => ctx.run(increase, one, { as: `${n}` })));
  });
  const result = Array.from({ length: 33 }, (_, n) => 60_001 + n);
  expect(end).toMatchObject({ state: "succeeded", result });
});

test("inputs: a step that its task must begin does not wait for others beside it", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { began } = await play(world, async (ctx, wait) => {
    const later = ctx.run(checked, ctx.run(increase, 0, { as: "0" }), { as: "later" });
    const made = ctx.run(checked, ctx.run(increase, 1, { as: "1" }));
    await ctx.all([made, ctx.run(wait, 600_000)]);
    return later;
  });
  expect(began).toMatchObject({ "t/checked": 0, "t/later": 0 });
});

test("inputs: a failure among several is heard of at once", async () => {
  await using world = createWorld();
  const fails = defineTask({
    name: "fails",
    run: () => {
      throw new FinalError("no");
    },
  });
  const run = (ctx: TaskContext, wait: typeof increase) =>
    ctx.run(checked, ctx.all([ctx.run(fails, undefined), ctx.run(wait, 600_000)]));
  const { end, tookMs } = await play(world, run, [fails]);
  expect(end).toMatchObject({ state: "failed", error: { message: expect.stringMatching("no") } });
  expect(tookMs).toBeLessThan(1_000);
});

test("inputs: a task is called a few times for many, however they end", async () => {
  await using world = createWorld();
  const { end, calls } = await play(world, (ctx, wait) => {
    const waits = Array.from({ length: 40 }, (_, n) =>
      ctx.run(wait, (41 - n) * 1_000, { as: `${n}` }),
    );
    return ctx.run(echo, ctx.all(waits));
  });
  expect(end).toMatchObject({ state: "succeeded" });
  expect(calls).toBeLessThan(15);
});

test("inputs: a step gets what its input and its options are at the call", async () => {
  await using world = createWorld();
  const headers: Record<string, string>[] = [];
  const seen = defineTask({
    name: "seen",
    run: (list: unknown, ctx) => {
      headers.push({ ...ctx.headers });
      return list;
    },
  });
  const { end } = await play(
    world,
    async (ctx) => {
      const batch = [1];
      const options = { as: "a", headers: { tenant: "one" } };
      const steps: Promise<unknown>[] = [ctx.run(seen, batch, options)];
      batch[0] = 2;
      steps.push(ctx.run(checked, batch, { as: "b" }));
      batch[0] = 3;
      options.as = "c";
      const lists = [batch, [4]];
      const many = [ctx.map(seen, lists, options), ctx.map(checked, lists, { as: "d" })];
      batch[0] = 5;
      lists.length = 0;
      options.headers.tenant = "another";
      const made = await Promise.all(many);
      return [await Promise.all(steps), ...(await Promise.all(made.map((one) => one.toArray())))];
    },
    [seen],
  );
  expect(end).toMatchObject({
    result: [
      [[1], [2]],
      [[3], [4]],
      [[3], [4]],
    ],
  });
  expect(headers).toEqual(Array(3).fill({ tenant: "one" }));
});

test("inputs: one that JSON cannot hold fails its step, not the call", async () => {
  await using world = createWorld();
  const { end } = await play(world, async (ctx) => {
    const bad = () => 1;
    const one = ctx.run(echo, bad).catch((error: Error) => error.message);
    const list = ctx.map(echo, [1, bad], { as: "many" }).catch((error: Error) => error.message);
    return [await one, await list];
  });
  const [one, list] = (end as { result: string[] }).result;
  expect(one).toMatch(/^input cannot be stored.*a function/);
  expect(list).toMatch(/^input\[1\] cannot be stored.*a function/);
});

test("inputs: a task of somebody else that has the id of one of many is left alone", async () => {
  await using world = createWorld();
  const app = await world.app([increase]);
  await increase.delay(1, { id: "t/echo.00001", in: "1h" });
  const { end } = await play(world, (ctx) => ctx.map(echo, [1, 2, 3]));
  expect(end).toMatchObject({
    error: { message: expect.stringMatching(/id t\/echo.00001.*"as"/) },
  });
  expect(await app.tasks.get("t/echo.00001")).toMatchObject({ name: "increase" });
});
