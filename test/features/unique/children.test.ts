/** `unique`, `throttle` and `debounce` cannot apply to a child, so its caller has to waive them. */
import { expect, test } from "vitest";
import { chain, each, group } from "../../../src/canvas/index.ts";
import {
  type BaseTask,
  defineTask,
  type TaskContext,
  type TaskHandle,
} from "../../../src/index.ts";
import { runHandler } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld, type World } from "../../support/world.ts";

const THROTTLE = { throttle: { key: "all", per: "1d" } } as const;
const CLAIMS = {
  unique: { unique: "all" },
  throttle: THROTTLE,
  debounce: { debounce: { key: "all", wait: "1s" } },
};

type Nudge = BaseTask<number, number>;
type Flow = (ctx: TaskContext, nudge: Nudge) => Promise<unknown>;

/** One version of the code, with a worker. */
async function deploy(world: World, claim: object, flow: Flow, done: unknown[] = []) {
  const nudge = defineTask({ name: "nudge", ...claim, run: (n: number) => (done.push(n) ? n : 0) });
  const cart = defineTask({ name: "cart", run: (_, ctx) => flow(ctx, nudge) });
  const app = await world.app([nudge, cart]);
  const work = () => world.drive(app.createWorker({ awake: 0, queues: "*" }).start());
  return { nudge, cart, app, work };
}

async function pauseOf(world: World, task: TaskHandle): Promise<string> {
  await world.until(async () => (await task.state()).error !== undefined);
  const { state, error } = await task.state();
  expect([state, error?.code]).toEqual(["scheduled", "STEP_MISUSED"]);
  return String(error?.message);
}

const CALLS: Readonly<
  Record<string, (ctx: TaskContext, nudge: Nudge, options?: { unique: false }) => Promise<unknown>>
> = {
  "ctx.run": (ctx, nudge, options) => ctx.run(nudge, 1, options),
  "ctx.map": (ctx, nudge, options) => ctx.map(nudge, [1], options),
  "a chunk": (ctx, nudge, options) => ctx.map(nudge, [1], { ...options, chunk: 2 }),
};
const CASES = Object.entries(CALLS).flatMap(([how, call]) =>
  Object.entries(CLAIMS).map(([kind, claim]) => ({ how, call, kind, claim })),
);

test.each(CASES)(
  "$how with $kind pauses until a deploy waives it",
  async ({ call, kind, claim }) => {
    await using world = createWorld();
    const done: unknown[] = [];
    const flowWith =
      (options?: { unique: false }): Flow =>
      async (ctx, nudge) => {
        await ctx.step("charge", () => {}, { undo: () => void done.push("refund") });
        const beside = ctx.step("beside", () => {});
        try {
          await call(ctx, nudge, options);
        } catch {}
        await beside;
      };
    const first = await deploy(world, claim, flowWith(), done);
    await first.work();
    const task = await world.drive(first.cart.delay());
    expect(await pauseOf(world, task)).toMatch(
      new RegExp(`nudge has ${kind}.*unique: false.*limit`),
    );
    // A new worker replays the workflow, which must not count as past the call.
    await first.work();
    await world.clock.advance("1m");
    expect(done).toEqual([]);
    await world.drive(first.app.close());
    const { app, work } = await deploy(world, claim, flowWith({ unique: false }), done);
    await work();
    await world.drive(app.tasks.handle(task.id).result());
    expect(done).toEqual([1]);
  },
);

test("derive waives the claim, also in a canvas, and each child gets its own task", async () => {
  await using world = createWorld();
  using warnings = noteEvents("etask:task:option-ignored");
  const done: unknown[] = [];
  const flow: Flow = async (ctx, nudge) => {
    const free = nudge.derive({ unique: false });
    await ctx.run(free, 1);
    await ctx.map(free, [2, 3], { as: "more" });
    await ctx.run(chain(free, free), 4);
  };
  const { cart, work } = await deploy(world, THROTTLE, flow, done);
  await work();
  await world.drive((await world.drive(cart.delay())).result());
  expect(done.sort()).toEqual([1, 2, 3, 4, 4]);
  expect(warnings.seen).toEqual([]);
});

test("a child takes no key, and runHandler shows the mistake", async () => {
  const nudge = defineTask({ name: "nudge", ...THROTTLE, run: () => {} });
  const cartWith = (options: object) =>
    defineTask({ name: "cart", run: (_: undefined, ctx) => ctx.run(nudge, undefined, options) });
  await expect(runHandler(cartWith({ unique: "k" }))).rejects.toThrow("can only be false");
  await expect(runHandler(cartWith({}))).rejects.toThrow("nudge has throttle");
});

test("workflows past the call go on, and a replay finds those that are at it", async () => {
  await using world = createWorld();
  const flow: Flow = async (ctx, nudge) => {
    const first = ctx.run(nudge, 0, { as: "first", queue: "side", unique: false });
    await ctx.run(nudge, first);
    await ctx.map(nudge, [2], { as: "more" });
    // This call leaves no record.
    await ctx.run(nudge, new Map() as never, { as: "invalid" }).catch(() => {});
    await ctx.sleep("later", "1h");
  };
  // Tags need the input, so only the handler can start the second child.
  const tags = () => ["t"];
  const old = await deploy(world, { tags }, flow);
  await old.work();
  const { queues } = old.app;
  // The second workflow still waits for its first child at the deploy.
  for (const act of [
    () => old.cart.delay(undefined, { id: "past" }),
    () => queues.pause("side"),
    () => old.cart.delay(undefined, { id: "at" }),
  ]) {
    await world.drive<unknown>(act());
    await world.clock.advance("10s");
  }
  await world.drive(old.app.close());
  const { app, work } = await deploy(world, { ...THROTTLE, tags }, flow);
  const report = JSON.stringify(await world.drive(app.tasks.replay()));
  expect(report).toMatch(/"effect":"pause".*nudge has throttle/);
  expect([report.includes('"at"'), report.includes('"past"')]).toEqual([true, false]);
  await world.drive(app.queues.resume("side"));
  await work();
  await world.drive(app.tasks.handle("past").result());
  expect(await pauseOf(world, app.tasks.handle("at"))).toContain("nudge has throttle");
});

test("a cancel of the paused workflow runs its undos", async () => {
  await using world = createWorld();
  const done: unknown[] = [];
  const { cart, work } = await deploy(world, THROTTLE, async (ctx, nudge) => {
    await ctx.step("charge", () => {}, { undo: () => void done.push("refund") });
    await ctx.run(nudge, 1);
  });
  await work();
  const task = await world.drive(cart.delay());
  await pauseOf(world, task);
  await world.drive(task.cancel());
  expect([(await world.drive(task.settle())).state, done]).toEqual(["cancelled", ["refund"]]);
});

test("a canvas is refused at its enqueue, and pauses a workflow that runs it", async () => {
  await using world = createWorld();
  const { nudge, cart, app, work } = await deploy(world, THROTTLE, (ctx, part) =>
    ctx.run(group({ part }), 1),
  );
  const named = group({ nudge }).derive({ name: "named" });
  await world.app([named]);
  const free = nudge.derive({ unique: false });
  for (const refused of [
    () => chain(free, nudge).delay(1),
    () => each(group({ nudge })).delayMany([[1]]),
    () => named.delay(1),
    () => app.schedules.create("daily", { task: group({ nudge }), input: 1, every: "1d" }),
  ]) {
    await expect(async () => refused()).rejects.toThrow(/nudge has throttle.*unique: false.*limit/);
  }
  expect((await app.tasks.list()).items).toEqual([]);
  await work();
  expect(await pauseOf(world, await world.drive(cart.delay()))).toContain("part of a canvas");
});

test("a canvas that is stored already goes on, with one warning", async () => {
  await using world = createWorld();
  using warnings = noteEvents("etask:task:option-ignored");
  const old = await deploy(world, {}, async () => {});
  const { id } = await world.drive(chain(old.nudge, old.nudge).delay(1));
  await world.drive(old.app.close());
  const { app, work } = await deploy(world, THROTTLE, async () => {});
  await work();
  expect(await world.drive(app.tasks.handle(id).result())).toBe(1);
  expect(warnings.seen).toMatchObject([{ name: "nudge", option: "throttle" }]);
});

test("a stored canvas with a name pauses, and is told to use derive", async () => {
  await using world = createWorld();
  const deployNamed = async (claim: object) => {
    const { nudge } = await deploy(world, claim, async () => {});
    return world.app([chain(nudge, nudge).derive({ name: "named" })]);
  };
  const task = await world.drive((await deployNamed({})).tasks.enqueue("named", 1));
  await world.drive((await deployNamed(THROTTLE)).createWorker().start());
  expect(await pauseOf(world, task)).toContain("derive({ unique: false })");
});
