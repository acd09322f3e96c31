import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { type Job, Queue, type RepeatOptions } from "../../../src/bullmq/index.ts";
import { type App, createApp } from "../../../src/index.ts";
import { gate, next, open } from "./quick.ts";

const HOUR = 3_600_000;
const NAME = "bull-mail.s";
const FUTURE = Date.UTC(2100, 0, 1);
/** It is never due during a test. */
const LEAP_DAY = { pattern: "0 0 29 2 *", tz: "UTC" };

/** A queue with the scheduler `s`. `upsert` tells the jobs apart by their data. */
async function openScheduler() {
  const opened = await open();
  const { app, queue, work } = opened;
  return {
    ...opened,
    upsert: (repeat: RepeatOptions, data: unknown = 0, by: Queue = queue) =>
      by.upsertJobScheduler("s", repeat, { data }),
    waiting: async () => (await queue.getJobs(["waiting", "prioritized"])).map(({ data }) => data),
    coming: async (count: number) => (await app.schedules.preview(NAME, count)).map(Number),
    async runOne(): Promise<Job> {
      const worker = work(async () => {});
      const [[job]] = (await next(worker, "completed")) as [[Job]];
      await worker.close();
      return job;
    },
  };
}

const timeOf = ({ id = "" }: Job) => Number(id.split(":").at(-1));

test("bullmq: a changed every runs once, however many instances upsert it", async () => {
  const { app, upsert, waiting, runOne, queueOf } = await openScheduler();
  await upsert({ every: HOUR }, 1);
  await runOne();
  const instances = [1, 2, 3, 4].map(() => queueOf("mail"));
  await Promise.all(instances.map((queue) => upsert({ every: 2 * HOUR }, 2, queue)));
  expect(await waiting()).toEqual([2]);
  await runOne();
  await upsert({ every: 2 * HOUR }, 2);
  expect(await app.schedules.get(NAME)).toMatchObject({ fired: 2, buffered: [] });
});

test("bullmq: instances that create a scheduler at once add one job", async () => {
  const { app, upsert, waiting } = await openScheduler();
  await Promise.all([1, 2, 3, 4].map((data) => upsert({ every: HOUR }, data)));
  const { input, buffered } = (await app.schedules.get(NAME)) ?? {};
  expect([await waiting(), buffered]).toEqual([[Object(input).data], []]);
});

test.each<RepeatOptions>([
  { limit: 5 },
  { endDate: FUTURE },
  { startDate: 1 },
  { startDate: FUTURE },
  { immediately: true },
  { every: String(HOUR) as never },
])("bullmq: the same every keeps its times with %j", async (change) => {
  const { upsert, waiting, coming, runOne } = await openScheduler();
  const first = timeOf(await upsert({ every: HOUR }));
  await runOne();
  expect(timeOf(await upsert({ every: HOUR, ...change }))).toBe(first + HOUR);
  expect([await waiting(), await coming(1)]).toEqual([[], [first + HOUR]]);
});

test("bullmq: a new endDate does not skip the run that fell due without a Worker", async () => {
  let behindMs = 2 * HOUR;
  const clock = { ...systemClock, now: () => systemClock.now() - behindMs };
  await using app = await createApp({ store: "memory:", logger: false, clock });
  const due = systemClock.now() - HOUR;
  await app.schedules.create(NAME, { task: "bull-mail", every: 9 * HOUR, start: new Date(due) });
  behindMs = 0;
  const queue = new Queue("mail", { app });
  await queue.upsertJobScheduler("s", { every: 9 * HOUR, endDate: FUTURE });
  expect((await queue.getWaiting()).map(timeOf)).toEqual([due]);
  expect(await queue.getJobScheduler("s")).toMatchObject({ next: due + 9 * HOUR });
  await queue.close();
});

test("bullmq: immediately adds a job at each upsert", async () => {
  const { upsert, runOne } = await openScheduler();
  for (const data of [1, 1, 2]) {
    const { id } = await upsert({ ...LEAP_DAY, immediately: true }, data);
    expect(await runOne()).toMatchObject({ id, data, repeatJobKey: "s" });
  }
});

test.each<[RepeatOptions, RepeatOptions, number[]]>([
  [{ every: HOUR }, { every: HOUR }, [2]],
  [{ every: HOUR }, { every: 2 * HOUR }, [2]],
  [{ every: HOUR }, { every: 2 * HOUR, startDate: FUTURE }, []],
  [{ every: HOUR }, LEAP_DAY, []],
  [{ ...LEAP_DAY, immediately: true }, { ...LEAP_DAY, immediately: true }, [2]],
  [{ ...LEAP_DAY, immediately: true }, LEAP_DAY, []],
])("bullmq: an upsert from %j to %j replaces the waiting job", async (before, after, left) => {
  const { upsert, waiting } = await openScheduler();
  await upsert(before, 1);
  await upsert(after, 2);
  expect(await waiting()).toEqual(left);
});

test("bullmq: a waiting job gets the new name and priority, and keeps its id", async () => {
  const { app, queue, upsert, runOne } = await openScheduler();
  const { id } = await upsert({ every: HOUR });
  const template = { name: "new", opts: { attempts: 4, priority: 2 } };
  await queue.upsertJobScheduler("s", { every: HOUR }, template);
  expect(await queue.getJobs()).toMatchObject([
    { id, name: "new", opts: { attempts: 0, priority: 2 } },
  ]);
  expect((await app.tasks.list()).items).toMatchObject([{ priority: 7 }]);
  expect(await runOne()).toMatchObject({ id, name: "new" });
});

test("bullmq: a waiting job survives a refused or identical upsert, and the removal", async () => {
  const { queue, upsert, waiting } = await openScheduler();
  await upsert({ ...LEAP_DAY, immediately: true }, 1);
  await expect(upsert({ every: HOUR }, "x".repeat(20_000))).rejects.toThrow("at most 16384");
  await upsert(LEAP_DAY, 1);
  expect([await queue.removeJobScheduler("s"), await waiting()]).toEqual([true, [1]]);
  expect(await queue.removeJobScheduler("s")).toBe(false);
});

test("bullmq: an upsert leaves a job that waits for its retry", async () => {
  const { queue, upsert, work } = await openScheduler();
  const opts = { attempts: 2, backoff: HOUR };
  await queue.upsertJobScheduler("s", { every: HOUR }, { data: 1, opts });
  await next(
    work(() => Promise.reject(new Error("busy"))),
    "failed",
  );
  await upsert({ every: 2 * HOUR }, 2);
  expect(await queue.getJobs()).toMatchObject([{ data: 1, attemptsMade: 1 }, { data: 2 }]);
});

test("bullmq: the job of an upsert waits for the running one", async () => {
  const { app, queue, upsert, work } = await openScheduler();
  const { pass, passed } = gate();
  const worker = work(() => passed, { concurrency: 5 });
  const [active, completed] = [next(worker, "active"), next(worker, "completed", 2)];
  await upsert({ every: HOUR }, 1);
  await active;
  await upsert({ every: 2 * HOUR }, 2);
  await upsert(LEAP_DAY, 3);
  expect((await app.schedules.get(NAME))?.buffered).toEqual([]);
  await upsert({ ...LEAP_DAY, immediately: true }, 4);
  expect(await queue.getJobs("active")).toMatchObject([{ data: 1 }]);
  expect(await queue.getJobs(["waiting", "delayed"])).toMatchObject([{ data: 4 }]);
  expect(await queue.getDelayedCount()).toBe(1);
  pass();
  expect((await completed).map(([job]) => job.data)).toEqual([1, 4]);
});

test("bullmq: every counts from startDate, and ends with endDate", async () => {
  const { upsert, waiting, coming } = await openScheduler();
  const dates = { startDate: new Date(FUTURE), endDate: new Date(FUTURE + 2 * HOUR - 1) };
  expect(timeOf(await upsert({ every: HOUR, ...dates }))).toBe(FUTURE);
  expect([await waiting(), await coming(5)]).toEqual([[], [FUTURE, FUTURE + HOUR]]);
});

test("bullmq: a pattern runs in its tz, after startDate and until endDate", async () => {
  const { queue, upsert, coming } = await openScheduler();
  const dates = { startDate: FUTURE, endDate: FUTURE + 48 * HOUR };
  const repeat = { pattern: "0 9 * * *", tz: "Asia/Tokyo", ...dates };
  await upsert(repeat);
  expect(await coming(5)).toEqual([FUTURE + 24 * HOUR, FUTURE + 48 * HOUR]);
  expect(await queue.getJobScheduler("s")).toMatchObject({ ...repeat, next: FUTURE + 24 * HOUR });
  await upsert({ ...repeat, endDate: FUTURE + HOUR });
  expect(await queue.getJobSchedulers()).toEqual([]);
});

test.each<[RepeatOptions, number, number]>([
  [{ every: HOUR, limit: 1 }, 1, 0],
  [{ every: HOUR, limit: 3 }, 1, 2],
  [{ every: HOUR, limit: 3, startDate: FUTURE }, 0, 3],
  [{ ...LEAP_DAY, limit: 2 }, 0, 2],
  [{ ...LEAP_DAY, limit: 1, immediately: true }, 1, 0],
  [{ ...LEAP_DAY, limit: 3, immediately: true }, 1, 2],
])("bullmq: %j has %i job now and %i later", async (repeat, now, later) => {
  const { upsert, waiting, coming } = await openScheduler();
  for (const data of [1, 1, 2]) {
    await upsert(repeat, data);
    expect([(await waiting()).length, (await coming(9)).length]).toEqual([now, later]);
  }
});

test("bullmq: an upsert counts the limit anew", async () => {
  const { upsert, coming, runOne } = await openScheduler();
  const first = timeOf(await upsert({ every: HOUR, limit: 1 }));
  await runOne();
  await upsert({ every: HOUR, limit: 1 });
  expect(await coming(9)).toEqual([first + HOUR]);
});

test.each<[RepeatOptions, string]>([
  [{}, "either pattern or every"],
  [{ every: HOUR, ...LEAP_DAY }, "either pattern or every"],
  [{ every: 500 }, "every must be"],
  [{ every: "1h" as never }, "every must be"],
  [{ every: HOUR, limit: 0 }, "limit must be"],
  [{ ...LEAP_DAY, limit: 1_001 }, "limit must be"],
  [{ every: HOUR, endDate: 1 }, "endDate must be in the future"],
  [{ every: HOUR, startDate: "soon" }, "startDate must be a date"],
  [{ ...LEAP_DAY, immediately: true, startDate: FUTURE }, "immediately with startDate"],
  [{ ...LEAP_DAY, tz: "Nowhere" }, "Nowhere"],
  [{ every: HOUR, offset: 5 } as never, "offset"],
  [{ pattern: "0 0 */1 * 1" }, "BullMQ 5 and 6 read differently"],
  [{ pattern: "0 0 1 * 0-7" }, "BullMQ 5 and 6 read differently"],
  [{ pattern: "0 0 1 * 1#2" }, "BullMQ 5 and 6 read differently"],
  [{ pattern: "0 0 * * 2/2" }, "BullMQ 5 and 6 read differently"],
  [{ pattern: "H * * * *" }, '"H" in the pattern'],
  [{ pattern: "0 0 15W * *" }, '"15W" in the pattern'],
  [{ pattern: "* * * *" }, "five fields"],
])("bullmq: the scheduler %j is refused", async (repeat, reason) => {
  const { upsert } = await openScheduler();
  await expect(upsert(repeat)).rejects.toThrow(reason);
});

// January 1, 2100 is a Friday.
test.each([
  ["0 0 */10 * 1", [4, 11, 18, 21]],
  ["0 0 5 * */6", [2, 3, 5, 9]],
  ["0 0 L * 1L", [25, 31, 22, 28]],
  ["0 */24 ? * mon", [4, 11, 18, 25]],
  ["@weekends", [2, 3, 9, 10]],
])("bullmq: the pattern %s runs on the days %j", async (pattern, days) => {
  const { upsert, coming } = await openScheduler();
  await upsert({ pattern, tz: "UTC", startDate: FUTURE });
  expect((await coming(4)).map((time) => new Date(time).getUTCDate())).toEqual(days);
});

/** Calls `between` once, after the next upsert has changed the schedule. */
function afterSwap(app: App, between: () => Promise<unknown>): void {
  const swap = app.schedules.swap.bind(app.schedules);
  app.schedules.swap = async (...call) => {
    app.schedules.swap = swap;
    const changed = await swap(...call);
    await between();
    return changed;
  };
}

test("bullmq: a job that a Worker takes during an upsert does not run again", async () => {
  const { app, queue, runOne } = await openScheduler();
  const opts = { removeOnComplete: true };
  const { id } = await queue.upsertJobScheduler("s", { every: HOUR }, { data: 1, opts });
  afterSwap(app, runOne);
  await queue.upsertJobScheduler("s", { every: HOUR }, { data: 2, opts });
  expect([await queue.getJob(`${id}`), await queue.getWaitingCount()]).toEqual([undefined, 0]);
  expect(await app.schedules.get(NAME)).toMatchObject({ fired: 1, buffered: [] });
});

test.each<RepeatOptions>([
  { every: HOUR },
  { every: HOUR, limit: 1 },
  { every: 2 * HOUR, limit: 1 },
])("bullmq: an upsert of %j during the same upsert loses no job", async (repeat) => {
  const { app, upsert, waiting } = await openScheduler();
  const first = timeOf(await upsert({ every: HOUR }, 1));
  await expect.poll(() => systemClock.now()).toBeGreaterThan(first);
  afterSwap(app, () => upsert(repeat, 2));
  await upsert(repeat, 2);
  expect(await waiting()).toEqual([2]);
});

test("bullmq: a scheduler is changed only in the code, but can be paused", async () => {
  const { app, upsert } = await openScheduler();
  await upsert(LEAP_DAY);
  const before = await app.schedules.get(NAME);
  const hourly = { task: "other", every: "1h" } as const;
  for (const change of [
    () => app.schedules.edit(NAME, { every: "1h" }),
    () => app.schedules.upsert(NAME, hourly),
    () => app.schedules.create(NAME, hourly, { replace: true }),
  ]) {
    await expect(change()).rejects.toMatchObject({
      code: "SCHEDULE_CONFLICT",
      message: expect.stringContaining("Change it in the code"),
    });
  }
  expect(await app.schedules.get(NAME)).toEqual({ ...before, jobScheduler: true });
  await app.schedules.pause(NAME);
  await upsert({ ...LEAP_DAY, pattern: "0 1 29 2 *" });
  expect(await app.schedules.get(NAME)).toMatchObject({ cron: "0 1 29 2 *", paused: {} });
});
