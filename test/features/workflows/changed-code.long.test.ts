/** Workflows under way whose code is changed by a deploy. */
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld, type World } from "../../support/world.ts";

type Run = (ctx: TaskContext) => Promise<unknown>;

const go = defineSignal("go");
const one = defineTask({ name: "one", run: () => "one" });
const two = defineTask({ name: "two", run: () => "two" });

/** Takes the worker away, and starts one whose code of the task `order` is another. */
async function deploy(world: World, run: Run) {
  const order = defineTask({ name: "order", run: (_: unknown, ctx) => run(ctx as TaskContext) });
  const app = await world.app([order, one, two]);
  await app.createWorker().start();
  return { app, order, stop: () => world.drive(app.close()) };
}

const KINDS: Readonly<Record<string, Run>> = {
  "a function": (ctx) => ctx.step("x", () => "called"),
  "a run of one": (ctx) => ctx.run(one, undefined, { as: "x" }),
  "several runs of one": async (ctx) => (await ctx.map(one, [undefined], { as: "x" })).count,
  "a sleep": (ctx) => ctx.sleep("x", "10ms"),
  "the signal go": (ctx) => ctx.waitFor(go, { as: "x", timeout: "10ms" }),
  "a run of two": (ctx) => ctx.run(two, undefined, { as: "x" }),
};

const CHANGES = Object.keys(KINDS).flatMap((was) =>
  Object.keys(KINDS)
    .filter((is) => is !== was)
    .map((is) => [was, is] as const),
);

test.each(CHANGES)("changed code: a step that was %s and is %s pauses", async (was, is) => {
  await using world = createWorld();
  const then = (run: Run | undefined) => async (ctx: TaskContext) => {
    const result = await run?.(ctx);
    await ctx.sleep("night", "20m");
    return result ?? "nothing";
  };
  const before = await deploy(world, then(KINDS[was]));
  const { id } = await before.order.delay({});
  await world.until(async () => {
    const task = await before.app.tasks.get(id);
    return task?.asleep === true && task.waitsFor === "night";
  });
  await before.stop();
  const after = await deploy(world, then(KINDS[is]));
  await world.clock.advance("25m");
  expect(await after.app.tasks.get(id)).toMatchObject({
    paused: true,
    error: {
      code: "REPLAY_DIVERGED",
      message: expect.stringContaining(`was recorded as ${was} but is now ${is}.`),
    },
  });
  await after.stop();
  // Once the code is right, the task goes on.
  const right = await deploy(world, then(KINDS[was]));
  const end = await world.drive(right.app.tasks.handle(id).settle());
  expect(end).toMatchObject({ state: "succeeded" });
});

const call = (ctx: TaskContext, name: string) => ctx.step(name, () => name);
const run = (ctx: TaskContext, name: string) => ctx.run(one, undefined, { as: name });

/** Two versions of a handler, and which finished steps look as if they were renamed. */
const VERSIONS: readonly (readonly [what: string, v1: Run, v2: Run, passed: object])[] = [
  [
    "a function is renamed",
    (ctx) => call(ctx, "charge"),
    (ctx) => call(ctx, "charge-card"),
    { charge: "charge-card" },
  ],
  [
    "a task is renamed",
    (ctx) => run(ctx, "charge"),
    (ctx) => run(ctx, "charge-card"),
    { charge: "charge-card" },
  ],
  [
    "a function becomes a task of another name",
    (ctx) => call(ctx, "charge"),
    (ctx) => run(ctx, "charge-card"),
    { charge: "charge-card" },
  ],
  [
    "one of several at the same time is renamed",
    (ctx) => Promise.all([run(ctx, "a"), run(ctx, "b"), call(ctx, "c")]),
    (ctx) => Promise.all([run(ctx, "a"), run(ctx, "b2"), call(ctx, "c")]),
    { b: "b2" },
  ],
  [
    "all are renamed",
    async (ctx) => {
      for (let n = 0; n < 20; n += 1) await (n % 2 ? run : call)(ctx, `s${n}`);
    },
    async (ctx) => {
      for (let n = 0; n < 20; n += 1) await (n % 2 ? run : call)(ctx, `t${n}`);
    },
    Object.fromEntries(Array.from({ length: 20 }, (_, n) => [`s${n}`, `t${n}`])),
  ],
  [
    "one is left out",
    async (ctx) => [await call(ctx, "a"), await run(ctx, "b")],
    async (ctx) => call(ctx, "a"),
    {},
  ],
  [
    "one is added",
    (ctx) => call(ctx, "a"),
    async (ctx) => [await run(ctx, "new"), await call(ctx, "a")],
    {},
  ],
  [
    "two change their places",
    async (ctx) => [await call(ctx, "a"), await run(ctx, "b")],
    async (ctx) => [await run(ctx, "b"), await call(ctx, "a")],
    {},
  ],
];

/** Accepts the present code whenever it pauses a task, and counts how often, until that ends. */
async function acceptToEnd(world: World, app: App, id: string): Promise<number> {
  for (let count = 0; ; count += 1) {
    const stateOf = () => app.tasks.get(id);
    await world.until(() => stateOf().then((task) => Boolean(task?.paused || task?.finishedAt)));
    if (!(await stateOf())?.paused) return count;
    await world.drive(app.tasks.retry(id, { acceptCode: true }));
    await world.clock.advance("10s");
  }
}

test.each(VERSIONS)("changed code: %s", async (what, v1, v2, passed) => {
  await using world = createWorld();
  using events = noteEvents("etask:task:step-passed-by");
  const then = (first: Run) => async (ctx: TaskContext) => {
    await first(ctx);
    await ctx.sleep("night", "20m");
    await call(ctx, "morning");
    await ctx.sleep("day", "20m");
    return call(ctx, "evening");
  };
  const before = await deploy(world, then(v1));
  const { id } = await before.order.delay({});
  await world.until(async () => {
    const task = await before.app.tasks.get(id);
    return task?.asleep === true && task.waitsFor === "night";
  });
  await before.stop();
  const { app } = await deploy(world, then(v2));
  const added = what === "one is added" ? 1 : 0;
  expect(await acceptToEnd(world, app, id)).toBe(Object.keys(passed).length + added);
  const end = await world.drive(app.tasks.handle(id).settle());
  expect(end).toEqual({ state: "succeeded", result: "evening" });
  const told = events.seen.map(({ step, instead }) => [step, instead]);
  expect(told).toHaveLength(Object.keys(passed).length);
  expect(Object.fromEntries(told)).toEqual(passed);
  const tree = await world.drive(app.tasks.tree(id));
  const marked = tree?.steps.filter(({ instead }) => instead !== undefined) ?? [];
  expect(Object.fromEntries(marked.map(({ name, instead }) => [name, instead]))).toEqual(passed);
  const why = await world.drive(app.tasks.why(id));
  expect(why.reasons.some(({ code }) => code === "steps-passed-by")).toBe(told.length > 0);
});

test("changed code: nobody is alarmed when a retry needs no refund any more", async () => {
  await using world = createWorld();
  using events = noteEvents("etask:task:step-passed-by");
  let isOpen = false;
  const held: number[] = [];
  const { order } = await deploy(world, async (ctx) => {
    const began = world.clock.now();
    await call(ctx, "charge");
    try {
      await ctx.step("ship", () => {
        if (!isOpen) throw new FinalError("the harbour is closed");
      });
    } catch (error) {
      await run(ctx, "refund");
      throw error;
    }
    held.push(world.clock.now() - began);
    for (const day of ["monday", "tuesday"]) {
      await run(ctx, `mail on ${day}`.replaceAll(" ", "-"));
      await ctx.sleep(day, "10m");
    }
  });
  const handle = await order.delay({});
  expect(await world.drive(handle.settle())).toMatchObject({ state: "failed" });
  isOpen = true;
  await world.drive(handle.retry({ force: true }));
  expect(await world.drive(handle.settle())).toEqual({ state: "succeeded" });
  expect(Math.max(...held)).toBeLessThan(100);
  expect(events.seen).toEqual([]);
});

test("changed code: who names steps by chance is paused, and told why", async () => {
  await using world = createWorld();
  let charged = 0;
  const { order } = await deploy(world, async (ctx) => {
    await ctx.step(`charge at ${Math.floor(world.random.next() * 1e9)}`, () => {
      charged += 1;
    });
    for (const pause of ["a", "b", "c"]) await ctx.sleep(pause, "10m");
  });
  const handle = await order.delay({});
  await world.clock.advance("1h");
  const message = expect.stringMatching(/charge at \d+.*If the code is unchanged/);
  expect(await handle.state()).toMatchObject({ paused: true, error: { message } });
  expect(charged).toBe(1);
});

test("changed code: steps count that are not asked for any more", async () => {
  await using world = createWorld();
  let charged = 0;
  const charge = async (ctx: TaskContext, round: string) => {
    for (let n = 0; n < 600; n += 1) {
      await ctx.step(`${round} ${n}`, () => {
        charged += 1;
      });
    }
  };
  const { order } = await deploy(world, async (ctx) => {
    if (charged === 0) await charge(ctx, "removed");
    await ctx.sleep("night", "20m");
    await charge(ctx, "added");
  });
  const handle = await order.delay({});
  expect(await world.drive(handle.settle())).toMatchObject({
    error: { code: "STEP_MISUSED", message: expect.stringContaining("1000") },
  });
  // The sleep is a step too.
  expect(charged).toBe(999);
});
