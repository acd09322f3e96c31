/** The recipes of "How do I…" do what the page says, in virtual time. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { createApp, type TaskView } from "../../../src/index.ts";
import type * as Testing from "../../../src/testing/index.ts";
import { SETUPS } from "../../stores/postgres/setups.ts";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { textOf } from "../tidy/files.ts";
import { readPages } from "./pages.ts";
import { writeProject } from "./project.ts";

failOnMistakes();

const PAGE = "docs/guides/how-do-i.md";

let folder: string;

beforeAll(async () => {
  const project = await writeProject(readPages().filter(({ path }) => path === PAGE));
  folder = join(project.folder, PAGE);
  // The same copy of etask as the recipes get.
  const kit = 'export * from "etask/testing"; export { createApp } from "etask";';
  await writeFile(join(folder, "testing.ts"), kit);
  return () => project[Symbol.asyncDispose]();
});

const load = (name: string) => import(join(folder, `${name}.ts`));

async function start(options: Parameters<typeof Testing.testApp>[0], now = "2030-01-01T00:00Z") {
  const { testApp, createVirtualClock }: typeof Testing = await load("testing");
  const t = await testApp({
    logger: false,
    clock: createVirtualClock(Date.parse(now)),
    ...options,
  });
  onTestFinished(() => t.close());
  return t;
}

const minuteOf = (time: Date | number | undefined) =>
  `${new Date(time ?? 0).toISOString().slice(0, 16)}Z`;
const statesOf = (tasks: readonly TaskView[]) => tasks.map(({ state }) => state);

test.each(SETUPS.slice(0, 1))("how do I: share one database, on $name", async (setup) => {
  await using db = await setup.start();
  const created: boolean[] = [];
  for (const [, schema = ""] of textOf(PAGE).matchAll(/ETASK_STORE='.+\?schema=(\w+)'/g)) {
    const url = new URL(db.url);
    url.searchParams.set("schema", schema);
    await using app = await createApp({ store: url.href, logger: false });
    created.push((await app.tasks.enqueue("ship", schema, { id: "order-7" })).created);
  }
  expect(created).toEqual([true, true]);
});

test("how do I: run a task inline", async () => {
  const { count, countWords } = await load("inline");
  const t = await start({ tasks: [count] });
  expect(countWords("a b c")).toBe(3);
  expect(await t.enqueued()).toEqual([]);
  expect(await t.run(count, "a b c")).toBe(3);
});

test("how do I: send a task to one worker", async () => {
  const { clear, clearOn, workerFor } = await load("one-worker");
  const t = await start({ tasks: [clear], worker: false });
  await workerFor(t.app, "a").start();
  const [first, second, absent] = [await clearOn("a"), await clearOn("b"), await clearOn("c")];
  await t.skip("30m");
  expect(statesOf([await first.state(), await second.state()])).toEqual(["succeeded", "pending"]);
  await workerFor(t.app, "b").start();
  await t.skip("31m");
  expect(statesOf([await second.state(), await absent.state()])).toEqual(["succeeded", "expired"]);
});

test.each([
  ["Asia/Kolkata", "2030-01-01T00:00Z", "2030-01-01T06:30Z"],
  // The clocks change in the night before these two noons.
  ["America/New_York", "2030-03-09T18:00Z", "2030-03-10T16:00Z"],
  ["Europe/Berlin", "2030-10-26T10:30Z", "2030-10-27T11:00Z"],
])("how do I: send at noon in %s", async (zone, now, noon) => {
  const { remind, remindAtNoon } = await load("noon");
  const t = await start({ tasks: [remind] }, now);
  const task = await remindAtNoon(t.app, "anna", zone);
  await t.until(task.result());
  expect(minuteOf((await task.state()).startedAt)).toBe(noon);
  expect((await t.app.schedules.list()).items).toEqual([]);
});

test.each([
  ["before opening", "2030-03-08T13:58Z", "2030-03-08T14:00Z"],
  ["in the last minute", "2030-03-08T21:59Z", "2030-03-08T21:59Z"],
  ["before a weekend that changes the clocks", "2030-03-08T22:00Z", "2030-03-11T13:00Z"],
])("how do I: keep to business hours, %s", async (_when, now, started) => {
  const { phone } = await load("hours");
  const t = await start({ tasks: [phone] }, now);
  expect(await t.run(phone, "anna")).toBe("called anna");
  const [task] = await t.enqueued(phone);
  expect([minuteOf(task?.startedAt), task?.attempt]).toEqual([started, 1]);
});

test("how do I: keep to business hours after a pause that outlasts them", async () => {
  const { phone } = await load("hours");
  const t = await start({ tasks: [phone] }, "2030-03-07T13:00Z");
  const task = await phone.delay("anna");
  await t.skip("1m");
  await t.app.queues.pause("default");
  await t.skip("10h");
  await t.app.queues.resume("default");
  await t.until(task.result());
  expect(minuteOf((await task.state()).startedAt)).toBe("2030-03-08T14:00Z");
});

test("how do I: run now and then every hour, through restarts", async () => {
  const { sync, hourly } = await load("hourly");
  const code = { tasks: [sync], schedules: [hourly] };
  const t = await start(code, "2030-01-01T08:20Z");
  await t.app.schedules.trigger("hourly-sync");
  for (let restarts = 0; restarts < 4; restarts += 1) {
    await t.skip("35m");
    await t.restart(code);
  }
  const times = (await t.enqueued(sync)).map(({ startedAt }) => minuteOf(startedAt).slice(11));
  expect(times.sort()).toEqual(["08:20Z", "09:00Z", "10:00Z"]);
});

test("how do I: keep a history", async () => {
  const { pay, lastPayments } = await load("history");
  // A test app keeps every ended task, so this is an ordinary one.
  const kit = await load("testing");
  const clock = kit.createVirtualClock();
  await using app = await kit.createApp({ store: "memory:", tasks: [pay], clock, logger: false });
  await app.createWorker().start();
  const run = async (cents: number, options = {}) =>
    await clock.until((await pay.delay(cents, options)).result(), "1m");
  await run(100);
  await run(200);
  await run(300, { retention: "1h" });
  await clock.advance("65m");
  expect((await lastPayments(app)).items).toMatchObject([{ result: 200 }, { result: 100 }]);
});
