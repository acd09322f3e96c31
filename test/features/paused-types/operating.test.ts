/** What `why`, the findings, autoscalers and `--until-empty` make of the tasks of a paused type. */
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { problemsIn } from "../../../src/diagnosis/diagnose.ts";
import { defineTask, type TaskContext } from "../../../src/index.ts";
import { StoreGauges } from "../../../src/metrics/store-gauges.ts";
import { readScale } from "../../../src/probe/scale.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld, type World } from "../../support/world.ts";
import { numbers, openCrowd } from "../alerts/crowds.ts";

const RESUME = "etask types resume send";
const run = (_: number) => {};

/** `send` is the type to pause. The other options apply to it and to `bill`. */
function defineTypes(options: object = {}) {
  const send = defineTask({ name: "send", ...options, run });
  const bill = defineTask({ name: "bill", ...options, run });
  const order = defineTask({
    name: "order",
    run: (n: number, ctx: TaskContext) => ctx.run(send, n),
  });
  return { send, bill, order, all: [send, bill, order] };
}

async function openPaused(world: World, options?: object) {
  const types = defineTypes(options);
  const app = await world.app(types.all);
  await world.drive(app.types.pause("send", { by: "anna", reason: "typo" }));
  return { app, ...types };
}

const PER_ACCOUNT = { limit: { across: "account", key: (n: number) => `a${n}`, unfinished: 1 } };

async function problems(world: World) {
  const found = problemsIn(await world.drive(diagnose(world.store, world.clock)));
  // Without workers there is no Beat either. That there are no workers raises no alert.
  return found.filter(({ code }) => code !== "workers-missing" && code !== "beat-missing");
}

async function firstReason(world: World, app: App, id: string) {
  return (await world.drive(app.tasks.why(id))).reasons[0];
}

function scaleOf(world: World, app: App, soonMs?: number) {
  return world.drive(readScale(app, "default", world.clock.now(), soonMs));
}

async function workOff(world: World, app: App) {
  const start = world.clock.now();
  const report = await world.drive(app.createWorker().runUntilEmpty());
  return { ...report, ms: world.clock.now() - start };
}

test("why names the pause for a task, a later one and a parent", async () => {
  await using world = createWorld();
  const { app, send, order } = await openPaused(world);
  await world.drive(app.createWorker().start());
  await send.delay(1, { id: "now" });
  await send.delay(1, { id: "later", in: "1h" });
  await order.delay(1, { id: "parent" });
  await world.clock.advance("1s");
  const { text, command } = await firstReason(world, app, "parent");
  expect([text, command]).toEqual([expect.stringContaining("task type send was paused"), RESUME]);
  await world.clock.advance("5m");
  expect((await app.tasks.why("now")).reasons).toMatchObject([
    {
      code: "type-paused",
      text: "Task type send was paused 5m ago by anna: typo",
      command: RESUME,
    },
  ]);
  expect((await app.tasks.why("later")).reasons).toMatchObject([
    { code: "due-later" },
    { code: "type-paused" },
  ]);
  expect(await firstReason(world, app, "parent")).toMatchObject({
    text: expect.stringContaining("task type send was paused 5m ago"),
    fix: { action: "resumeType", name: "send" },
  });
});

test("a strict queue that begins with a paused task waits only for the pause", async () => {
  await using world = createWorld();
  const { app, send, bill } = await openPaused(world);
  await app.queues.set("default", { order: "strict" });
  await bill.delay(0, { id: "before" });
  await send.delay(1, { id: "head" });
  await bill.delay(2, { id: "behind" });
  expect((await firstReason(world, app, "before")).code).toBe("no-worker");
  expect((await scaleOf(world, app)).tasks).toBeGreaterThan(0);
  const report = await workOff(world, app);
  expect(report).toMatchObject({ reason: "empty", left: [{ waiting: 2, onlyPaused: true }] });
  expect(report.ms).toBeLessThan(2_000);
  expect(await firstReason(world, app, "behind")).toMatchObject({
    text: expect.stringMatching(/Its task head comes first in a queue with strict order$/),
    command: RESUME,
  });
  expect((await scaleOf(world, app)).tasks).toBe(0);
  await world.clock.advance("20m");
  expect(await problems(world)).toMatchObject([{ code: "type-paused" }]);
});

test("so do the later tasks with a paused task's key of unfinished: 1", async () => {
  await using world = createWorld();
  const { app, send, bill } = await openPaused(world, PER_ACCOUNT);
  await send.delay(1, { id: "head" });
  await bill.delay(1, { id: "behind" });
  await bill.delay(2, { id: "free" });
  expect((await scaleOf(world, app)).tasks).toBe(1);
  const report = await workOff(world, app);
  expect(report).toMatchObject({ reason: "empty", left: [{ waiting: 2, onlyPaused: true }] });
  expect(report.ms).toBeLessThan(2_000);
  expect((await firstReason(world, app, "behind")).text).toMatch(
    /head comes first under the limit account$/,
  );
  expect((await scaleOf(world, app)).tasks).toBe(0);
  await world.clock.advance("2h");
  expect(await problems(world)).toMatchObject([{ code: "type-paused" }]);
  await app.limits.set("account", { unfinished: 2 });
  expect((await scaleOf(world, app)).tasks).toBe(1);
});

test.for([
  ["a short queue", 3, {}],
  ["a long queue", 600, {}],
  ["a long subqueue", 600, { limit: { across: "api", running: 50 } }],
] as const)(
  "%s of paused tasks needs no worker, but a task behind them does",
  async ([, count, options]) => {
    await using world = createWorld();
    const { app, send, bill } = await openPaused(world, options);
    await world.drive(send.delayMany(numbers(count)));
    await send.delay(0, { in: "21m" });
    await world.clock.advance("20m");
    expect(await problems(world)).toMatchObject([{ code: "type-paused", command: RESUME }]);
    expect(await scaleOf(world, app, 300_000)).toMatchObject({
      tasks: 0,
      tasksExact: true,
      waiting: count,
    });
    expect(await app.queues.get("default")).toMatchObject({
      onlyPaused: true,
      waitingSince: undefined,
    });

    const since = new Date(world.clock.now());
    await world.drive(bill.delayMany([1, 2]));
    await world.clock.advance("20s");
    expect((await scaleOf(world, app)).tasks).toBe(2);
    const queue = await app.queues.get("default");
    expect([queue.onlyPaused, queue.waitingSince]).toEqual([undefined, since]);
    expect(await problems(world)).toMatchObject([
      { code: "no-worker", headline: expect.stringMatching(/^(at least )?2 bill tasks/) },
      { code: "type-paused" },
    ]);
    const report = await workOff(world, app);
    expect(report).toMatchObject({ reason: "empty", left: [{ waiting: count }] });
    expect(report.ms).toBeLessThan(2_000);
  },
);

test("the parent of a paused child keeps no worker, and is no problem of its own", async () => {
  await using world = createWorld();
  const { app, order } = await openPaused(world);
  await order.delay(1, { id: "parent", warnAfter: "1m" });
  const report = await workOff(world, app);
  expect(report).toMatchObject({ reason: "empty", left: [{ waiting: 1, scheduled: 1 }] });
  // A waiting workflow stays in memory for 10 s.
  expect(report.ms).toBeLessThan(12_000);
  await world.clock.advance("10m");
  expect((await scaleOf(world, app)).tasks).toBe(0);
  const found = await problems(world);
  expect(found.filter(({ causedBy }) => !causedBy)).toMatchObject([
    { code: "type-paused", headline: expect.stringContaining("so order is late") },
  ]);
});

test.for([
  ["plain", {}, {}],
  ["in a strict queue", {}, { order: "strict" }],
  ["with unfinished: 1", PER_ACCOUNT, {}],
] as const)(
  "a worker that scales adds no slots for paused tasks: %s",
  async ([, options, settings]) => {
    await using world = createWorld();
    const { send } = defineTypes(options);
    const slow = defineTask({
      name: "slow",
      run: (_: number, ctx) => world.clock.sleep(3_600_000, ctx.signal),
    });
    const app = await world.app([send, slow]);
    await app.types.pause("send");
    await app.queues.set("default", { concurrency: 20, ...settings });
    await slow.delay(0);
    await world.drive(send.delayMany(numbers(300)));
    await world.drive(app.createWorker({ concurrency: { min: 1, max: 20 }, drain: 0 }).start());
    await world.clock.advance("2m");
    const slots = async () => (await app.workers.list()).items[0]?.concurrency;
    expect(await slots()).toBe(1);
    await slow.delay(1, { priority: 9 });
    await world.clock.advance("2m");
    expect(await slots()).toBeGreaterThan(1);
  },
);

test("a schedule that skips runs names the pause, as a consequence of it", async () => {
  await using world = createWorld();
  const { app } = await openPaused(world);
  await world.drive(app.createWorker().start());
  await app.schedules.create("news", { task: "send", input: 1, every: "1m" });
  await world.clock.advance("5m");
  const [pause, ...others] = await problems(world);
  expect(pause?.code).toBe("type-paused");
  expect(others).toMatchObject([
    {
      code: "schedule-skips",
      causedBy: pause?.key,
      cause: expect.stringMatching(/Task type send was paused 5m ago by anna/),
    },
  ]);
});

test("a pause without waiting tasks is reported after a day", async () => {
  await using world = createWorld();
  const { send } = await openPaused(world);
  await world.clock.advance("23h");
  expect(await problems(world)).toEqual([]);
  await world.clock.advance("1h");
  expect(await problems(world)).toMatchObject([{ code: "pause-forgotten", command: RESUME }]);
  await send.delay(1);
  await world.clock.advance("1m");
  expect(await problems(world)).toMatchObject([{ code: "type-paused" }]);
});

test("the gauges show the pause, and no backlog", async () => {
  await using world = createWorld();
  const { app, send } = await openPaused(world);
  app.createBeat().start();
  await send.delay(1);
  await world.clock.advance("1m");
  const gauges = await world.drive(new StoreGauges(app, world.clock).read(5_000));
  expect(Object.fromEntries(gauges.map(({ name, series }) => [name, series]))).toMatchObject({
    etask_queue_waiting: [{ value: 1 }],
    etask_queue_oldest_seconds: [{ value: 0 }],
    etask_queue_only_paused: [{ labels: ["default"], value: 1 }],
    etask_type_paused_seconds: [{ labels: ["send"], value: expect.closeTo(60, -1) }],
  });
});

test("alerts find a task that no worker knows behind 20,000 paused ones", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { send } = defineTypes();
  const { app, lines, secondsUntil } = await openCrowd(world, [send]);
  await world.drive(app.types.pause("send"));
  await world.drive(send.delayMany(numbers(20_000)));
  await world.drive(app.tasks.enqueue("stray", 1));
  expect(await secondsUntil(/unknown-kind/, 900)).toBeLessThan(900);
  await world.clock.advance("10m");
  expect(
    lines(/^(WARNING|ERROR|RESOLVED)/)
      .map((line) => line.split(":")[0])
      .sort(),
  ).toEqual(["ERROR unknown-kind", "WARNING type-paused"]);
});

test("100,000 paused tasks keep no worker", { tags: "long" }, async () => {
  await using world = createWorld();
  const { app, send, bill } = await openPaused(world);
  await world.drive(send.delayMany(numbers(100_000)));
  await world.drive(bill.delayMany(numbers(7)));
  expect(await scaleOf(world, app)).toMatchObject({ tasks: 7, tasksExact: true });
  expect(await app.queues.get("default")).toMatchObject({ oldestExact: false });
  expect(await workOff(world, app)).toMatchObject({
    reason: "empty",
    left: [{ waiting: 100_000 }],
  });
  expect(await scaleOf(world, app)).toMatchObject({ tasks: 0, tasksExact: true });
});
