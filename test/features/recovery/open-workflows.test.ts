/** `resolve` and `retry` for work that has not ended. */

import { expect, onTestFinished, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { createWorld } from "../../support/world.ts";

const retry = { attempts: 3, delay: "1h", backoff: "constant" } as const;

function fail(): string {
  throw new FinalError("no stock");
}

function createService() {
  const service = {
    isDown: true,
    calls: 0,
    call: () => {
      service.calls += 1;
      if (service.isDown) throw new Error("down");
      return "sent";
    },
  };
  return service;
}

/** Runs a handler as the task `w` until it sleeps. The queue `depot` is paused. */
async function started(run: (ctx: TaskContext) => unknown, others: RegisteredTask[] = []) {
  const world = createWorld();
  onTestFinished(async () => world[Symbol.asyncDispose]());
  const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => run(ctx) });
  const app = await world.app([flow, ...others]);
  const { tasks, queues } = app;
  await queues.pause("depot");
  await app.createWorker({ queues: ["default", "depot"] }).start();
  await flow.delay(undefined, { id: "w" });
  const soon = () => world.clock.advance(20_000).then(() => tasks.get("w"));
  await soon();
  return { tasks, queues, soon };
}

test("resolve: a waiting task succeeds without running, but only in a paused queue", async () => {
  const service = createService();
  const send = defineTask({ name: "send", retry, run: service.call });
  const { tasks, queues, soon } = await started(() => {}, [send]);
  await send.delay(undefined, { id: "tried" });
  await soon();
  await expect(tasks.resolve("tried", { result: 1 })).rejects.toThrow("queues pause default");
  await queues.pause("default");
  await send.delay(undefined, { id: "new" });
  await tasks.resolve("new", { result: 0, dryRun: true });
  await expect(tasks.resolve("new", {})).rejects.toThrow("needs result");
  await expect(tasks.resolve("new", { result: 0, rerun: ["a"] })).rejects.toThrow("rerun");
  for (const id of ["tried", "new"]) await tasks.resolve(id, { result: 1, by: "ops" });
  await queues.resume("default");
  await soon();
  const end = { state: "succeeded", result: 1, error: undefined, resolved: { by: "ops" } };
  expect(await tasks.get("new")).toMatchObject({ ...end, attempts: [] });
  expect(await tasks.get("tried")).toMatchObject({ ...end, attempts: [{ outcome: "failed" }] });
  expect(service.calls).toBe(1);
});

test.each(["function", "child"])("resolve: a waiting %s keeps its undo", async (kind) => {
  const { call } = createService();
  const refunds: string[] = [];
  const undo = (charge: string) => void refunds.push(charge);
  const pay = defineTask({ name: "pay", queue: "depot", run: call });
  const run = async (ctx: TaskContext) => {
    if (kind === "child") await ctx.run(pay, undefined, { undo });
    else await ctx.step("pay", call, { undo, retry });
    await ctx.step("ship", fail);
  };
  const { tasks, queues, soon } = await started(run, [pay]);
  await queues.pause("default");
  const resolve = (step: string) => tasks.resolve("w", { step, result: "ch_1" });
  await expect(resolve("ship")).rejects.toThrow('has no record (unlike "pay")');
  await expect(resolve("undo of pay")).rejects.toThrow("does not wait");
  await resolve("pay");
  await expect(resolve("pay")).rejects.toThrow("does not wait");
  await queues.resume("default");
  expect([(await soon())?.state, refunds]).toEqual(["failed", ["ch_1"]]);
});

test("resolve: the waiting tasks of a map and of a chain pass their results on", async () => {
  const pick = defineTask({ name: "pick", queue: "depot", run: (n: number) => n });
  const pack = defineTask({ name: "pack", queue: "depot", run: (n: number) => n });
  const double = defineTask({ name: "double", run: (n: number) => 2 * n });
  const run = async (ctx: TaskContext) => [
    await ctx.run(double, ctx.run(pick, 1)),
    await (await ctx.map(pack, [1, 2])).toArray(),
  ];
  const { tasks, soon } = await started(run, [pick, pack, double]);
  await tasks.resolve("w/pick", { result: 4 });
  await soon();
  await expect(tasks.resolve("w", { step: "pack", result: 1 })).rejects.toThrow("is a map");
  for (const result of [0, 1]) await tasks.resolve(`w/pack.0000${result}`, { result });
  expect(await soon()).toMatchObject({ result: [8, [0, 1]] });
});

test("resolve: a waiting undo does not run, and the others do", async () => {
  const undone: string[] = [];
  const { tasks, queues, soon } = await started(async (ctx) => {
    for (const name of ["book", "pay"])
      await ctx.step(name, () => name, { undo: () => void undone.push(name) });
    await ctx.sleep("delivery", "1d");
  });
  await queues.pause("default");
  await tasks.cancel("w");
  await expect(tasks.resolve("w", { result: 1 })).rejects.toThrow("is undoing");
  await tasks.resolve("w", { step: "undo of pay" });
  await queues.resume("default");
  expect([(await soon())?.state, undone]).toEqual(["cancelled", ["book"]]);
});

test("resolve: a whole workflow starts no undo below it", async () => {
  const refund = createService();
  const pay = defineTask({
    name: "pay",
    async run(_: undefined, ctx) {
      await ctx.step("charge", () => 1, { undo: refund.call });
      await ctx.sleep("clearing", "1d");
    },
  });
  const { tasks, queues, soon } = await started((ctx) => ctx.run(pay), [pay]);
  await queues.pause("default");
  await expect(tasks.resolve("w", { result: 1 })).rejects.toThrow("tasks resolve w/pay");
  await tasks.resolve("w/pay", { result: null, force: true });
  expect((await tasks.resolve("w", { result: 1, force: true })).warnings[0]).toContain("never run");
  await queues.resume("default");
  expect([(await soon())?.result, refund.calls]).toEqual([1, 0]);
});

test.each([false, true])("resolve: a failed child; its workflow responded: %s", async (hasSeen) => {
  const ship = defineTask({ name: "ship", queue: "depot", run: fail });
  const run = (ctx: TaskContext) => ctx.run(ship).catch(() => ctx.sleep("restock", "1d"));
  const { tasks, queues, soon } = await started(run, [ship]);
  if (!hasSeen) await queues.pause("default");
  await queues.resume("depot");
  await soon();
  await queues.pause("default");
  const resolving = tasks.resolve("w/ship", { result: "parcel" });
  if (hasSeen) return expect(resolving).rejects.toThrow("has continued");
  await resolving;
  await queues.resume("default");
  expect(await soon()).toMatchObject({ result: "parcel" });
});

test("retry: a step in a backoff is tried now, and the try counts", async () => {
  const service = createService();
  const { tasks, soon } = await started(async (ctx) => {
    await ctx.step("write", () => 1);
    await ctx.step("send", service.call, { retry });
  });
  expect((await tasks.why("w")).reasons[0].command).toBe("etask tasks retry w");
  const plan = await tasks.retry("w", { dryRun: true });
  expect(plan).toEqual({ reruns: ["send"], keeps: ["write"], warnings: [] });
  await expect(tasks.retry("w", { from: "write" })).rejects.toThrow("got from write");
  expect([(await soon())?.state, service.calls]).toEqual(["scheduled", 1]);
  expect(await tasks.retry("w")).toMatchObject({ generation: 1 });
  expect([(await soon())?.state, service.calls]).toEqual(["scheduled", 2]);
  await tasks.edit("w", { in: 0 });
  expect([(await soon())?.state, service.calls]).toEqual(["failed", 3]);
});

test("retry: it ends all backoffs at any depth, and no sleep", async () => {
  const service = createService();
  const names = Array.from({ length: 40 }, (_, n) => `send-${n}`);
  const mail = defineTask({ name: "mail", retry, run: service.call });
  const inner = defineTask({
    name: "inner",
    run: (_: undefined, ctx) =>
      Promise.all([ctx.run(mail), ...names.map((name) => ctx.step(name, service.call, { retry }))]),
  });
  const run = (ctx: TaskContext) => Promise.all([ctx.run(inner), ctx.sleep("rest", "1h")]);
  const { tasks, soon } = await started(run, [inner, mail]);
  service.isDown = false;
  const { reruns, keeps } = await tasks.retry("w", { dryRun: true });
  expect(reruns.toSorted()).toEqual(["mail", ...names].map((name) => `inner/${name}`).sort());
  expect(keeps).toEqual([]);
  await tasks.retry("w");
  expect(await soon()).toMatchObject({ state: "scheduled" });
  expect(await tasks.get("w/inner")).toMatchObject({ state: "succeeded" });
  await expect(tasks.retry("w")).rejects.toMatchObject({ code: "TASK_NOT_ENDED" });
});

test("retry: an undo in a backoff is tried now, but no step that the cancel stopped", async () => {
  const service = createService();
  const { tasks, soon } = await started(async (ctx) => {
    await ctx.step("pay", () => 1, { undo: service.call, retry });
    await ctx.step("send", service.call, { retry });
  });
  await tasks.cancel("w");
  await soon();
  service.isDown = false;
  expect(await tasks.retry("w", { dryRun: true })).toMatchObject({ reruns: ["undo of pay"] });
  await tasks.retry("w");
  expect([(await soon())?.state, service.calls]).toEqual(["cancelled", 3]);
});

test("retry: it names the backoff that a running handler holds", async () => {
  let finish = () => {};
  const slow = new Promise<void>((resolve) => {
    finish = resolve;
  });
  const { tasks } = await started((ctx) =>
    Promise.all([ctx.step("send", createService().call, { retry }), ctx.step("slow", () => slow)]),
  );
  await expect(tasks.retry("w")).rejects.toThrow('The backoff of "send" cannot be ended');
  finish();
});

test("retry: the inputs of a chunk leave their backoff, too", async () => {
  await using world = createWorld();
  let isDown = true;
  const run = (n: number) => (isDown ? Promise.reject(new Error("down")) : n);
  const pick = defineTask({ name: "pick", retry, run });
  const order = defineTask({
    name: "order",
    run: (_: undefined, ctx) => ctx.map(pick, [1, 2, 3], { chunk: 2 }),
  });
  const app = await world.app([pick, order]);
  await world.drive(app.createWorker().start());
  const handle = await order.delay(undefined);
  await world.clock.advance("20s");
  isDown = false;
  await world.drive(handle.retry());
  await world.clock.advance("5s");
  expect(await handle.state()).toMatchObject({ state: "succeeded", result: [1, 2, 3] });
});
