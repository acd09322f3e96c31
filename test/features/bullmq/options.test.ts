import { expect, test } from "vitest";
import { type Job, type JobsOptions, PRIORITY_LIMIT } from "../../../src/bullmq/index.ts";
import { Priorities, settingsOf } from "../../../src/bullmq/job-options.ts";
import { gate, next, open } from "./quick.ts";

const HOUR = 3_600_000;
const fail = async ({ attemptsMade }: Job) => Promise.reject(new Error(`no ${attemptsMade}`));

/** The pauses after each failure of a job that is promoted each time. */
async function pausesOf(opts: JobsOptions): Promise<number[]> {
  const { app, queue, work } = await open();
  const worker = work(fail);
  const pauses: number[] = [];
  let failed = next(worker, "failed");
  const job = await queue.add("a", {}, { attempts: 4, ...opts });
  for (let failures = 1; failures < 4; failures += 1) {
    const { delay } = (await failed)[0]?.[0] ?? {};
    const task = await app.tasks.get(`bull-mail.${job.id}`);
    expect(Number(task?.dueAt) - Number(task?.attempts.at(-1)?.endedAt)).toBe(delay);
    pauses.push(delay);
    failed = next(worker, "failed");
    await job.promote();
  }
  return pauses;
}

test.each([
  [HOUR, [1, 1, 1]],
  [{ type: "fixed", delay: HOUR }, [1, 1, 1]],
  [{ type: "exponential", delay: HOUR }, [1, 2, 4]],
])("bullmq: the backoff %o pauses for %o hours", async (backoff, hours) => {
  expect(await pausesOf({ backoff })).toEqual(hours.map((each) => each * HOUR));
});

test("bullmq: jitter shortens each pause by at most its share", async () => {
  const pauses = await pausesOf({ backoff: { type: "fixed", delay: HOUR, jitter: 0.25 } });
  expect(pauses.filter((ms) => ms < 0.75 * HOUR || ms > HOUR)).toEqual([]);
  expect(new Set(pauses).size).toBeGreaterThan(1);
});

test("bullmq: a backoff strategy gets the failure, and -1 ends the job", async () => {
  const { queue, work } = await open();
  const calls: unknown[] = [];
  const backoffStrategy = (made: number, type?: string, error?: Error, job?: Job) =>
    calls.push([made, type, error?.message, job?.name]) === 1 ? 0 : -1;
  work(fail, { settings: { backoffStrategy } });
  const job = await queue.add("a", {}, { attempts: 5, backoff: { type: "own" } });
  await expect(job.waitUntilFinished()).rejects.toThrow("no 1");
  expect(calls).toEqual([
    [1, "own", "no 0", "a"],
    [2, "own", "no 1", "a"],
  ]);
});

test.each([
  [{ delay: 2 * HOUR }, undefined, 2],
  [{ delay: 6 * HOUR }, -5, 1],
  [{ delay: HOUR }, 3, 4],
  [{ delay: HOUR }, -2, undefined],
  [{}, 3, undefined],
])("bullmq: %o with a timestamp in %o hours is due in %o", async (opts, hours, expected) => {
  const { app, queue } = await open();
  const timestamp = hours && Date.now() + hours * HOUR;
  const { id = "" } = await queue.add("a", {}, { ...opts, timestamp });
  const dueAt = (await app.tasks.get(`bull-mail.${id}`))?.dueAt;
  expect(dueAt && Math.round((Number(dueAt) - Date.now()) / HOUR)).toBe(expected);
  if (timestamp) expect((await queue.getJob(id))?.timestamp).toBe(timestamp);
});

test("bullmq: clean takes a job's age from its timestamp", async () => {
  const { queue } = await open();
  const { id } = await queue.add("old", {}, { timestamp: Date.now() - 2 * HOUR });
  await queue.add("new", {});
  expect(await queue.clean(HOUR, 0, "wait")).toEqual([id]);
});

test("bullmq: debounce is stored as deduplication, and its id has both names", async () => {
  const { queue } = await open();
  await queue.add("a", {}, { debounce: { id: "d" } });
  const [job] = await queue.getWaiting();
  expect(job).toMatchObject({ debounceId: "d", deduplicationId: "d" });
  expect(job?.opts).toEqual({ attempts: 0, deduplication: { id: "d" } });
});

test("bullmq: PRIORITY_LIMIT is BullMQ's, and one more is accepted", async () => {
  const { queue } = await open();
  await queue.add("a", {}, { priority: PRIORITY_LIMIT + 1 });
  await expect(queue.add("a", {}, { priority: PRIORITY_LIMIT + 2 })).rejects.toThrow("priority");
  expect(PRIORITY_LIMIT).toBe(2_097_151);
});

test("bullmq: a timestamp must be a number", async () => {
  const added = (await open()).queue.add("a", {}, Object({ timestamp: "now" }));
  await expect(added).rejects.toThrow("timestamp must be a number from 0; got 'now'");
});

test("bullmq: a job's options override the defaults of its queue, also in a bulk", async () => {
  const { queueOf } = await open();
  const queue = queueOf("a", { defaultJobOptions: { attempts: 3, priority: 2 } });
  await queue.add("a", 1, { attempts: 5 });
  await queue.addBulk([{ name: "a", data: 2, opts: { delay: HOUR } }]);
  expect(await queue.getJobs(["prioritized", "delayed"])).toMatchObject([
    { priority: 2, opts: { attempts: 5 } },
    { priority: 2, delay: HOUR, opts: { attempts: 3 } },
  ]);
});

test("bullmq: sizeLimit counts the bytes of the data", async () => {
  const { queue } = await open();
  await queue.add("fits", "éé", { sizeLimit: 6 });
  await expect(queue.add("big", "ééé", { sizeLimit: 7 })).rejects.toThrow("limit 7 bytes");
  expect(await queue.count()).toBe(1);
});

test("bullmq: keepLogs and stackTraceLimit keep the last rows and stacks", async () => {
  const { queue, work } = await open();
  const processor = (job: Job) => job.log(`row ${job.attemptsMade}`).then(() => fail(job));
  const failed = next(work(processor), "failed", 3);
  const { id = "" } = await queue.add("a", {}, { attempts: 3, keepLogs: 2, stackTraceLimit: 1 });
  expect((await failed)[2]?.[0].stacktrace).toEqual([expect.stringContaining("no 2")]);
  expect(await queue.getJobLogs(id)).toEqual({ logs: ["row 1", "row 2"], count: 2 });
});

test.each([
  ["removeOnComplete", "completed", async () => {}],
  ["removeOnFail", "failed", fail],
] as const)("bullmq: %s of a job, or else of its Worker", async (option, state, processor) => {
  const { queue, work } = await open();
  const ended = next(work(processor, { [option]: { count: 1 } }), state, 5);
  await queue.add("old", {});
  await queue.add("last of the Worker", {});
  await queue.add("gone", {}, { [option]: true });
  await queue.add("kept", {}, { [option]: false });
  const aged = await queue.add("aged", {}, { [option]: { age: 60 } });
  await ended;
  const names = (await queue.getJobs(state)).map(({ name }) => name);
  expect(names).toEqual(["aged", "kept", "last of the Worker"]);
  const { retention } = settingsOf(aged.opts, new Priorities("mail"));
  expect(retention).toMatchObject({ [state === "failed" ? "failed" : "succeeded"]: 60_000 });
});

test("bullmq: keepLastIfActive runs once more, with the last data", async () => {
  const { queue, work } = await open();
  const { pass, passed } = gate();
  const worker = work(({ data }) => passed.then(() => data));
  const [active, completed] = [next(worker, "active"), next(worker, "completed", 2)];
  const opts = { deduplication: { id: "d", keepLastIfActive: true } };
  await queue.add("a", 1, opts);
  await active;
  for (const data of [2, 3]) await queue.add("a", data, opts);
  pass();
  expect((await completed).map(([, result]) => result)).toEqual([1, 3]);
});

test("bullmq: with keepLastIfActive, only replace moves a delayed job", async () => {
  const { app, queue } = await open();
  const hoursLeft = async (delay: number, replace: boolean) => {
    const deduplication = { id: "d", keepLastIfActive: true, replace };
    const { id } = await queue.add("a", 1, { delay: delay * 3_600_000, deduplication });
    const task = await app.tasks.get(`bull-mail.${id}`);
    return Math.round((Number(task?.dueAt) - Date.now()) / 3_600_000);
  };
  expect([await hoursLeft(2, false), await hoursLeft(0, false)]).toEqual([2, 2]);
  expect([await hoursLeft(5, true), await hoursLeft(9, false)]).toEqual([5, 5]);
  expect(await queue.getDelayedCount()).toBe(1);
});

test("bullmq: with keepLastIfActive, a waiting job gets the last data and timestamp", async () => {
  const { queue } = await open();
  const deduplication = { id: "d", keepLastIfActive: true };
  await queue.add("a", "first", { deduplication, timestamp: 1_000 });
  await queue.add("a", "last", { deduplication, timestamp: 2_000 });
  expect(await queue.getWaiting()).toMatchObject([{ data: "last", timestamp: 2_000 }]);
});

test("bullmq: a promoted job has no delay in its options", async () => {
  const { queue } = await open();
  const job = await queue.add("a", {}, { delay: HOUR });
  expect(await queue.getDelayed()).toMatchObject([{ delay: HOUR, opts: { delay: HOUR } }]);
  await job.promote();
  expect(await queue.getWaiting()).toMatchObject([{ delay: 0, opts: { delay: 0 } }]);
});

test("bullmq: the refusal of too long a delay names the delay", async () => {
  const { queue } = await open();
  const year = 365 * 86_400_000;
  const refusal = (opts: object) => expect(queue.add("a", 1, opts)).rejects;
  await queue.add("ten years with leap days", {}, { delay: 10 * 365.25 * 86_400_000 });
  await refusal({ delay: 11 * year }).toThrow(/^delay must be .* 10 years/);
  await refusal({ delay: 1, timestamp: Date.now() + 11 * year }).toThrow(/^timestamp plus delay/);
  const deduplication = { id: "d", ttl: 1_000, extend: true, replace: true };
  await refusal({ delay: 2 * year, deduplication }).toThrow("delay must be at most a year");
  const job = await queue.add("a", 1, { delay: 10 * year });
  await expect(job.changeDelay(11 * year)).rejects.toThrow(/^delay must be/);
});

test("bullmq: concurrency bounds the running jobs, and autorun: false starts none", async () => {
  const { queue, work } = await open();
  const { pass, passed } = gate();
  const worker = work(() => passed, { concurrency: 2, autorun: false });
  await queue.addBulk([1, 2, 3].map((data) => ({ name: "a", data })));
  expect([worker.isRunning(), await queue.getWorkersCount()]).toEqual([false, 0]);
  const active = next(worker, "active", 2);
  void worker.run();
  await active;
  expect(await queue.getJobCounts("active", "waiting")).toEqual({ active: 2, waiting: 1 });
  pass();
});

test("bullmq: cancelJob aborts the signal of that job", async () => {
  const { queue, work } = await open();
  const worker = work(
    (_job, _token, signal) =>
      new Promise((resolve) => signal?.addEventListener("abort", () => resolve(signal.reason))),
  );
  const active = next(worker, "active");
  const job = await queue.add("a", {});
  await active;
  expect([worker.cancelJob("other"), worker.cancelJob(String(job.id), "why")]).toEqual([
    false,
    true,
  ]);
  expect(await job.waitUntilFinished()).toBe("why");
});
