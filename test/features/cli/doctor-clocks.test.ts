import { expect, test, vi } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { type App, type AppOptions, createApp, defineTask } from "../../../src/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import { jsonLines, makeSandbox, type Sandbox } from "./command.ts";

const MINUTE = 60_000;
const DAY = 24 * 60 * MINUTE;

/** Writes to the place's store with a clock that is three days ahead. */
function whileAhead<T>(
  sandbox: Sandbox,
  use: (app: App) => Promise<T>,
  tasks: NonNullable<AppOptions["tasks"]> = [],
): Promise<T> {
  return sandbox.within(async ({ store }) => {
    const clock = createWrongClock(systemClock, 3 * DAY);
    await using app = await createApp({ store, clock, tasks, beat: false });
    return await use(app);
  });
}

async function clockWarnings(sandbox: Sandbox): Promise<{ message: string; advice: string }[]> {
  return jsonLines((await sandbox.etask("doctor", "--json")).stdout)
    .filter(({ check, level }) => check === "clocks" && level === "warning")
    .map(({ message, advice }) => ({ message: String(message), advice: String(advice) }));
}

/** Runs the commands that the doctor prints, after which it has no more warnings about clocks. */
async function followAdvice(sandbox: Sandbox): Promise<string[]> {
  const warnings = await clockWarnings(sandbox);
  for (const { advice } of warnings) {
    for (const command of advice.slice(advice.indexOf(": etask ") + 2).split(" && ")) {
      expect(await sandbox.etask(...command.split(" ").slice(1))).toMatchObject({ code: 0 });
    }
  }
  expect(await clockWarnings(sandbox)).toEqual([]);
  return warnings.map(({ message }) => message);
}

test("doctor: its command gives a task from a clock that was ahead its delay again", async () => {
  await using sandbox = await makeSandbox();
  const at = new Date(Date.now() + 5 * DAY);
  await sandbox.within((app) => app.tasks.enqueue("x", 1, { id: "right", in: "9d" }));
  const generated = await whileAhead(sandbox, async (app) => {
    await app.tasks.enqueue("x", 1, { id: "date", at });
    await app.tasks.enqueue("x", 1, { id: "pending" });
    await app.tasks.enqueue("x", 1, { id: "own", in: "10m" });
    await (await app.tasks.enqueue("x", 1, { id: "moved", at })).reschedule({ in: "20m" });
    return (await app.tasks.enqueue("x", 1, { in: "30m", expiresIn: "1h" })).id;
  });
  const from = Date.now();
  const messages = await followAdvice(sandbox);
  expect(messages.map((message) => message.split(" ")[1])).toEqual(["own", "moved", generated]);
  expect(messages[0]).toContain("at least 2d late");
  const minutes = await sandbox.within((app) =>
    Promise.all(
      ["own", "moved", generated].map(async (id) => {
        const { dueAt } = await app.tasks.handle(id).state();
        return Math.floor((Number(dueAt) - from) / MINUTE);
      }),
    ),
  );
  expect(minutes).toEqual([10, 20, 30]);
});

test("doctor: its commands correct a schedule and a pause from a clock that was ahead", async () => {
  await using sandbox = await makeSandbox();
  const task = defineTask({ name: "x", limit: { across: "api", running: 1 }, run: () => {} });
  await sandbox.within((app) => app.schedules.create("right", { task: "x", every: "1h" }));
  const write = async (app: App) => {
    await app.schedules.create("report", { task: "x", every: "1h" });
    await app.limits.pause("api", "30s");
  };
  await whileAhead(sandbox, write, [task]);
  expect(await followAdvice(sandbox)).toEqual([
    expect.stringContaining("schedule report"),
    expect.stringContaining("limit api"),
  ]);
  const schedule = await sandbox.within((app) => app.schedules.get("report"));
  expect(Number(schedule?.nextRun) - Date.now()).toBeLessThanOrEqual(60 * MINUTE);
});

test("doctor: it names a workflow that fell asleep on a clock that was ahead", async () => {
  await using sandbox = await makeSandbox();
  const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => ctx.sleep("pause", "1h") });
  await sandbox.within(async ({ store }) => {
    const wrong = createWrongClock(systemClock, 3 * DAY);
    let laterMs = 0;
    const clock = { ...wrong, monotonic: () => wrong.monotonic() + laterMs };
    await using app = await createApp({ store, clock, tasks: [flow], beat: false, logger: false });
    const handle = await app.tasks.enqueue("flow", undefined, { id: "sleeper" });
    await app.createWorker({ awake: 0, leaseTtl: "5m" }).start();
    await vi.waitUntil(async () => (await handle.state()).asleep, { timeout: HANG_MS });
    // A worker that stops wakes what it has put to sleep in the last minute.
    laterMs = 2 * MINUTE;
  });
  const message = expect.stringContaining("so it wakes late");
  const advice = "etask tasks tree sleeper";
  expect(await clockWarnings(sandbox)).toMatchObject([{ message, advice }]);
});

test("doctor: it finds tasks from a clock that was ahead behind many others, and names 20", async () => {
  await using sandbox = await makeSandbox();
  const enqueue = (count: number) => (app: App) =>
    Promise.all(Array.from({ length: count }, () => app.tasks.enqueue("x", 1, { in: "1h" })));
  await sandbox.within(enqueue(1_000));
  await whileAhead(sandbox, enqueue(23));
  const warnings = await clockWarnings(sandbox);
  expect(warnings).toHaveLength(21);
  expect(warnings.at(-1)?.message).toBe("the same applies to at least 3 more tasks");
});
