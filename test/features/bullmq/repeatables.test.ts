import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import type { Job, JobsOptions, RepeatOptions } from "../../../src/bullmq/index.ts";
import { scheduleName } from "../../../src/bullmq/names.ts";
import { captureWarnings } from "../../support/warnings.ts";
import { next, open } from "./quick.ts";

const HOUR = 3_600_000;
/** The longest period, and its next multiple. */
const DECADE = 3_650 * 24 * HOUR;
const MULTIPLE = Math.ceil(systemClock.now() / DECADE) * DECADE;
const FUTURE = Date.UTC(2100, 0, 1);
const YEARLY = { pattern: "0 9 1 1 *" };
/** It is never due during a test. */
const LEAP_DAY = { pattern: "0 0 29 2 *", tz: "UTC" };

async function openRepeatables() {
  const opened = await open();
  const { app, queue, work } = opened;
  return {
    ...opened,
    add: (repeat: RepeatOptions, opts?: JobsOptions, data: unknown = 1) =>
      queue.add("a", data, { repeat, ...opts }),
    keys: async () => (await queue.getRepeatableJobs()).map(({ key }) => key).sort(),
    waiting: async () => (await queue.getWaiting()).map(({ data }) => data),
    coming: async ({ repeatJobKey = "" }: Job, count = 9) =>
      (await app.schedules.preview(scheduleName("bull-mail", repeatJobKey), count)).map(Number),
    async runOne(): Promise<Job> {
      const worker = work(async () => {});
      const [[job]] = (await next(worker, "completed")) as [[Job]];
      await worker.close();
      return job;
    },
  };
}

// The keys are those that BullMQ 5.81 gives.
test.each<[JobsOptions, string]>([
  [{ repeat: YEARLY }, "55bbdf2d4995e16c6f3e0988c7c414a7"],
  [{ repeat: YEARLY, jobId: "x" }, "85ffc0fd886613bffd926e974f9399c1"],
  [{ repeat: YEARLY, jobId: "x", repeatJobKey: "x" }, "85ffc0fd886613bffd926e974f9399c1"],
  [{ repeat: { ...YEARLY, jobId: "y" } }, "c403964ea726df24e2def373b234563c"],
  [{ repeat: { cron: "0 8 1 1 *" } }, "9cc0b85f8d5598d8c1f785581ea95600"],
  [{ repeat: { ...YEARLY, tz: "Asia/Tokyo", utc: true } }, "36a0b0b5eb9e01fd9bd2692e90aef9d3"],
  [{ repeat: { every: HOUR, endDate: "2100-01-01" } }, "3b2267b29f8ccc573b64164898c99d65"],
  [{ repeat: { ...YEARLY, key: "k" } }, "k"],
])("bullmq: the repeatable job %j has BullMQ 5's key", async (opts, key) => {
  const { queue, keys } = await openRepeatables();
  await queue.add("a", 1, opts);
  expect(await queue.add("a", 1, opts)).toMatchObject({ repeatJobKey: key });
  expect(await keys()).toEqual([key]);
  expect([await queue.removeRepeatableByKey(key), await keys()]).toEqual([true, []]);
  expect(await queue.removeRepeatableByKey(key)).toBe(false);
});

test("bullmq: repeatKeyHashAlgorithm decides the key of a repeatable job", async () => {
  const { queueOf, work, keys } = await openRepeatables();
  const settings = { repeatKeyHashAlgorithm: "sha256" };
  const queue = queueOf("mail", { settings });
  await work(async () => {}, { settings }).waitUntilReady();
  await queue.add("a", 1, { repeat: YEARLY });
  expect(await keys()).toEqual([
    "b4665df35c66733932c99a23d8de84760d58c19242fb5a95d76469fbe078670f",
  ]);
  expect([await queue.removeRepeatable("a", YEARLY), await keys()]).toEqual([true, []]);
});

test("bullmq: repeatable jobs and schedulers are listed in BullMQ 5's form", async () => {
  const { queue, add } = await openRepeatables();
  await add({ every: DECADE, key: "every", endDate: new Date(FUTURE) }, { jobId: "x" });
  await queue.upsertJobScheduler("s", { ...YEARLY, tz: "UTC", startDate: FUTURE });
  const none = { endDate: null, tz: null, pattern: null, every: null };
  const listed = [
    { ...none, key: "s", name: "s", ...YEARLY, tz: "UTC", next: FUTURE + 9 * HOUR },
    {
      ...none,
      key: "every",
      name: "a",
      id: "x",
      every: `${DECADE}`,
      endDate: FUTURE,
      next: MULTIPLE,
    },
  ];
  expect(await queue.getRepeatableJobs()).toEqual(listed);
  expect(await queue.getRepeatableJobs(0, 0, true)).toEqual([listed[1]]);
});

test("bullmq: removeRepeatable needs the name, times and jobId of the add", async () => {
  const { queue, add, keys } = await openRepeatables();
  await add(LEAP_DAY, { jobId: "x" });
  await add({ ...LEAP_DAY, key: "k" });
  const misses = [
    await queue.removeRepeatable("b", LEAP_DAY, "x"),
    await queue.removeRepeatable("a", { pattern: LEAP_DAY.pattern }, "x"),
    await queue.removeRepeatable("a", { ...LEAP_DAY, jobId: "x" }),
  ];
  expect(misses).toEqual([false, false, false]);
  expect([await queue.removeRepeatable("a", LEAP_DAY, "x"), await keys()]).toEqual([true, ["k"]]);
  expect([await queue.removeRepeatable("b", { key: "k" }), await keys()]).toEqual([true, []]);
});

test("bullmq: a repeatable job with a legacy key keeps it", async () => {
  const { queue, add, keys } = await openRepeatables();
  const legacy = `a:x::UTC:${LEAP_DAY.pattern}`;
  await add({ ...LEAP_DAY, key: legacy });
  await add(LEAP_DAY, { jobId: "x" });
  expect(await keys()).toEqual([legacy]);
  expect([await queue.removeRepeatable("a", LEAP_DAY, "x"), await keys()]).toEqual([true, []]);
});

test("bullmq: every of a repeatable job runs at its multiples, also after a restart", async () => {
  const { queue, add, waiting, coming } = await openRepeatables();
  for (const data of [1, 1, 2]) {
    const job = await add({ every: DECADE }, {}, data);
    expect(job.id).toBe(`repeat:${job.repeatJobKey}:${MULTIPLE}`);
    expect(job.timestamp + job.delay).toBe(MULTIPLE);
    expect([await waiting(), await coming(job, 2)]).toEqual([[], [MULTIPLE, MULTIPLE + DECADE]]);
    expect(await queue.getJobSchedulers()).toMatchObject([{ template: { data } }]);
  }
});

test("bullmq: a repeatable pattern honours utc and its dates", async () => {
  const { add, coming } = await openRepeatables();
  const dates = { startDate: new Date(FUTURE), endDate: FUTURE + 48 * HOUR };
  const repeat = { pattern: "0 10 * * *", tz: "Asia/Tokyo", ...dates };
  expect(await coming(await add(repeat))).toEqual([FUTURE + HOUR, FUTURE + 25 * HOUR]);
  const inUtc = await add({ ...repeat, utc: true });
  expect(await coming(inUtc)).toEqual([FUTURE + 10 * HOUR, FUTURE + 34 * HOUR]);
});

test.each<[RepeatOptions, boolean, number[]]>([
  [LEAP_DAY, false, [2]],
  [{ ...LEAP_DAY, startDate: FUTURE }, false, [2]],
  [{ every: DECADE }, true, [2]],
  [{ every: DECADE }, false, []],
])("bullmq: immediately with %j and removal %s adds %j again", async (times, removes, again) => {
  const { add, waiting, runOne } = await openRepeatables();
  const [repeat, opts] = [{ ...times, immediately: true }, { removeOnComplete: removes }];
  const { id } = await add(repeat, opts);
  expect(await runOne()).toMatchObject({ id, name: "a", data: 1 });
  await add(repeat, opts, 2);
  expect(await waiting()).toEqual(again);
});

test("bullmq: a repeatable job that is added again keeps its due job and its limit", async () => {
  const { add, waiting, coming, runOne } = await openRepeatables();
  const repeat = { ...LEAP_DAY, limit: 3 };
  await add({ ...repeat, immediately: true });
  await add(repeat, {}, 2);
  expect(await waiting()).toEqual([2]);
  expect((await runOne()).opts.repeat).toEqual({ ...repeat, count: 1 });
  expect(await coming(await add(repeat, {}, 3))).toHaveLength(2);
  expect(await coming(await add({ ...repeat, limit: 5 }))).toHaveLength(5);
});

test("bullmq: count is the part of the limit that is used up", async () => {
  const { queue, add, coming, keys, runOne } = await openRepeatables();
  expect([await add({ every: DECADE, limit: 2, count: 2 }), await keys()]).toEqual([undefined, []]);
  expect(await coming(await add({ every: DECADE, limit: 5, count: 2 }))).toHaveLength(3);
  await queue.upsertJobScheduler("s", { every: HOUR, limit: 5, count: 3 });
  expect((await runOne()).opts.repeat?.count).toBe(4);
});

test("bullmq: the options of a repeatable job's job find it again", async () => {
  const { queue, queueOf, add, keys, waiting, coming, runOne } = await openRepeatables();
  const first = await add({ ...LEAP_DAY, limit: 2, immediately: true }, { jobId: "x" });
  const { name, data, opts } = await runOne();
  expect(opts).toMatchObject({ jobId: first.id, repeat: { ...LEAP_DAY, jobId: "x", count: 1 } });
  await queue.add(name, data, opts);
  expect([await keys(), await waiting()]).toEqual([[first.repeatJobKey], []]);
  expect(await coming(first)).toHaveLength(1);

  const { repeat = {}, ...once } = opts;
  await queueOf("other").add(name, data, once);
  expect(await queueOf("other").getWaiting()).toMatchObject([{ id: first.id }]);
  expect(await queue.removeRepeatable(name, repeat, repeat.jobId)).toBe(true);
});

test("bullmq: the options of the last job do not begin the limit anew", async () => {
  const { queue, add, coming, runOne } = await openRepeatables();
  const first = await add({ ...LEAP_DAY, limit: 1, immediately: true });
  const { name, data, opts } = await runOne();
  expect([await queue.add(name, data, opts), await coming(first)]).toEqual([undefined, []]);
});

test.each(["scheduler", "repeatable"])("bullmq: a copy of a %s's job runs once", async (kind) => {
  const { queue, queueOf, add, keys, runOne } = await openRepeatables();
  const repeat = { ...LEAP_DAY, immediately: true };
  await (kind === "scheduler" ? queue.upsertJobScheduler("again", repeat) : add(repeat));
  const { name, data, opts } = await runOne();
  expect(opts.repeat).toEqual({ ...LEAP_DAY, count: 1 });
  const other = queueOf("other");
  await other.add(name, data, opts);
  await other.addBulk([{ name, data, opts }]);
  expect([await other.getWaitingCount(), await other.getJobSchedulers()]).toEqual([2, []]);
  await queue.add(name, data, opts);
  expect(await keys()).toHaveLength(1);
  expect(await queue.getWaitingCount()).toBe(kind === "scheduler" ? 1 : 0);
});

test("bullmq: immediately runs once in a period, also after a removal", async () => {
  const { queue, add, waiting, coming, runOne } = await openRepeatables();
  const repeat = { every: DECADE, immediately: true, limit: 2 };
  const first = await add(repeat);
  await runOne();
  await queue.removeRepeatable("a", repeat);
  await add(repeat);
  expect([await waiting(), await coming(first)]).toEqual([[], [MULTIPLE]]);
});

test("bullmq: the next job of a repeatable job cannot be removed", async () => {
  const { queue, add, keys } = await openRepeatables();
  const job = await add(YEARLY);
  for (const call of [() => job.remove(), () => queue.remove(`${job.id}`)]) {
    await expect(call()).rejects.toThrow(`removeJobScheduler("${job.repeatJobKey}")`);
  }
  expect(await keys()).toHaveLength(1);
});

test("bullmq: the jobs that 0.10 has stored for a scheduler have its options", async () => {
  const { app, queue, runOne } = await openRepeatables();
  await queue.waitUntilReady();
  const time = systemClock.now();
  const template = { name: "a", data: 1, opts: {}, scheduler: "s" };
  const input = { ...template, repeat: { every: HOUR } };
  const times = { every: HOUR, start: new Date(time + HOUR) };
  await app.schedules.create("bull-mail.s", { task: "bull-mail", input, ...times });
  const id = `bull-mail.s@${new Date(time).toISOString()}`;
  await app.tasks.enqueue(
    "bull-mail",
    { ...template, opts: { jobId: `repeat:s:${time}` } },
    { id },
  );
  expect(await runOne()).toMatchObject({ repeatJobKey: "s", opts: { repeat: { every: HOUR } } });
});

test("bullmq: what BullMQ ignores in a template is listed, and warned of once", async () => {
  const { queue, waiting, keys } = await openRepeatables();
  const warnings = captureWarnings();
  const ignored = { jobId: "x", delay: HOUR, repeat: YEARLY, deduplication: { id: "d" } };
  const opts = { ...ignored, attempts: 2 };
  for (const id of ["s", "t"])
    await queue.upsertJobScheduler(id, { every: HOUR }, { data: 1, opts });
  expect([await waiting(), await keys()]).toEqual([
    [1, 1],
    ["s", "t"],
  ]);
  expect(await queue.getJob("x")).toBeUndefined();
  expect((await queue.getJobScheduler("s"))?.template?.opts).toEqual(opts);
  const said = (name: string) =>
    `The option ${name} of a job template has no effect, as in BullMQ.`;
  expect(warnings()).toEqual(Object.keys(ignored).map(said));
  const lifo = queue.upsertJobScheduler("s", { every: HOUR }, { opts: { lifo: true } });
  await expect(lifo).rejects.toThrow("lifo");
});

test("bullmq: a repeatable job ignores delay, and startDate with every", async () => {
  const { add, coming } = await openRepeatables();
  const warnings = captureWarnings();
  const job = await add({ every: DECADE, startDate: FUTURE }, { delay: HOUR });
  expect(await coming(job, 1)).toEqual([MULTIPLE]);
  expect(warnings().join()).toMatch(/delay of a repeatable.*startDate of a repeatable/);
});

test.each<[JobsOptions, string]>([
  [{ repeat: {} }, "either pattern or every"],
  [{ repeat: "daily" as never }, "must be an object"],
  [{ repeat: { every: 500 } }, "every must be"],
  [{ repeat: { every: HOUR, endDate: 1 } }, "endDate must be in the future"],
  [{ repeat: { every: HOUR, count: -1 } }, "count must be"],
  [{ repeat: { every: HOUR, offset: 5 } as never }, "offset"],
  [{ repeat: YEARLY, deduplication: { id: "d" } }, "deduplication with repeat"],
  [{ repeat: YEARLY, tx: {} }, "tx with repeat"],
  [{ repeat: YEARLY, lifo: true }, "lifo"],
])("bullmq: the repeatable job %j is refused", async (opts, reason) => {
  const { queue, keys } = await openRepeatables();
  await expect(queue.add("a", 1, opts)).rejects.toThrow(reason);
  expect(await keys()).toEqual([]);
});

test("bullmq: repeat is refused in addBulk and defaultJobOptions", async () => {
  const { queue, queueOf } = await openRepeatables();
  const opts = { repeat: YEARLY, attempts: 1 };
  await expect(queue.addBulk([{ name: "a", data: 1, opts }])).rejects.toThrow(/repeat.*queue.add/);
  expect(() => queueOf("other", { defaultJobOptions: opts })).toThrow(/repeat.*queue.add/);
});
