/** Tasks with `atMostOnce` while the store cannot be reached, in virtual time. */
import { expect, test } from "vitest";
import { prefixRange } from "../../../src/store/range.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { isHeartbeatKey } from "../../../src/task/keys/keyspace.ts";
import type { WorkerOptions } from "../../../src/worker/worker-options.ts";
import { type Call, defineHeldTask, defineQuickTask } from "../../support/tasks.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const LEASE_MS = 15_000;
const UNKNOWN = { state: "failed", error: { code: "OUTCOME_UNKNOWN" } };

async function startWorker(
  world: World,
  tasks: readonly RegisteredTask[],
  options: WorkerOptions = {},
) {
  const { app, store } = await troubledApp(world, tasks);
  const worker = app.createWorker({ idle: false, ...options });
  await world.drive(worker.start());
  return { worker, store };
}

/** One worker that runs the tasks, one that only rescues, and a client that is never cut off. */
async function startPair(world: World, tasks: readonly RegisteredTask[]) {
  const { worker, store } = await startWorker(world, tasks, { concurrency: 30, drain: "2m" });
  const rescuer = await startWorker(world, tasks, { queues: ["other"] });
  const app = await world.app(tasks, { beat: false });
  /** Cuts both off for `ms`. Only the rescuer is back afterwards. */
  const cutOff = async (ms: number) => {
    store.away = true;
    rescuer.store.away = true;
    await world.clock.advance(ms);
    rescuer.store.away = false;
  };
  /** An outage from which the worker recovers 10 s after the rescuer. */
  const outage = async (ms = 20_000) => {
    await cutOff(ms);
    await world.clock.advance(10_000);
    store.away = false;
  };
  return { app, worker, store, cutOff, outage };
}

/** The same with a running payment, under a limit of one. */
async function startPayment(world: World) {
  const { task, calls } = defineHeldTask("pay", { atMostOnce: true, limit: { running: 1 } });
  const pair = await startPair(world, [task]);
  const handle = await world.drive(task.delay());
  await world.until(() => calls.length === 1);
  return { ...pair, task, calls, handle, call: calls[0] as Call<void> };
}

async function keysUnder({ store }: World, prefix: string): Promise<string[]> {
  const { entries } = await store.range(prefixRange(prefix));
  return entries.map(({ key }) => key).filter((key) => !isHeartbeatKey(key));
}

test.each([10_000, 14_000, 60_000])(
  "outage: a handler and its permit survive %i ms, twice",
  async (ms) => {
    await using world = createWorld();
    const { app, worker, outage, task, calls, call, handle } = await startPayment(world);
    const next = await world.drive(task.delay());
    for (const _ of [1, 2]) {
      await outage(ms);
      await world.clock.advance(2 * LEASE_MS);
    }
    expect([call.ctx.signal.aborted, calls.length, worker.running]).toEqual([false, 1, 1]);
    call.end.resolve("paid");
    expect(await world.drive(handle.result())).toBe("paid");
    await world.until(() => calls.length === 2);
    calls[1]?.end.resolve("paid");
    await world.drive(next.result());
    await world.clock.advance(LEASE_MS);
    expect(await keysUnder(world, "reclaimed/")).toEqual([]);
    expect(await keysUnder(world, "permit/")).toEqual([]);
    expect((await app.workers.lost()).items).toEqual([]);
  },
);

test("outage: a result waits for the store, and a worker that starts afterwards waits, too", async () => {
  await using world = createWorld();
  const { store, cutOff, call, handle } = await startPayment(world);
  await cutOff(20_000);
  call.end.resolve("paid");
  await startWorker(world, [defineQuickTask("other")]);
  await world.clock.advance(10_000);
  store.away = false;
  expect(await world.drive(handle.result())).toBe("paid");
});

test("outage: other tasks are aborted and rescued at once, and only their permits are freed", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("pay", { limit: { running: 1_000 } });
  const { store, cutOff } = await startPair(world, [task]);
  const inputs = [1, 2, 3, 4, 5, 6, 7, 8];
  await world.drive(Promise.all(inputs.map((n) => task.delay(n, { atMostOnce: true }))));
  const plain = await world.drive(task.delay(0));
  await world.until(() => calls.length === 9);
  expect(await keysUnder(world, "hand/")).toContainEqual(expect.stringMatching(/permits$/));
  await cutOff(20_000);
  await world.clock.advance(5_000);
  expect(calls.filter(({ ctx }) => ctx.signal.aborted)).toMatchObject([{ input: 0 }]);
  expect(await plain.state()).toMatchObject({ state: "pending" });
  await world.drive(plain.cancel());
  store.away = false;
  const payments = calls.filter(({ input }) => input > 0);
  for (const left of [8, 3, 0]) {
    for (const { end } of payments.slice(left)) end.resolve("paid");
    await world.clock.advance(10_000);
    expect(await keysUnder(world, "permit/")).toHaveLength(left);
  }
});

test.each([false, true])(
  "outage: a later death is noticed in time (reclaimed: %s)",
  async (isReclaimed) => {
    await using world = createWorld();
    const { store, outage, handle } = await startPayment(world);
    if (isReclaimed) {
      await outage();
      await world.clock.advance(LEASE_MS);
    }
    store.away = true;
    await world.clock.advance(LEASE_MS + 2_000);
    expect(await handle.state()).toMatchObject(UNKNOWN);
    expect(await keysUnder(world, "permit/")).toEqual([]);
    store.away = false;
  },
);

test("outage: a worker that is back too late aborts its handler, and keeps the result", async () => {
  await using world = createWorld();
  const { app, store, cutOff, call, handle } = await startPayment(world);
  await cutOff(20_000);
  await world.clock.advance(LEASE_MS - 1);
  expect(await handle.state()).toMatchObject({ state: "running" });
  await world.clock.advance(4_000);
  expect(await handle.state()).toMatchObject(UNKNOWN);
  expect(call.ctx.signal.aborted).toBe(false);
  store.away = false;
  await world.clock.advance(2_000);
  expect(call.ctx.signal.reason).toMatchObject({ reason: "lease-lost" });
  call.end.resolve("paid");
  await world.clock.advance(1_000);
  expect(await handle.state()).toMatchObject({ ...UNKNOWN, lateResult: { result: "paid" } });
  const { reasons } = await world.drive(app.tasks.why(handle.id));
  expect(reasons.map(({ code }) => code)).toContain("late-result");
});

test("outage: a cancel reaches a handler that is reclaimed after it", async () => {
  await using world = createWorld();
  const { store, cutOff, call, handle } = await startPayment(world);
  await cutOff(20_000);
  await world.drive(handle.cancel());
  await world.clock.advance(4_000);
  store.away = false;
  await world.until(() => call.ctx.signal.aborted);
  expect(call.ctx.signal.reason).toMatchObject({ reason: "cancelled" });
  call.end.reject(call.ctx.signal.reason);
  expect(await world.drive(handle.settle())).toMatchObject({ state: "cancelled" });
});

test.each(["before", "after"])("outage: a stop %s it drains the handler", async (when) => {
  await using world = createWorld();
  const { worker, outage, call, handle } = await startPayment(world);
  if (when === "before") void worker.stop();
  await outage();
  const stopped = worker.stop().then(() => handle.state());
  await world.clock.advance(LEASE_MS);
  expect(call.ctx.signal.aborted).toBe(false);
  call.end.resolve("paid");
  expect(await world.drive(stopped)).toMatchObject({ state: "succeeded" });
  expect(await keysUnder(world, "reclaimed/")).toEqual([]);
});

test.each(["function", "task"])(
  "outage: a workflow starts its next %s only under a new lease",
  async (kind) => {
    await using world = createWorld();
    const charged = Promise.withResolvers<string>();
    const log: string[] = [];
    const ship = defineTask({ name: "ship", run: () => log.push("ship") });
    const run = async (_: undefined, ctx: TaskContext) => {
      log.push("call");
      await ctx.step("charge", () => {
        log.push("charge");
        return charged.promise;
      });
      await (kind === "task" ? ctx.run(ship) : ctx.step("ship", () => log.push("ship")));
    };
    const order = defineTask({ name: "order", atMostOnce: true, run });
    const { outage } = await startPair(world, [order, ship]);
    const handle = await world.drive(order.delay(undefined));
    await world.until(() => log.includes("charge"));
    await outage();
    await world.clock.advance(LEASE_MS);
    charged.resolve("paid");
    await world.drive(handle.result());
    expect(log.slice(0, 4)).toEqual(["call", "charge", "call", "ship"]);
  },
);

test("outage: several in a row do not fail an ordinary task as if it crashed its workers", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("report");
  const { outage } = await startPair(world, [task]);
  const handle = await world.drive(task.delay());
  for (const count of [1, 2, 3, 4]) {
    await world.until(() => calls.length === count);
    await outage();
    expect(await handle.state()).toMatchObject({ state: "pending" });
    calls.at(-1)?.end.resolve(undefined);
  }
  await world.until(() => calls.length === 5);
  calls.at(-1)?.end.resolve("done");
  expect(await world.drive(handle.result())).toBe("done");
});
