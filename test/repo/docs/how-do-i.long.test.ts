/** The recipes of "How do I…" do what the page says, in virtual time. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { createApp, type TaskView } from "../../../src/index.ts";
import type * as Testing from "../../../src/testing/index.ts";
import { SETUPS } from "../../stores/postgres/setups.ts";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { textOf } from "../tidy/files.ts";
import { readPages } from "./pages.ts";
import { writeProject } from "./project.ts";

failOnMistakes();

const PAGE = "docs/guides/how-do-i.md";
const WORKFLOWS = "docs/guides/workflows.md";

let folder: string;

beforeAll(async () => {
  const pages = readPages().filter(({ path }) => path === PAGE || path === WORKFLOWS);
  const project = await writeProject(pages);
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

// From here, 215 days have both clock changes and a February.
const AUTUMN = "2026-10-01T00:00Z";

const inBerlin = (ms: number) =>
  Temporal.Instant.fromEpochMilliseconds(ms)
    .toZonedDateTimeISO("Europe/Berlin")
    .toString({ smallestUnit: "minute", timeZoneName: "never" });

test("how do I: run every second Monday, also across a year with 53 weeks", async () => {
  const { payroll, mondays } = await load("fortnightly");
  const paid: string[] = [];
  const task = payroll.derive({
    async run(base: (...args: unknown[]) => unknown, ...args: unknown[]) {
      if ((await base(...args)) === "paid") paid.push(inBerlin(t.clock.now()));
    },
  });
  const t = await start({ tasks: [task], schedules: [mondays] }, AUTUMN);
  await t.skip("215d");
  const summer = (days: string) => days.split(" ").map((day) => `${day}T09:00+02:00`);
  const winter = (days: string) => days.split(" ").map((day) => `${day}T09:00+01:00`);
  expect(paid.splice(0)).toEqual([
    ...summer("2026-10-05 2026-10-19"),
    ...winter("2026-11-02 2026-11-16 2026-11-30 2026-12-14 2026-12-28 2027-01-11 2027-01-25"),
    ...winter("2027-02-08 2027-02-22 2027-03-08 2027-03-22"),
    ...summer("2027-04-05 2027-04-19 2027-05-03"),
  ]);
  // A run by hand is not skipped.
  await t.app.schedules.trigger("payroll");
  await t.skip("1m");
  expect(paid).toHaveLength(1);
});

test("how do I: run every second Monday, beginning with the one that the recipe names", async () => {
  const { payroll, mondays } = await load("fortnightly");
  const t = await start({ tasks: [payroll], schedules: [mondays] }, "2029-12-31T08:30Z");
  const results = [];
  for (let week = 0; week < 3; week += 1) {
    await t.skip("7d");
    results.push((await t.enqueued(payroll)).at(-1)?.result);
  }
  expect(results).toEqual(["paid", "skipped", "paid"]);
});

/** Starts the billing recipe, whose provider refuses the first `failures` charges. */
async function startBillingApp(now: string, failures = 0) {
  const recipe = await load("billing");
  const t = await start({ tasks: [recipe.billing] }, now);
  const charges: string[] = [];
  const provider = vi.spyOn(console, "log").mockImplementation((line) => {
    charges.push(`${line} at ${inBerlin(t.clock.now())}`);
    if (charges.length <= failures) throw new Error("The provider is down.");
  });
  onTestFinished(() => provider.mockRestore());
  return { ...recipe, t, charges };
}

test("how do I: bill every month, through deploys, until it is stopped", async () => {
  const { t, charges, startBilling, stopBilling } = await startBillingApp("2027-08-01T00:00Z");
  for (let month = 0; month < 9; month += 1) {
    await startBilling("s1", "2027-08-31T09:00[Europe/Berlin]");
    await t.skip("31d");
    await t.restart();
  }
  await stopBilling("s1");
  await t.skip("62d");
  const days = "2027-08-31+02 2027-09-30+02 2027-10-31+01 2027-11-30+01 2027-12-31+01";
  const more = "2028-01-31+01 2028-02-29+01 2028-03-31+02 2028-04-30+02";
  const expected = `${days} ${more}`.split(" ").map((each) => {
    const [day, hours] = each.split("+");
    return `charged s1:${day} at ${day}T09:00+${hours}:00`;
  });
  expect(charges).toEqual(expected);
});

test("how do I: bill an old subscription, and repeat a charge under the same key", async () => {
  const { t, charges, startBilling } = await startBillingApp("2027-03-01T00:00Z", 1);
  await startBilling("s1", "2026-10-31T09:00[Europe/Berlin]", 4);
  await t.skip("40d");
  expect(charges.map((line: string) => line.split(" ")[1])).toEqual([
    "s1:2027-02-28",
    "s1:2027-02-28",
    "s1:2027-03-31",
  ]);
  expect(charges.at(-1)).toContain("at 2027-03-31T09:00+02:00");
});

test("how do I: get a Date from a step, also in a replay", async () => {
  const { trial } = await load("../workflows.md/trial");
  const t = await start({ tasks: [trial] }, "2030-10-01T00:00Z");
  const task = await trial.delay("anna");
  await t.skip("182d");
  await t.restart();
  expect(await t.until(task.result())).toBe("ended in 2031");
  expect(inBerlin(t.clock.now())).toBe("2031-04-01T09:00+02:00");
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
