/** `ctx.schedule` and `ctx.tick`: a run knows its schedule, and the time that it is for. */
import { expect, test } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import { batched, defineTask, type Middleware, type TaskContext } from "../../../src/index.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { createScheduleWorld } from "../../support/schedules.ts";
import { defineHeldTask } from "../../support/tasks.ts";

const NONE = [undefined, undefined];

/** What a context says, with the time of day in place of the `Date`. */
function seenBy({ schedule, tick }: Pick<TaskContext, "schedule" | "tick">) {
  return [schedule, tick?.toISOString().slice(11, 19)];
}

const report = defineTask({ name: "report", run: (_input: undefined, ctx) => seenBy(ctx).join() });

test("tick: a run has the time without jitter, as its view does", async () => {
  await using t = await testApp({ tasks: [report] });
  await t.app.schedules.create("hourly", { task: report, every: "1h", jitter: "30m" });
  await t.skip("100m");
  const [run] = await t.enqueued(report);
  const tick = new Date("2030-01-01T01:00:00Z");
  expect(run).toMatchObject({ result: "hourly,01:00:00", schedule: { name: "hourly", tick } });
  expect(Number(run?.startedAt)).toBeGreaterThan(Number(tick) + 1_000);
});

test("tick: a triggered run has the time of the call", async () => {
  await using t = await testApp({ tasks: [report] });
  await t.app.schedules.create("hourly", { task: report, every: "1h", jitter: "30m" });
  await t.skip("7m");
  const run = await t.app.schedules.trigger("hourly");
  expect(await t.until(run.result())).toBe("hourly,00:07:00");
});

test("tick: late and buffered runs have their own times", async () => {
  const held = defineHeldTask("held");
  await using s = await createScheduleWorld([held.task]);
  const { clock, drive } = s.world;
  const start = clock.now();
  await drive(s.app.createWorker().start());
  const options = { every: "1m", catchUp: "1h", overlap: "bufferAll" } as const;
  await s.app.schedules.create("s", { task: held.task, ...options });
  await clock.advance("210s");
  s.tick();
  for (const index of [0, 1, 2]) {
    await clock.advance("5s");
    held.calls[index]?.end.resolve("done");
  }
  expect(held.calls.map(({ ctx }) => (Number(ctx.tick) - start) / 1_000)).toEqual([60, 120, 180]);
});

test("tick: retries keep it, and onFailed has none", async () => {
  const seen: unknown[] = [];
  const inHook: unknown[] = [];
  const task = defineTask({
    name: "failing",
    retry: { attempts: 2, delay: "5m" },
    run(_input: undefined, ctx) {
      seen.push(seenBy(ctx));
      throw new Error("No.");
    },
    onFailed: (_failed, ctx) => inHook.push(seenBy(ctx)),
  });
  await using t = await testApp({ tasks: [task], logger: false });
  await t.app.schedules.create("once", { task, at: "2030-01-01T01:00:00Z" });
  await t.skip("2h");
  expect(inHook).toEqual([NONE]);
  await t.app.schedules.remove("once");
  await t.app.tasks.retry("once@2030-01-01T01:00:00.000Z");
  await t.skip("1h");
  expect(seen).toEqual(Array(4).fill(["once", "01:00:00"]));
});

test("tick: a workflow has it in every replay, and its children have none", async () => {
  const seen: unknown[] = [];
  const task = defineTask({
    name: "flow",
    async run(_input: undefined, ctx) {
      // Changing the `Date` must not change the next read.
      ctx.tick?.setUTCHours(23);
      seen.push(seenBy(ctx));
      await ctx.run(report, undefined);
      await ctx.step("enqueue", async () => (await report.delay(undefined)).id);
      await ctx.sleep("rest", "1d");
    },
  });
  await using t = await testApp({ tasks: [task, report] });
  await t.app.schedules.create("once", { task, at: "2030-01-01T01:00:00Z" });
  await t.skip("2h");
  expect(seen.length).toBeGreaterThan(1);
  expect(seen).toEqual(seen.map(() => ["once", "01:00:00"]));
  expect((await t.enqueued(report)).map(({ result }) => result)).toEqual([",", ","]);

  seen.length = 0;
  expect(await t.until(t.app.tasks.replay())).toMatchObject({ checked: 1, affected: 0 });
  expect(seen[0]).toEqual(["once", "01:00:00"]);
});

test("tick: each task of a batch has its own", async () => {
  const batches: unknown[] = [];
  const task = batched({ name: "rows" }, { size: 2, wait: "5m" }, (inputs: undefined[], ctx) => {
    batches.push(ctx.tasks.map(seenBy));
    return inputs;
  });
  await using t = await testApp({ tasks: [task] });
  await t.app.schedules.create("once", { task, at: "2030-01-01T01:00:00Z" });
  await t.skip("61m");
  await t.run(task, undefined);
  expect(batches).toEqual([[["once", "01:00:00"], NONE]]);
});

test("tick: middleware sees it on a canvas, but not on its parts or a delayed task", async () => {
  const seen: unknown[] = [];
  const run: Middleware["run"] = (attempt, next) => {
    seen.push([attempt.name, ...seenBy(attempt)]);
    return next();
  };
  const part = defineTask({ name: "part", run: () => {} });
  await using t = await testApp({ tasks: [part, report], middleware: [{ run }] });
  await t.app.schedules.create("once", { task: chain(part, part), at: "2030-01-01T01:00:00Z" });
  await report.delay(undefined, { in: "90m" });
  await t.skip("2h");
  expect([...new Set(seen.map(String))]).toEqual([
    "etask.canvas,once,01:00:00",
    "part,,",
    "report,,",
  ]);
});

test("tick: runHandler takes both fields, and has neither by default", async () => {
  const options = { schedule: "nightly", tick: new Date("2030-01-01T03:00:00Z") };
  expect(await runHandler(report, undefined, options)).toBe("nightly,03:00:00");
  expect(await runHandler(report, undefined)).toBe(",");
});
