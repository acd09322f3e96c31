/** Each way of taking too long is a finding whose remedy works, and healthy work is none. */
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import type { Finding } from "../../../src/diagnosis/finding.ts";
import { defineSchedule, defineSignal, defineTask, snooze } from "../../../src/index.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld, type World } from "../../support/world.ts";

const HOUR = 3_600_000;
const paid = defineSignal<boolean>("paid");
const times = <T>(length: number, value: T) => Array.from({ length }, () => value);

async function working(world: World, tasks: Parameters<World["app"]>[0], concurrency = 10) {
  const app = await world.app(tasks);
  const worker = app.createWorker({ concurrency });
  await worker.start();
  return { app, worker };
}

async function after({ store, clock }: World, seconds: number): Promise<Finding[]> {
  await clock.advance(seconds * 1_000);
  return diagnose(store, clock);
}

function timed({ clock }: World, options: object = {}) {
  const run = (ms: number, { signal }: { signal: AbortSignal }) =>
    new Promise<void>((resolve, reject) => {
      clock.after(ms, resolve);
      signal.addEventListener("abort", () => reject(signal.reason));
    });
  return defineTask({ name: "call", run, ...options });
}

/** Expects one finding, does what its advice says, and expects none. */
async function remedy(world: World, app: App, found: Finding[], code: string) {
  expect(found).toMatchObject([{ code }]);
  const [, noun, verb, id = "", name = ""] =
    /etask (\w+) (\w+) (\S+) ?(\S*)/.exec(found[0]?.advice ?? "") ?? [];
  const commands: Record<string, () => Promise<unknown>> = {
    "tasks get": () => {
      expect(found[0]?.hint).toContain("cancel");
      return app.tasks.cancel(id);
    },
    "tasks signal": () => app.tasks.signal(id, name, true),
  };
  await world.drive(commands[`${noun} ${verb}`]?.() ?? Promise.reject(new Error(found[0]?.advice)));
  expect(await after(world, 15)).toEqual([]);
}

test("a hung unique task is found, and its time does not become usual", async () => {
  await using world = createWorld();
  const task = timed(world, { unique: () => "all" });
  const { app } = await working(world, [task]);
  for (const ms of times(6, 20)) await world.drive((await task.delay(ms)).result());
  for (const seconds of [200, 50]) {
    await task.delay(HOUR);
    const found = await after(world, seconds);
    expect(found[0]?.message).toMatch(/^1 call task is running too long.*unique key/);
    await remedy(world, app, found, "running-too-long");
  }
});

test("a type without statistics gets ten minutes, unless warnAfter gives it more", async () => {
  await using world = createWorld();
  const task = timed(world);
  const { app } = await working(world, [task]);
  await task.delay(HOUR);
  await task.delay(700_000, { warnAfter: "2h" });
  expect(await after(world, 590)).toEqual([]);
  await remedy(world, app, await after(world, 20), "running-too-long");
  await world.clock.advance(100_000);
  await expect(task.delay(1, { warnAfter: 0 })).rejects.toThrow(/warnAfter/);
});

test.each(["definition", "schedule"])("warnAfter on a %s applies to its runs", async (on) => {
  await using world = createWorld();
  const option = (location: string) => (on === location ? { warnAfter: 20_000 } : {});
  const task = timed(world, option("definition"));
  const at = new Date(world.clock.now() + 5_000);
  const once = defineSchedule({ name: "once", task, input: HOUR, at, ...option("schedule") });
  const app = await world.app([task], { schedules: [once] });
  await app.createWorker().start();
  expect(await after(world, 20)).toEqual([]);
  await remedy(world, app, await after(world, 10), "running-too-long");
});

test("time spent snoozed does not count as waiting in the queue", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "poll", run: (ms: number) => snooze(ms) });
  const { app } = await working(world, [task]);
  const dueAt = world.clock.now() + 600_000;
  await task.delay(600_000);
  await world.clock.advance(1_000);
  await app.queues.pause("default");
  await world.clock.advance(610_000);
  const [queue] = await app.queues.list();
  expect(queue?.oldestAt?.getTime()).toBeGreaterThanOrEqual(dueAt);
});

test("the hung holder of a mutex is cancelled, and the limit stays", async () => {
  await using world = createWorld();
  const task = timed(world, { limit: { running: 1 } });
  const { app } = await working(world, [task]);
  for (const ms of [HOUR, 1, 1]) await task.delay(ms);
  // Without successes to compare with, a long run is no sign of a hang.
  expect(await after(world, 50)).toEqual([]);
  const [waiting, ...causes] = await after(world, 600);
  expect(waiting?.reason?.limit).toEqual({ name: "call" });
  await remedy(world, app, causes, "running-too-long");
});

test("a holder that ignores its cancel stays a finding, which names the restart", async () => {
  await using world = createWorld();
  const run = (ms: number) => world.clock.sleep(ms);
  const task = defineTask({ name: "deaf", limit: { running: 1 }, run });
  await working(world, [task]);
  const hung = await task.delay(200_000);
  await task.delay(1);
  await after(world, 50);
  await world.drive(hung.cancel());
  const found = (await after(world, 60)).find(({ code }) => code === "limit");
  expect(found?.hint).toContain("restart that worker");
  expect(await after(world, 120)).toEqual([]);
});

test.each([0, 6])("a signal that never comes, after %i that came", async (count) => {
  await using world = createWorld();
  const options = count === 0 ? { warnAfter: 60_000 } : {};
  const task = defineTask({ name: "order", run: (_: number, ctx) => ctx.waitFor(paid, options) });
  const { app } = await working(world, [task]);
  for (const n of times(count, 0)) await app.tasks.signal((await task.delay(n)).id, "paid", true);
  await task.delay(0);
  expect(await after(world, 30)).toEqual([]);
  await remedy(world, app, await after(world, 45), "signal-overdue");
});

test("a callback is overdue after its warnAfter", async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "sign",
    run: async (_: number, ctx) => (await ctx.callback("done", { warnAfter: "20s" })).result(),
  });
  await working(world, [task]);
  await task.delay(0);
  expect(await after(world, 30)).toMatchObject([{ code: "signal-overdue" }]);
});

test("a task that snoozes for ever, and one that snoozes beyond its warnAfter", async () => {
  await using world = createWorld();
  const run = (ms: number) => (ms === 0 ? undefined : snooze(ms));
  const task = defineTask({ name: "poll", run });
  const { app } = await working(world, [task]);
  await task.delayMany([...times(6, 0), 4_000]);
  await remedy(world, app, await after(world, 70), "snoozing-too-long");
  const { id } = await task.delay(HOUR, { warnAfter: "10s" });
  const advice = expect.stringContaining(`etask tasks get ${id}`);
  expect(await after(world, 15)).toMatchObject([{ code: "task-late", advice }]);
});

test("a slowdown stays a finding when it has outlasted the healthy time", async () => {
  await using world = createWorld();
  const task = timed(world);
  await working(world, [task]);
  // Statistics are written up to 10 s after their minute.
  await world.clock.advance(75_000 - (world.clock.now() % 60_000));
  for (const ms of [50, ...times(8, 3_000), 50]) {
    await task.delayMany(times(20, ms));
    expect(await after(world, 60)).toMatchObject(ms === 50 ? [] : [{ code: "slowdown" }]);
  }
});

test("a sleeping workflow that a deploy has dropped", async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "trial",
    queue: "trials",
    run: (_: number, ctx) => ctx.sleep("wait", "14d"),
  });
  const app = await world.app([task]);
  const worker = app.createWorker({ queues: ["trials"] });
  await worker.start();
  await task.delay(0);
  // A worker that stops wakes the workflows that fell asleep shortly before.
  expect(await after(world, 600)).toEqual([]);
  await world.drive(worker.stop());
  expect(await app.queues.list()).toMatchObject([{ queue: "trials", waiting: 0 }]);
  await working(world, [timed(world)]);
  expect(await after(world, 40)).toMatchObject([{ code: "cannot-resume" }]);
  await app.createWorker({ queues: ["trials"] }).start();
  expect(await after(world, 1)).toEqual([]);
});

test("a schedule falls behind until its runs are shorter", async () => {
  await using world = createWorld();
  let ms = 30_000;
  const task = defineTask({ name: "report", run: () => world.clock.sleep(ms) });
  const { app } = await working(world, [task]);
  await app.schedules.create("report", { task, every: "10s", overlap: "bufferAll" });
  expect(await after(world, 95)).toMatchObject([{ code: "schedule-behind" }]);
  ms = 1;
  expect(await after(world, 90)).toEqual([]);
});

test("a backlog is not counted under the name of its first tasks", async () => {
  await using world = createWorld();
  const app = await world.app();
  for (const name of [...times(400, "purge"), ...times(100, "mail")])
    await app.tasks.enqueue(name, 0);
  expect((await after(world, 1))[0]?.message).toMatch(/^500 tasks are waiting/);
});

test("an hour of healthy work with a rolling deploy gives no finding", async () => {
  await using world = createWorld();
  const call = timed(world);
  const video = defineTask({
    name: "video",
    limit: { running: 1 },
    async run(_: number, ctx) {
      for (let percent = 0; percent < 100; percent += 10) {
        ctx.progress(percent);
        await world.clock.sleep(12_000);
      }
    },
  });
  const poll = defineTask({
    name: "poll",
    run: (at: number) => (world.clock.now() < at ? snooze("10s") : undefined),
  });
  const trial = defineTask({
    name: "trial",
    async run(isTimed: boolean, ctx) {
      await ctx.sleep("rest", "5m");
      await ctx.waitFor(paid, isTimed ? { timeout: "20m" } : {});
    },
  });
  const tasks = [call, video, poll, trial];
  const old = [await working(world, tasks), await working(world, tasks)];
  for (let minute = 0; minute < 60; minute += 1) {
    await call.delayMany([...times(15, 40), minute % 7 === 3 ? 40_000 : 900]);
    await trial.delay(minute % 2 === 0);
    if (minute % 3 === 0) await poll.delay(world.clock.now() + 150_000);
    if (minute % 10 === 0) await video.delayMany([0, 0]);
    const leaving = old[minute - 35];
    if (leaving) await working(world, tasks);
    const stopped = leaving?.worker.stop();
    for (const seconds of [10, 50]) expect(await after(world, seconds)).toEqual([]);
    await stopped;
  }
});
