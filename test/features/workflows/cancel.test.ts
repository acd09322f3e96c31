/** What a cancel means for the steps of a handler that is running. */
import { expect, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { snooze } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { type BaseTask, defineTask } from "../../../src/task/define/task.ts";
import { signalRange } from "../../../src/task/keys/keyspace.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

type Pay = (name: string, ms?: number, result?: ReturnType<typeof snooze>) => Promise<string>;

/** Starts a workflow. `pay` is a function step that ignores its signal. */
async function play(world: World, run: (ctx: TaskContext, pay: Pay) => unknown, depth = 0) {
  const paid: string[] = [];
  const flow = defineTask({
    name: "flow",
    run: (above: number, ctx): unknown => {
      if (above > 0) return ctx.run(flow as never, (above - 1) as never);
      return run(ctx, (name, ms = 1_000, result = undefined) =>
        ctx.step(name, async () => {
          paid.push(name);
          await world.clock.sleep(ms);
          return result ?? name;
        }),
      );
    },
  });
  const { app, store } = await troubledApp(world, [flow]);
  const worker = app.createWorker();
  await worker.start();
  const handle = await flow.delay(depth, { id: "f" });
  await world.until(() => paid.length > 0);
  const end = async () => {
    const { state } = await world.drive(handle.settle());
    await world.clock.advance(30_000);
    return state;
  };
  return { app, store, worker, handle, paid, end };
}

const payout = async (_: TaskContext, pay: (name: string) => Promise<string>) => [
  await pay("a"),
  await pay("b"),
  await pay("c"),
];

test.each([0, 1, 2])("cancel: no further function starts, %i tasks below it", async (depth) => {
  await using world = createWorld();
  const { handle, paid, end } = await play(world, payout, depth);
  await handle.cancel();
  expect(await end()).toBe("cancelled");
  expect(paid).toEqual(["a"]);
  // The function that was running is recorded, so a retry does not repeat it.
  await handle.retry();
  expect(await world.drive(handle.result())).toEqual(["a", "b", "c"]);
  expect(paid).toEqual(["a", "b", "c"]);
});

test.each([0, 1])("cancel: holds before its worker is told, %i tasks below it", async (depth) => {
  await using world = createWorld();
  const { handle, store, worker, paid } = await play(world, payout, depth);
  store.late = signalRange(worker.id).start;
  expect(store.watches).toContain(store.late);
  await handle.cancel();
  await world.clock.advance(1_500);
  expect(paid).toEqual(["a"]);
  store.late = undefined;
  expect(await world.drive(handle.settle())).toMatchObject({ state: "cancelled" });
  expect(paid).toEqual(["a"]);
});

test("cancel: a handler that returns after its running function has succeeded", async () => {
  await using world = createWorld();
  const { handle } = await play(world, (_, pay) => pay("a"));
  await handle.cancel();
  expect(await world.drive(handle.result())).toBe("a");
});

test("cancel: all running functions are recorded before the task ends", async () => {
  await using world = createWorld();
  const { handle, paid, end } = await play(world, (_, pay) =>
    Promise.all([pay("a").then(() => pay("b")), pay("slow", 3_000)]),
  );
  await handle.cancel();
  expect(await end()).toBe("cancelled");
  await handle.retry();
  expect(await world.drive(handle.result())).toEqual(["b", "slow"]);
  expect(paid).toEqual(["a", "slow", "b"]);
});

test("cancel: no sleep, signal or failure is delivered after it", async () => {
  await using world = createWorld();
  const go = defineSignal("go");
  const seen: string[] = [];
  const { handle, end } = await play(world, (ctx, pay) => {
    const failing = ctx.step("fails", () => world.clock.sleep(60_000, ctx.signal));
    return Promise.all([
      pay("a", 3_000),
      ctx.sleep("nap", 500).then(() => seen.push("sleep")),
      ctx.waitFor(go).then(() => seen.push("signal")),
      failing.catch(() => seen.push("failure")),
    ]);
  });
  await handle.cancel();
  await handle.signal(go);
  expect(await end()).toBe("cancelled");
  expect(seen).toEqual([]);
});

test("cancel: a function that has snoozed is not called again", async () => {
  await using world = createWorld();
  let calls = 0;
  const { handle, end } = await play(world, (ctx, pay) => {
    const poll = ctx.step("poll", () => {
      calls += 1;
      return snooze(500);
    });
    return Promise.all([pay("a", 3_000), poll]);
  });
  await handle.cancel();
  expect(await end()).toBe("cancelled");
  expect(calls).toBe(1);
});

test("cancel: tasks are cancelled at once, although a function still runs", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const elsewhere = defineTask({ name: "elsewhere", queue: "other", run: () => {} });
  const { app, handle, end } = await play(world, (ctx, pay) =>
    Promise.all([
      pay("a", 5_000),
      ctx.run(elsewhere),
      ctx.map(elsewhere, [undefined], { as: "m" }),
    ]),
  );
  await handle.cancel();
  await world.clock.advance(10);
  expect(await handle.state()).toMatchObject({ state: "running" });
  for (const id of ["f/elsewhere", "f/m.00000"]) {
    expect(await app.tasks.get(id)).toMatchObject({ state: "cancelled" });
  }
  expect(await end()).toBe("cancelled");
});

test.each([3, 13])(
  "cancel: the guards against it leave room for many steps at once, %d workflows deep",
  async (depth) => {
    await using world = createWorld();
    const nested: BaseTask<number, number> = defineTask({
      name: "n",
      run: async (left: number, ctx): Promise<number> => {
        if (left > 0) return ctx.run(nested, left - 1);
        const steps = Array.from({ length: 40 }, (_, n) => ctx.step(`step-${n}`, () => n));
        return (await Promise.all(steps)).length;
      },
    });
    const app = await world.app([nested]);
    await app.createWorker().start();
    expect(await world.drive((await nested.delay(depth)).result())).toBe(40);
  },
);

test("cancel: a chunk whose worker has not heard of it stops at its next record", async () => {
  await using world = createWorld();
  let started = 0;
  const pay = defineTask({
    name: "pay",
    run: async (_: number) => {
      started += 1;
      await world.clock.sleep(100);
    },
  });
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => ctx.map(pay, [...Array(100).keys()], { chunk: 100 }),
  });
  const { app, store } = await troubledApp(world, [pay, flow]);
  const worker = app.createWorker();
  await worker.start();
  const handle = await flow.delay(undefined);
  await world.until(() => started === 10);
  store.late = signalRange(worker.id as string).start;
  await handle.cancel();
  await world.clock.advance(1_000);
  expect(started).toBeLessThanOrEqual(13);
  store.late = undefined;
});

test.each([
  { ioMs: 400, when: "is known" },
  { ioMs: 1_200, when: "is yet to be requested" },
])("cancel: a replay's function does not overtake a winner that $when", async ({ ioMs }) => {
  await using world = createWorld();
  const winners: unknown[] = [];
  let calls = 0;
  const { handle, paid, end } = await play(world, async (ctx, pay) => {
    const isReplay = ++calls > 1;
    const timer = world.clock.sleep(ioMs).then(() => ctx.sleep("timer", 100));
    // The snooze records the step, so that the replay starts it without waiting for the timer.
    const payment = isReplay ? pay("a") : pay("a", 0, snooze(ioMs + 150));
    const winner = await Promise.race([timer.then(() => "timer"), payment]);
    winners.push(winner);
    if (winner === "timer") await ctx.step("remind", () => {});
    return isReplay ? winner : snooze(100);
  });
  await world.until(() => paid.length === 2);
  await handle.cancel();
  expect([await end(), winners]).toEqual(["cancelled", ["timer"]]);
});

test.each([0, 1])(
  "cancel: no waiting child starts while a function goes on, %i below",
  async (depth) => {
    await using world = createWorld();
    const sent: string[] = [];
    const mail = defineTask({ name: "mail", queue: "mail", run: (to: string) => sent.push(to) });
    const flow: BaseTask = defineTask<number, unknown>({
      name: "flow",
      run: (above, ctx) =>
        above > 0
          ? ctx.run(flow, above - 1)
          : ctx.all([ctx.run(mail, "ann"), ctx.step("pay", () => world.clock.sleep(8_000))]),
    });
    const { app, store } = await troubledApp(world, [flow, mail]);
    const worker = app.createWorker({ queues: ["default"] });
    await worker.start();
    const handle = await flow.delay(depth, { id: "f" });
    await world.clock.advance(100);
    store.late = signalRange(worker.id).start;
    await handle.cancel();
    await app.createWorker({ queues: ["mail"] }).start();
    const other = await mail.delay("bob");
    await world.clock.advance(3_000);
    expect(sent).toEqual(["bob"]);
    expect(await world.drive(other.settle())).toMatchObject({ state: "succeeded" });
    store.late = undefined;
    expect(await world.drive(handle.settle())).toMatchObject({ state: "cancelled" });
    expect(sent).toEqual(["bob"]);
  },
);
