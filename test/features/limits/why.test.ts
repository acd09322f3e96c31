import { hostname } from "node:os";
import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld, type World } from "../../support/world.ts";
import { byTenant, countingTask } from "./support.ts";

/** All reasons, as a terminal shows them. */
async function whyOf(
  world: World,
  app: Awaited<ReturnType<World["app"]>>,
  id: string,
): Promise<string[]> {
  const { reasons } = await world.drive(app.tasks.why(id));
  return reasons.map(({ code, text, remedy }) => `${code}: ${text} → ${remedy}`);
}

test("why: who has the permits of a task's limit, and how many stand before it", async () => {
  await using world = createWorld();
  const { task, now } = countingTask(world.clock, { key: byTenant, running: 2 });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 10 }).start();
  for (const id of ["one", "two"]) await task.delay({ tenant: "acme", ms: 600_000 }, { id });
  await world.until(() => now.get("acme") === 2);
  for (const id of ["three", "four", "five"]) await task.delay({ tenant: "acme" }, { id });
  await task.delay({ tenant: "other" }, { id: "free", in: "1h" });
  expect(await whyOf(world, app, "three")).toEqual([
    "limit: Limit order allows 2 tasks for acme to run at once, and that many are running: one, two " +
      "→ etask limits get order",
  ]);
  expect(await whyOf(world, app, "five")).toEqual([
    "limit: Limit order allows 2 tasks for acme to run at once, and that many are running: one, two; 2 are " +
      "ahead of it in line → etask limits get order",
  ]);
});

test("why: a task that runs once more names the one before, and no command that lets two run", async () => {
  await using world = createWorld();
  const index = defineTask<string>({
    name: "index",
    unique: { key: (page) => page, again: true },
    run: () => new Promise<void>((resolve) => world.clock.after(600_000, resolve)),
  });
  const app = await world.app([index]);
  const worker = app.createWorker({ concurrency: 5 });
  await worker.start();
  const first = await world.drive(index.delay("home"));
  await world.until(() => worker.running === 1);
  const next = await world.drive(index.delay("home"));
  expect(await whyOf(world, app, next.id)).toEqual([
    `limit: It runs once more after ${first.id} has ended: only one task with key home runs at a time ` +
      `→ etask tasks why ${first.id}`,
  ]);
  await world.drive(app.limits.pause("index.again"));
  expect((await whyOf(world, app, next.id))[0]).toMatch(/^limit-paused: .* resume index\.again$/);
});

test("why: a handler that hangs after its task has failed is named with its worker", async () => {
  await using world = createWorld();
  const deaf = defineTask({
    name: "deaf",
    limit: { running: 1 },
    timeout: "1s",
    retry: { attempts: 1 },
    run: () => new Promise<void>((resolve) => world.clock.after(600_000, resolve)),
  });
  const app = await world.app([deaf]);
  await app.createWorker({ concurrency: 5 }).start();
  const first = await deaf.delay();
  await world.drive(first.settle());
  const next = await deaf.delay();
  const where = `the worker on ${hostname()} (process ${process.pid})`;
  expect(await whyOf(world, app, next.id)).toEqual([
    `limit: Limit deaf allows 1 task to run at once, and one is running: ${first.id}, whose attempt has ended ` +
      `but whose handler is still running in ${where}. If the handler does not return, ` +
      "restart that worker. A restart interrupts its other tasks if they " +
      "outlast its drain time → etask workers list",
  ]);
});

test("why: a paused limit goes before one that is full, with who paused it", async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "charge",
    limit: [
      { across: "stripe", starts: "2/1m" },
      { key: () => "eu", across: "region", unfinished: 1 },
    ],
    retry: { attempts: 2, delay: "1h", backoff: "constant", jitter: "none" },
    run: () => {
      throw new Error("Not yet.");
    },
  });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 10 }).start();
  const first = await task.delay(undefined, { id: "first" });
  await world.until(async () => (await first.state()).state === "scheduled");
  await task.delay(undefined, { id: "next" });
  const full =
    "limit: Limit region allows 1 task for eu to be in progress at once, and one is in progress: first. " +
    "It is held up by task first: attempt 2 starts in 60m: Error: Not yet → etask tasks get first";
  expect(await whyOf(world, app, "next")).toEqual([full]);
  await world.drive(app.limits.pause("stripe", { for: "30s", by: "anna", reason: "429" }));
  expect(await whyOf(world, app, "next")).toEqual([
    "limit-paused: Limit stripe is paused for another 30s by anna: 429 → etask limits resume stripe",
    full,
  ]);
  await world.drive(app.limits.resume("stripe"));
  await world.drive(app.limits.pause("region", { key: "eu" }));
  await world.clock.advance(10_000);
  expect(await whyOf(world, app, "next")).toEqual([
    "limit-paused: Limit region was paused for eu 10s ago → etask limits resume region --key eu",
  ]);
});

test("why: a limit of starts says when the next one may", async () => {
  await using world = createWorld();
  const { task, order } = countingTask(world.clock, { across: "stripe", starts: "2/1m" });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 10 }).start();
  await task.delayMany([{ tenant: "a" }, { tenant: "a" }]);
  await world.until(() => order.length === 2);
  await world.clock.advance(10_000);
  await task.delay({ tenant: "a" }, { id: "third" });
  expect(await whyOf(world, app, "third")).toEqual([
    expect.stringMatching(
      /^limit: Limit stripe allows 2 tasks to start per 1m; the next can start in (49|50|51)s → etask limits get stripe$/,
    ),
  ]);
});

test("why: tasks whose limit lets nothing start stand before nobody", async () => {
  await using world = createWorld();
  const { task, now } = countingTask(world.clock, { key: byTenant, running: 1 });
  const other = defineTask({ name: "other", run: () => {} });
  const app = await world.app([task, other]);
  await app.createWorker({ concurrency: 1 }).start();
  await task.delay({ tenant: "a", ms: 600_000 });
  await world.until(() => now.get("a") === 1);
  await task.delayMany([{ tenant: "a" }, { tenant: "a" }, { tenant: "b" }, { tenant: "b" }]);
  await other.delay(undefined, { id: "last" });
  expect(await whyOf(world, app, "last")).toEqual([
    "places-taken: All slots are busy: 1 slot on 1 worker; it is behind 2 tasks " +
      "→ etask worker --app FILE --queue default",
  ]);
});
