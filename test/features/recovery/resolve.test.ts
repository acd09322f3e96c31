import { expect, onTestFinished, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

function fail(): string {
  throw new FinalError("no answer");
}

/** Runs a handler as the task `w` until it has failed. */
async function failed(run: (ctx: TaskContext) => unknown, others: RegisteredTask[] = []) {
  const world = createWorld();
  onTestFinished(async () => world[Symbol.asyncDispose]());
  const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => run(ctx) });
  const app = await world.app([flow, ...others]);
  await app.createWorker().start();
  const task = await flow.delay(undefined, { id: "w" });
  const end = () => world.drive(task.settle());
  expect(await end()).toMatchObject({ state: "failed" });
  return { world, tasks: app.tasks, end };
}

test("resolve: a failed task succeeds once, with its author and its failed attempt", async () => {
  const { tasks, end } = await failed(fail);
  await tasks.resolve("w", { result: 1, dryRun: true });
  await expect(tasks.resolve("w", {})).rejects.toThrow("needs result");
  await expect(tasks.resolve("w", { result: 1n })).rejects.toMatchObject({ code: "NOT_JSON" });
  await expect(tasks.resolve("w", { ifRevision: 1 })).rejects.toMatchObject({
    code: "CHANGED_SINCE",
  });
  const both = [7, 8].map((result) => tasks.resolve("w", { result, by: "ops", reason: "paid" }));
  expect((await Promise.allSettled(both)).map(({ status }) => status)).toEqual([
    "fulfilled",
    "rejected",
  ]);
  expect(await end()).toMatchObject({ state: "succeeded", result: 7 });
  expect(await tasks.get("w")).toMatchObject({
    error: undefined,
    attempts: [{ outcome: "failed", error: { message: "no answer" } }],
  });
  expect((await tasks.failed()).items).toEqual([]);
  expect((await tasks.why("w")).reasons[0].text).toMatch(/resolved .* by ops: paid/);
});

test.each(["function", "task"])("resolve: the undo of a %s gets the given result", async (kind) => {
  const refunds: unknown[] = [];
  const undo = (charge: string) => void refunds.push(charge);
  const pay = defineTask({ name: "pay", run: fail });
  const { tasks, end } = await failed(
    async (ctx) => {
      await (kind === "task" ? ctx.run(pay, undefined, { undo }) : ctx.step("pay", fail, { undo }));
      await ctx.step("ship", fail);
    },
    [pay],
  );
  const plan = await tasks.resolve("w", { step: "pay", result: "ch_1" });
  expect(plan).toMatchObject({ reruns: [], keeps: ["pay"], warnings: [] });
  expect(await end()).toMatchObject({ error: { message: expect.stringContaining("ship") } });
  expect(refunds).toEqual(["ch_1"]);
  await expect(tasks.resolve("w", { step: "pay" })).rejects.toThrow("was undone");
  expect((await tasks.resolve("w", { result: null, force: true })).warnings).toEqual([
    expect.stringContaining("undone: pay"),
  ]);
});

test("resolve: only the failure that ended the workflow, and the one before it stays", async () => {
  let cards = 0;
  const { tasks, end } = await failed(async (ctx) => {
    await ctx.step("card", () => ++cards && fail()).catch(() => {});
    return ctx.step("wallet", fail).catch((cause) => {
      throw new FinalError("unpaid", { cause });
    });
  });
  await expect(tasks.resolve("w", { step: "card" })).rejects.toThrow(/not the failure.*"wallet"/);
  await expect(tasks.resolve("w", { step: "cash" })).rejects.toThrow("does not exist");
  expect(await tasks.resolve("w", { step: "wallet", result: 1 })).toMatchObject({ reruns: [] });
  expect([await end(), cards]).toMatchObject([{ result: 1 }, 1]);
});

test("resolve: undone steps run again, and the plan warns of the resolved one", async () => {
  let made = 0;
  const { tasks, end } = await failed(async (ctx) => [
    await ctx.step("vm", () => ++made, { undo: () => {} }),
    await ctx.step("install", fail, { undo: () => {} }),
  ]);
  expect(await tasks.resolve("w", { step: "install", result: "ok", force: true })).toMatchObject({
    reruns: ["vm"],
    warnings: [expect.stringContaining("install")],
  });
  expect(await end()).toMatchObject({ result: [2, "ok"] });
});

test("resolve: a rollout continues without its dead nodes", async () => {
  const ran: number[] = [];
  const upgrade = defineTask({
    name: "upgrade",
    run: (n: number) => ran.push(n) && (n % 2 ? fail() : n),
  });
  const { tasks, end } = await failed(
    (ctx) => ctx.map(upgrade, [0, 1, 2, 3, 4], { open: 1 }),
    [upgrade],
  );
  await tasks.resolve("w", { step: "upgrade", result: "dead" });
  expect(await end()).toMatchObject({ state: "failed" });
  await tasks.resolve("w/upgrade.00003", { result: "gone" });
  expect(await end()).toMatchObject({ result: [0, "dead", 2, "gone", 4] });
  expect(ran).toEqual([0, 1, 2, 3, 4]);
});

test("resolve: the plan names the other failed tasks of a map, which run again", async () => {
  const ran: number[] = [];
  const upgrade = defineTask({
    name: "upgrade",
    run: (n: number) => (ran.push(n) > 2 ? n : fail()),
  });
  const { tasks, end } = await failed((ctx) => ctx.map(upgrade, [0, 1]), [upgrade]);
  const { warnings } = await tasks.resolve("w/upgrade.00001", { result: "dead", force: true });
  expect(warnings).toEqual([expect.stringContaining("run again: w/upgrade.00000")]);
  expect([await end(), ran.sort()]).toMatchObject([{ result: [0, "dead"] }, [0, 0, 1]]);
});

test("resolve: a failed step that was undone is refused", async () => {
  const { tasks } = await failed((ctx) =>
    ctx.step("pay", fail, { undo: () => {}, undoIfUnsure: true }),
  );
  await expect(tasks.resolve("w", { step: "pay", result: 1 })).rejects.toThrow("was undone");
});

test("resolve: a step of a child workflow resumes the topmost one", async () => {
  let cards = 0;
  const child = defineTask({
    name: "child",
    async run(_: undefined, ctx) {
      await ctx.step("card", () => ++cards && fail()).catch(() => {});
      return `got ${await ctx.step("pay", fail)}`;
    },
  });
  const { tasks, end } = await failed((ctx) => ctx.run(child), [child]);
  await tasks.resolve("w/child", { step: "pay", result: 1 });
  expect([await end(), cards]).toMatchObject([{ result: "got 1" }, 1]);
});

test("resolve: a wait that timed out gets the value", async () => {
  const { tasks, end } = await failed(async (ctx) => {
    await ctx.waitFor(defineSignal("hint"), { timeout: "1s" });
    return (await ctx.waitFor(defineSignal("approved"), { timeout: "1s" })) ?? fail();
  });
  await expect(tasks.resolve("w", { step: "hint" })).rejects.toThrow("not the failure");
  await tasks.resolve("w", { step: "approved", result: "by phone" });
  expect(await end()).toMatchObject({ result: "by phone" });
});

test.each(["function", "task"])(
  "resolve: a %s still beats a timer that has fired since",
  async (kind) => {
    const pay = defineTask({ name: "pay", run: fail });
    const { world, tasks, end } = await failed(
      (ctx) =>
        ctx.race({
          paid: () => (kind === "task" ? ctx.run(pay) : ctx.step("pay", fail)),
          late: () => ctx.sleep("late", "10s"),
        }),
      [pay],
    );
    await world.clock.advance(20_000);
    await tasks.resolve("w", { step: "pay", result: "ch_1" });
    expect(JSON.stringify(await end())).toMatch(/succeeded.*paid.*ch_1/);
  },
);

test("resolve: a failed undo comes first, and can be resolved itself", async () => {
  const { tasks, end } = await failed(async (ctx) => {
    await ctx.step("pay", () => 1, { undo: fail });
    await ctx.step("ship", fail);
  });
  await expect(tasks.resolve("w", {})).rejects.toThrow("could not undo");
  await expect(tasks.resolve("w", { step: "ship" })).rejects.toThrow('"undo of pay"');
  await tasks.resolve("w", { step: "undo of pay" });
  expect(await end()).toMatchObject({ error: { code: "STEP_FAILED" } });
});

test("resolve: why names it for an unknown outcome, and advises no retry", async () => {
  await using world = createWorld();
  const { task: pay, calls } = defineHeldTask("pay", { atMostOnce: true });
  const order = defineTask({ name: "order", run: (_: undefined, ctx) => ctx.run(pay, undefined) });
  const { kill } = await startMortalWorker(world, [pay, order]);
  const app = await world.app([pay, order]);
  const task = await world.drive(order.delay(undefined, { id: "o" }));
  await world.until(() => calls.length === 1);
  await kill();
  await world.drive(app.createWorker().start());
  await world.drive(task.settle());
  const remedies = async (id: string) =>
    (await app.tasks.why(id)).reasons.map(({ remedy }) => remedy);
  expect(await remedies("o")).toEqual([
    "etask tasks get o",
    "etask tasks resolve o --step pay --result JSON",
  ]);
  expect(await remedies("o/pay")).toContain("etask tasks resolve o/pay --result JSON");
  await app.tasks.resolve("o", { step: "pay", result: "paid" });
  expect([await world.drive(task.result()), calls.length]).toEqual(["paid", 1]);
});

test("resolve: why says that resolving an interrupted workflow skips its remaining steps", async () => {
  await using world = createWorld();
  let isCharging = false;
  const order = defineTask({
    name: "order",
    atMostOnce: true,
    async run(_: undefined, ctx) {
      await ctx.step("reserve", () => 1);
      await ctx.step("charge", () => {
        isCharging = true;
        return new Promise<never>(() => {});
      });
    },
  });
  const { kill } = await startMortalWorker(world, [order]);
  const app = await world.app([order]);
  const task = await world.drive(order.delay(undefined, { id: "o" }));
  await world.until(() => isCharging);
  await kill();
  await world.drive(app.createWorker().start());
  await world.drive(task.settle());
  expect((await app.tasks.why("o")).reasons.at(-1)).toMatchObject({
    text: expect.stringContaining("its remaining steps never run"),
    remedy: "etask tasks tree o",
  });
});
