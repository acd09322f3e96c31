import { expect, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { snooze } from "../../../src/task/define/task-kind.ts";
import { diagnose } from "../../support/diagnose.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";
import { ROOMY } from "../idle/support.ts";

const ONCE = { atMostOnce: true, retry: { attempts: 5 } } as const;
const UNKNOWN = { state: "failed", error: { code: "OUTCOME_UNKNOWN" } };

test.each([
  ["its definition", ONCE, {}],
  ["its enqueue", {}, ONCE],
])(
  "at most once: a task that has it by %s fails when its worker is lost",
  async (_, own, given) => {
    await using world = createWorld();
    const { task, calls } = defineHeldTask("pay", own);
    const { kill } = await startMortalWorker(world, [task]);
    const app = await world.app([task]);
    const handle = await world.drive(task.delay(undefined, given));
    await world.until(() => calls.length === 1);
    await kill();
    await world.drive(app.createWorker().start());
    expect(await world.drive(handle.settle())).toMatchObject(UNKNOWN);
    expect((await handle.state()).error?.message).toContain(`etask tasks why ${handle.id}`);
    expect(calls).toHaveLength(1);
    expect(await diagnose(app.store, world.clock)).toContainEqual(
      expect.objectContaining({
        message: expect.stringContaining("after 1 attempt, because it was interrupted"),
        advice: expect.stringMatching(/^They may have done their work.*: etask tasks failed/),
      }),
    );

    await world.drive(handle.retry({ force: true }));
    await world.until(() => calls.length === 2);
    for (const { end } of calls) end.resolve("paid");
    expect(await world.drive(handle.result())).toBe("paid");
  },
);

test("at most once: the definition holds for a task that was enqueued by its name", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("pay", ONCE);
  const { kill } = await startMortalWorker(world, [task]);
  const producer = await world.app();
  const handle = await world.drive(producer.tasks.enqueue("pay", undefined));
  await world.until(() => calls.length === 1);
  await kill();
  await world.drive((await world.app([task])).createWorker().start());
  expect(await world.drive(handle.settle())).toMatchObject(UNKNOWN);
  calls[0]?.end.resolve(undefined);
});

test("at most once: a worker that stops does not give the task back", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("pay", ONCE);
  const worker = (await world.app([task])).createWorker({ drain: "1s" });
  await world.drive(worker.start());
  const handle = await world.drive(task.delay());
  await world.until(() => calls.length === 1);
  await world.drive(worker.stop());
  expect(await handle.state()).toMatchObject(UNKNOWN);
  calls[0]?.end.resolve(undefined);
});

type Pay = (signal?: AbortSignal) => Promise<void>;

/** Stops the worker of a workflow during its payment of a minute, and starts another worker. */
async function stopDuringPayment(world: World, flow: (ctx: TaskContext, pay: Pay) => unknown) {
  let payments = 0;
  const pay: Pay = (signal) => {
    payments += 1;
    return world.clock.sleep(60_000, signal);
  };
  const run = async (_: undefined, ctx: TaskContext) => {
    await ctx.step("check", () => true);
    await flow(ctx, pay);
  };
  const order = defineTask({ name: "order", ...ONCE, run });
  const app = await world.app([order]);
  const worker = app.createWorker({ drain: "1s" });
  await world.drive(worker.start());
  const handle = await world.drive(order.delay(undefined));
  await world.until(() => payments === 1);
  await world.drive(worker.stop());
  await world.drive(app.createWorker().start());
  return { end: await world.drive(handle.settle()), payments };
}

test.each<[string, (ctx: TaskContext, pay: Pay) => unknown]>([
  ["a step that obeys its signal", (ctx, pay) => ctx.step("pay", () => pay(ctx.signal))],
  ["a step that ignores its signal", (ctx, pay) => ctx.step("pay", () => pay())],
  ["code after a step", (_, pay) => pay()],
])("at most once: a workflow fails if its worker stops during %s", async (_, flow) => {
  await using world = createWorld();
  expect(await stopDuringPayment(world, flow)).toMatchObject({ end: UNKNOWN, payments: 1 });
});

test("at most once: an error is not retried, but a snooze runs again", async () => {
  await using world = createWorld();
  let calls = 0;
  const run = () => {
    calls += 1;
    if (calls === 1) return snooze("1s", "the bank is closed");
    throw new Error("The line was cut.");
  };
  const task = defineTask({ name: "pay", ...ONCE, run });
  await world.drive((await world.app([task])).createWorker().start());
  const handle = await world.drive(task.delay());
  await expect(world.drive(handle.result())).rejects.toThrow("The line was cut.");
  expect(calls).toBe(2);
});

test("at most once: a workflow sleeps and is replayed, and hears of a step that was cut off", async () => {
  await using world = createWorld();
  const { task: pay, calls } = defineHeldTask("pay", ONCE);
  const run = async (_: undefined, ctx: TaskContext) => {
    await ctx.sleep("wait", "1m");
    return ctx.run(pay).catch((error) => error.cause.message);
  };
  const order = defineTask({ name: "order", ...ONCE, run });
  const { kill } = await startMortalWorker(world, [pay, order], { awake: 0 });
  const app = await world.app([pay, order]);
  app.createBeat().start();
  const handle = await world.drive(order.delay(undefined));
  await world.until(() => calls.length === 1);
  await kill();
  await world.drive(app.createWorker().start());
  expect(await world.drive(handle.result())).toMatch(new RegExp(`tasks why ${handle.id}$`));
  calls[0]?.end.resolve(undefined);
});

test("at most once: inputs cannot share a task", async () => {
  await using world = createWorld();
  const { task: pay } = defineHeldTask<number>("pay", ONCE);
  const all = defineTask({
    name: "all",
    run: (_: undefined, ctx) => ctx.map(pay, [1], { chunk: 2 }),
  });
  await world.drive((await world.app([pay, all])).createWorker().start());
  const handle = await world.drive(all.delay(undefined));
  await expect(world.drive(handle.result())).rejects.toThrow("Remove the chunk option");
});

test("at most once: an enqueue cannot turn it off", async () => {
  await using world = createWorld();
  const { task } = defineHeldTask("pay", ONCE);
  await world.app([task]);
  await expect(task.delay(undefined, { atMostOnce: false })).rejects.toThrow("cannot be false");
});

test("at most once: an idle workflow fails if it is preempted during a step", async () => {
  await using world = createWorld();
  let payments = 0;
  const run = (_: undefined, ctx: TaskContext) =>
    ctx.step("pay", () => {
      payments += 1;
      return world.clock.sleep(600_000, ctx.signal);
    });
  const order = defineTask({ name: "order", ...ONCE, when: "idle", preempt: true, run });
  const urgent = defineTask({ name: "urgent", run: () => {} });
  const app = await world.app([order, urgent]);
  await world.drive(app.createWorker({ concurrency: 1, idle: ROOMY }).start());
  const handle = await world.drive(order.delay(undefined));
  await world.until(() => payments === 1);
  await world.drive(urgent.delay());
  expect(await world.drive(handle.settle())).toMatchObject(UNKNOWN);
  expect(payments).toBe(1);
});
