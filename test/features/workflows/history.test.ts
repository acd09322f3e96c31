/** Rules 1 to 4, 9 and 10: what a workflow records, and what replays make of it. */
import { expect, test } from "vitest";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { createWorld } from "../../support/world.ts";

const go = defineSignal<string>("go");

test("history: ctx.now() is the time of the last event, in every replay", async () => {
  await using world = createWorld();
  const began = world.clock.now();
  const calls: number[][] = [];
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      const times = [ctx.now() - began];
      calls.push(times);
      await ctx.step("work", () => world.clock.sleep(2_000));
      times.push(ctx.now() - began);
      await ctx.waitFor(go);
      times.push(ctx.now() - began);
      await ctx.sleep("rest", new Date(ctx.now() + 30_000));
      times.push(ctx.now() - began);
    },
  });
  await (await world.app([flow])).createWorker({ awake: 0 }).start();
  const task = await flow.delay(undefined);
  await world.clock.advance("10s");
  await task.signal(go, "now");
  await world.drive(task.result());
  expect(calls).toEqual([
    [0, 2_000],
    [0, 2_000, 10_000],
    [0, 2_000, 10_000, 40_000],
  ]);
});

test.each([
  ["50s", "in time"],
  ["70s", "timed out"],
] as const)(
  "history: a signal after %s of a downtime is %s",
  { tags: "long" },
  async (sentAfter, result) => {
    await using world = createWorld();
    const flow = defineTask({
      name: "flow",
      run: async (_: undefined, ctx) => (await ctx.waitFor(go, { timeout: "1m" })) ?? "timed out",
    });
    const app = await world.app([flow]);
    const first = app.createWorker({ awake: 0 });
    await first.start();
    const task = await flow.delay(undefined);
    await world.clock.settle();
    await world.drive(first.stop());
    await world.clock.advance(sentAfter);
    await task.signal(go, "in time");
    await world.clock.advance("5m");
    await app.createWorker().start();
    expect(await world.drive(task.result())).toBe(result);
  },
);

test("history: a signal with an id is accepted once, for each name and task", async () => {
  await using world = createWorld();
  const other = defineSignal<string>("other");
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => [
      await ctx.waitFor(go, { as: "first" }),
      await ctx.waitFor(go, { as: "second" }),
      await ctx.waitFor(other),
      (await ctx.waitFor(go, { as: "third", timeout: "10s" })) ?? "none",
    ],
  });
  const app = await world.app([flow]);
  await app.createWorker().start();
  for (const _ of ["the task", "a new task with its id"]) {
    const task = await flow.delay(undefined, { id: "f" });
    const click = () => task.signal(go, "click", { id: "a" });
    const [one, two] = await world.drive(Promise.all([click(), click()]));
    expect(two).toBe(one);
    await world.clock.advance("1s");
    await click();
    await task.signal(go, "next", { id: "b" });
    await task.signal(other, "other", { id: "a" });
    expect(await world.drive(task.result())).toEqual(["click", "next", "other", "none"]);
    expect(await click()).toBe(one);
    await expect(task.signal(go, "new", { id: "c" })).rejects.toMatchObject({ code: "TASK_ENDED" });
    await world.drive(app.tasks.remove("f"));
  }
});

test.each(["", "x".repeat(201), 7])("history: the signal id %# is refused", async (id) => {
  await using world = createWorld();
  const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => ctx.waitFor(go) });
  await world.app([flow]);
  const task = await flow.delay(undefined);
  await expect(task.signal(go, "a", { id: id as string })).rejects.toMatchObject({
    code: "INVALID_OPTIONS",
    message: expect.stringMatching(/signal go.*200/s),
  });
});

test("history: the name of a step may be any text", async () => {
  await using world = createWorld();
  const names = ["a+b@example.com", "a b@example.com", "ä/#\n", "東京", "x".repeat(1_000)];
  const echo = defineTask({ name: "echo", run: (text: string) => text });
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      const results: unknown[] = [];
      for (const name of names) {
        results.push(await ctx.run(echo, name, { as: name }));
        results.push(await ctx.step(`!${name.slice(0, 999)}`, () => name));
      }
      return results;
    },
  });
  const app = await world.app([echo, flow]);
  await app.createWorker({ awake: 0 }).start();
  const task = await flow.delay(undefined);
  expect(await world.drive(task.result())).toEqual(names.flatMap((name) => [name, name]));
  const steps = (await app.tasks.tree(task.id))?.steps ?? [];
  expect(steps.filter(({ kind }) => kind === "task").map(({ name }) => name)).toEqual(names);
});

test("history: lines that were logged before a kill are not logged again", async () => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      for (const n of [1, 2]) {
        ctx.log(`line ${n}`);
        await ctx.step(`step ${n}`, () => n);
      }
      await ctx.waitFor(go);
      ctx.log("line 3");
    },
  });
  const { kill } = await startMortalWorker(world, [flow], { awake: "1m" });
  const app = await world.app([flow]);
  const task = await flow.delay(undefined);
  await world.clock.advance("3s");
  await kill();
  await app.createWorker().start();
  await task.signal(go, "now");
  await world.drive(task.result());
  expect((await task.log()).lines.map(({ text }) => text)).toEqual(["line 1", "line 2", "line 3"]);
});

test.each([
  ["awake", 1_000],
  ["asleep", 10_000],
])("history: a stop loses no branch of a handler that is %s", async (_, stopMs) => {
  await using world = createWorld();
  let asked = 0;
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => {
      const isFirstCall = calls++ === 0;
      // The process of the first call ends with its worker, so its request is never answered.
      const fetched = isFirstCall ? new Promise(() => {}) : world.clock.sleep(100);
      return Promise.all([ctx.waitFor(go), fetched.then(() => ctx.step("ask", () => ++asked))]);
    },
  });
  let calls = 0;
  const app = await world.app([flow]);
  const first = app.createWorker();
  await first.start();
  const task = await flow.delay(undefined);
  await world.clock.advance(stopMs);
  await world.drive(first.stop());
  expect(await task.state()).toMatchObject({ state: "pending" });
  await app.createWorker().start();
  await world.until(() => asked === 1);
});

test.each([
  ["keeps a failure that was handled", false, ["card", "wallet", "ship", "ship"]],
  ["reruns a handled failure that is the cause", true, ["card", "wallet", "card", "ship"]],
])("history: a manual retry %s", async (_, rethrows, expected) => {
  await using world = createWorld();
  const calls: string[] = [];
  let isBroken = true;
  const work = (name: string, breaks: boolean) => () => {
    calls.push(name);
    if (breaks && isBroken) throw new Error(`${name} is down`);
  };
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      try {
        await ctx.step("card", work("card", true));
      } catch (cause) {
        await ctx.step("wallet", work("wallet", false));
        if (rethrows) throw new Error("not paid by card", { cause });
      }
      await ctx.step("ship", work("ship", true));
    },
  });
  await (await world.app([flow])).createWorker().start();
  const task = await flow.delay(undefined);
  expect(await world.drive(task.settle())).toMatchObject({ state: "failed" });
  isBroken = false;
  await task.retry({ force: true });
  await world.drive(task.result());
  expect(calls).toEqual(expected);
});
