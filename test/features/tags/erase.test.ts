import { AsyncLocalStorage } from "node:async_hooks";
import { expect, test } from "vitest";
import { defineSchedule, defineTask, type EraseReport } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";
import { defineIngest, idsOf, keysWith } from "./support.ts";

const tag = "acme";
const tags = [tag];
const JOB = { tenant: tag, data: "SECRET" };

function reasons({ left }: EraseReport) {
  return Object.fromEntries(left.map(({ id, reason }) => [id, reason]));
}

function defineOrder(undo: () => unknown) {
  return defineTask({
    name: "order",
    tags,
    async run(_: undefined, ctx) {
      await ctx.step("charge", () => "SECRET", { undo });
      await ctx.sleep("wait", "1d");
    },
  });
}

test("erase: nothing of the tenant remains in the store, and all of another does", async () => {
  await using world = createWorld();
  let undone = 0;
  const [ingest, order] = [defineIngest(), defineOrder(() => (undone += 1))];
  const fails = ingest.derive({
    name: "fails",
    retry: { attempts: 2, delay: 1 },
    run(_base, _job, ctx) {
      ctx.log("SECRET");
      ctx.progress(5, "SECRET");
      throw new Error("SECRET");
    },
  });
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      await ctx.run(fails, JOB, { tags: ["SECRET"] }).catch(() => {});
      await Promise.all([
        ctx.run(order, undefined),
        ctx.map(ingest, [JOB, JOB, JOB], { queue: "nobody", open: 1 }),
      ]);
    },
  });
  const app = await world.app([ingest, order, fails, flow]);
  await app.createWorker({ queues: ["default"] }).start();
  await app.schedules.create("daily", { task: ingest, input: JOB, every: "1d" });
  const other = await ingest.delay({ tenant: "other" });
  await fails.delay(JOB);
  await ingest.delay(JOB, { throttle: { key: "SECRET", per: "1h" } });
  await ingest.delay(JOB, { debounce: { key: "SECRET", wait: "1m" }, tags: ["SECRET"] });
  const waiting = [
    await ingest.delay(JOB, { unique: "SECRET", in: "1h" }),
    await flow.delay(undefined, { tags }),
  ];
  for (const { id } of waiting) await app.tasks.signal(id, "note", "SECRET");
  await world.clock.advance("8s");
  const before = await keysWith(world.store, /acme|SECRET/);
  const counts = { removed: 5, removedSchedules: 1, left: [] };
  expect(await world.drive(app.erase({ tag, dryRun: true }))).toMatchObject({
    ...counts,
    complete: false,
  });
  expect(await keysWith(world.store, /acme|SECRET/)).toEqual(before);
  expect(await world.drive(app.erase({ tag }))).toMatchObject({ ...counts, complete: true });
  expect(undone).toBe(1);
  expect(await keysWith(world.store, /acme|SECRET/)).toEqual([]);
  expect(await idsOf(app, "other")).toEqual([other.id]);
  expect(await world.drive(app.erase({ tag }))).toMatchObject({ complete: true, removed: 0 });
});

test("erase: spares a failed undo and what an undo enqueued, until they are done", async () => {
  await using world = createWorld();
  let isDown = true;
  const ingest = defineIngest();
  const order = defineOrder(async () => {
    if (isDown) throw new Error("The bank is down");
    await Promise.resolve();
    await ingest.delay(JOB, { id: "refund", in: "20s" });
  });
  const app = await world.app([ingest, order]);
  const erase = async () => reasons(await world.drive(app.erase({ tag })));
  await app.createWorker().start();
  const task = await order.delay(undefined, { id: "order" });
  await world.clock.advance("1s");
  expect(await erase()).toEqual({ order: "undo-failed" });
  isDown = false;
  await task.retry();
  expect(await erase()).toEqual({ refund: "enqueued-by-undo" });
  expect(await erase()).toEqual({ refund: "enqueued-by-undo" });
  await world.drive(ingest.handle("refund").result());
  expect(await erase()).toEqual({});
});

test("erase: removes what a connection enqueues later, although an undo has opened it", async () => {
  await using world = createWorld();
  let inConnection: ReturnType<typeof AsyncLocalStorage.snapshot> | undefined;
  const ingest = defineIngest();
  const order = defineOrder(() => {
    inConnection = AsyncLocalStorage.snapshot();
  });
  const app = await world.app([ingest, order]);
  await app.createWorker().start();
  await order.delay(undefined);
  await world.clock.advance("1s");
  await world.drive(app.erase({ tag }));
  await inConnection?.(() => ingest.delay(JOB, { in: "20s" }));
  expect(await world.drive(app.erase({ tag }))).toMatchObject({ complete: true, removed: 1 });
});

test("erase: spares the workflow that calls it, but not the task running beside it", async () => {
  await using world = createWorld();
  const held = defineHeldTask("held");
  const inner = defineTask({
    name: "inner",
    run: (_: undefined, ctx) =>
      ctx.step("erase", async () => reasons(await ctx.app.erase({ tag }))),
  });
  const outer = defineTask({
    name: "outer",
    tags,
    run: (_: undefined, ctx) => ctx.run(inner, undefined),
  });
  const app = await world.app([held.task, inner, outer]);
  await app.createWorker().start();
  await held.task.delay(undefined, { tags });
  const task = await outer.delay(undefined, { id: "outer" });
  expect(await world.drive(task.result())).toEqual({ outer: "caller" });
  expect(await idsOf(app, tag)).toEqual(["outer"]);
});

test("erase: says what is left, and why", async () => {
  await using world = createWorld();
  const [ingest, order, held] = [defineIngest(), defineOrder(() => {}), defineHeldTask("held")];
  const all = defineTask({ name: "all", run: (_: undefined, ctx) => ctx.run(ingest, JOB) });
  const schedules = [defineSchedule({ name: "daily", task: ingest, input: JOB, every: "1d" })];
  const app = await world.app([ingest, order, held.task, all], { schedules });
  const worker = app.createWorker({ drain: 0 });
  await worker.start();
  await order.delay(undefined, { id: "order" });
  await all.delay(undefined, { id: "all" });
  await ingest.delay(JOB, { id: "damaged" });
  await held.task.delay(undefined, { id: "once", tags, atMostOnce: true });
  await world.clock.advance("8s");
  await world.drive(worker.stop());
  await world.store.commit([{ guards: [], writes: [put("task/damaged#spec", Buffer.from("?"))] }]);
  const erasing = app.erase({ tag, timeout: "3s" });
  await world.clock.advance("1s");
  await ingest.delay(JOB, { id: "late" });
  const report = await world.drive(erasing);
  expect(report).toMatchObject({ complete: false, removed: 0, leftCount: 6 });
  expect(reasons(report)).toEqual({
    daily: "declared",
    order: "running",
    "all/ingest": "other-workflow",
    damaged: "unreadable",
    once: "outcome-unknown",
    late: "new-arrival",
  });
  await expect(app.erase({} as never)).rejects.toThrow("tag must be a string");
  await expect(app.erase({ tag, signal: AbortSignal.abort(new Error("stop")) })).rejects.toThrow(
    "stop",
  );
});
