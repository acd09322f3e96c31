import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { type Job, type Processor, Queue } from "../../../src/bullmq/index.ts";
import { type App, createApp } from "../../../src/index.ts";
import { LIMITS_RANGE, PERMITS_RANGE } from "../../../src/task/keys/limit-keys.ts";
import { openCounted } from "./lists/counted.ts";
import { next, open } from "./quick.ts";

const HOUR = 3_600_000;
const LIMIT = "bull-mail.concurrency";

/** A processor whose jobs run until the test ends them. */
function held() {
  const running = new Map<Job, () => void>();
  let isOpen = false;
  const processor: Processor = async (job) => {
    if (!isOpen) await new Promise<void>((end) => running.set(job, end));
  };
  const endOne = () => {
    const [job, end] = running.entries().next().value ?? [];
    if (job) running.delete(job);
    end?.();
  };
  const endAll = () => {
    isOpen = true;
    while (running.size > 0) endOne();
  };
  return { running, processor, endOne, endAll };
}

/** Waits until so many jobs run with a permit, and so many wait for one. */
async function expectHeld(app: App, jobs: ReturnType<typeof held>, used: number, waiting: number) {
  const seen = async () => {
    const limit = await app.limits.get(LIMIT);
    return { running: jobs.running.size, used: limit.used, waiting: limit.waiting };
  };
  await expect.poll(seen).toEqual({ running: used, used, waiting });
}

function addJobs(queue: Queue, length: number, text = "") {
  return queue.addBulk(Array.from({ length }, (_, n) => ({ name: "a", data: { n, text } })));
}

/** The same queue, as another process has it. */
async function elsewhere({ store }: App): Promise<Queue> {
  const app = await createApp({ store, logger: false });
  const queue = new Queue("mail", { app });
  onTestFinished(() => queue.close().then(() => app.close()));
  return queue;
}

test.each([
  ["small", ""],
  ["large", "x".repeat(100_000)],
])("bullmq: the global concurrency holds for %s jobs from before the call", async (_, text) => {
  const { app, queue, work } = await open();
  const added = await addJobs(queue, 6, text);
  await (await elsewhere(app)).setGlobalConcurrency(2);
  const jobs = held();
  for (const concurrency of [3, 3]) work(jobs.processor, { concurrency });
  await expectHeld(app, jobs, 2, 4);
  expect([await queue.isMaxed(), await queue.getWaitingCount()]).toEqual([true, 4]);
  jobs.endOne();
  await expectHeld(app, jobs, 2, 3);
  jobs.endAll();
  for (const job of added) await job.waitUntilFinished();
  const ended = await queue.getCompleted();
  expect(ended.map((job) => [job.attemptsStarted, job.attemptsMade])).toEqual(
    added.map(() => [1, 1]),
  );
});

test("bullmq: the global concurrency holds at once for a producer that does not know of it", async () => {
  const { app, queue, work } = await open();
  const jobs = held();
  await work(jobs.processor, { concurrency: 5 }).waitUntilReady();
  await queue.add("reads the limits", {}, { delay: HOUR });
  await (await elsewhere(app)).setGlobalConcurrency(1);
  await addJobs(queue, 3);
  await expectHeld(app, jobs, 1, 2);
});

test("bullmq: producers give new jobs the global concurrency, also if nobody awaits it", async () => {
  const { app, queue } = await open();
  await Promise.all([queue.setGlobalConcurrency(1), queue.add("a", {}), addJobs(queue, 2)]);
  await addJobs(await elsewhere(app), 2);
  expect((await app.limits.get(LIMIT)).waiting).toBe(5);
});

test("bullmq: the jobs of schedulers count against the global concurrency", async () => {
  const { app, queue, work } = await open();
  await queue.upsertJobScheduler("before", { every: HOUR });
  await queue.setGlobalConcurrency(1);
  await queue.upsertJobScheduler("after", { every: HOUR });
  const jobs = held();
  work(jobs.processor, { concurrency: 5 });
  await expectHeld(app, jobs, 1, 1);
});

test("bullmq: a job with steps gets the global concurrency, and keeps its steps", async () => {
  const { app, queue, work } = await open();
  let charges = 0;
  const worker = work(async (job) => {
    await job.ctx.step("charge", () => (charges += 1));
    if (job.attemptsMade === 0) throw new Error("no");
    return (await app.limits.get(LIMIT)).used;
  });
  const job = await queue.add("a", {}, { attempts: 2, backoff: HOUR });
  await next(worker, "failed");
  await queue.setGlobalConcurrency(1);
  await job.promote();
  expect([await job.waitUntilFinished(), charges]).toEqual([1, 1]);
});

test("bullmq: jobs with keepLastIfActive get the global concurrency too", async () => {
  const { app, queue, work } = await open();
  const add = (id: string) => queue.add("a", {}, { deduplication: { id, keepLastIfActive: true } });
  await Promise.all([add("x"), add("y")]);
  await queue.setGlobalConcurrency(1);
  await add("z");
  const jobs = held();
  const completed = next(work(jobs.processor, { concurrency: 5 }), "completed", 3);
  await expectHeld(app, jobs, 1, 2);
  jobs.endAll();
  await completed;
});

test("bullmq: a limiter and the global concurrency both hold", async () => {
  const { app, queue, work } = await open();
  await addJobs(queue, 2);
  await queue.setGlobalConcurrency(1);
  await addJobs(queue, 2);
  const jobs = held();
  const worker = work(jobs.processor, { concurrency: 5, limiter: { max: 2, duration: HOUR } });
  await worker.waitUntilReady();
  await addJobs(queue, 1);
  await expect.poll(() => jobs.running.size).toBe(1);
  const completed = next(worker, "completed", 2);
  jobs.endOne();
  await expect.poll(() => jobs.running.size).toBe(1);
  expect((await app.limits.get(LIMIT)).used).toBe(1);
  jobs.endOne();
  await completed;
  await expect.poll(() => app.limits.get("bull-mail")).toMatchObject({ used: 2, waiting: 3 });
  expect(jobs.running.size).toBe(0);
});

test("bullmq: a new global concurrency takes effect, and so does its removal", async () => {
  const { app, queue, work } = await open();
  await queue.setGlobalConcurrency(1);
  await addJobs(queue, 8);
  const jobs = held();
  work(jobs.processor, { concurrency: 10 });
  await expectHeld(app, jobs, 1, 7);
  await queue.setGlobalConcurrency(3);
  await expectHeld(app, jobs, 3, 5);
  await queue.setGlobalConcurrency(2);
  jobs.endOne();
  await expectHeld(app, jobs, 2, 5);
  await queue.removeGlobalConcurrency();
  await addJobs(queue, 1);
  await expect.poll(() => jobs.running.size).toBe(8);
  expect([(await app.limits.get(LIMIT)).used, await queue.isMaxed()]).toEqual([7, false]);
});

test("bullmq: changes of the global concurrency apply in the order of their calls", async () => {
  const { queue } = await open();
  const calls = [
    queue.setGlobalConcurrency(5),
    queue.removeGlobalConcurrency(),
    queue.setGlobalConcurrency(1_000),
    queue.getGlobalConcurrency(),
  ];
  expect(await Promise.all(calls)).toEqual([1, 1, 1, 1_000]);
});

test("bullmq: etask shows and changes the global concurrency as a limit", async () => {
  const { app, queue, work } = await open();
  await queue.setGlobalConcurrency(1);
  const [, second] = await addJobs(queue, 2);
  const jobs = held();
  work(jobs.processor, { concurrency: 2 });
  await expectHeld(app, jobs, 1, 1);
  const [reason] = (await app.tasks.why(`bull-mail.${second?.id}`)).reasons;
  expect(reason.text).toContain(LIMIT);
  expect((await app.limits.list()).items).toMatchObject([{ limit: LIMIT, count: 1 }]);
  await app.limits.set(LIMIT, { running: 2 });
  await expectHeld(app, jobs, 2, 0);
  expect(await queue.getGlobalConcurrency()).toBe(2);
});

test("bullmq: the global concurrency outlasts a pause, but not obliterate", async () => {
  const { app, queue, work } = await open();
  await addJobs(queue, 2);
  await queue.setGlobalConcurrency(1);
  await queue.pause();
  expect(await queue.getMeta()).toEqual({ concurrency: 1, paused: true });
  await queue.resume();
  const jobs = held();
  work(jobs.processor, { concurrency: 2 });
  await expectHeld(app, jobs, 1, 1);
  await queue.pause();
  jobs.endOne();
  await queue.obliterate({ force: true });
  expect([await queue.getMeta(), (await app.limits.list()).items]).toEqual([{ paused: false }, []]);
  await addJobs(queue, 2);
  await expect.poll(() => jobs.running.size).toBe(2);
});

test.each([
  [0, "a global concurrency of 0. Set 1 or more, and call queue.pause()"],
  [1_001, "a global concurrency of 1001, which is above 1000"],
  [1.5, "a whole number from 1 to 1000; got 1.5"],
  [-1, "got -1"],
  [Number.NaN, "got NaN"],
  ["two", "got 'two'"],
  [undefined, "got undefined"],
])("bullmq: a global concurrency of %s is refused, and the old one stays", async (given, text) => {
  const { queue } = await open();
  await queue.setGlobalConcurrency("3" as never);
  await expect(queue.setGlobalConcurrency(given as never)).rejects.toThrow(text);
  expect(await queue.getGlobalConcurrency()).toBe(3);
});

test.each([
  ["no limit", {}],
  ["only a limiter", { limiter: { max: 100, duration: 100 } }],
])("bullmq: a queue with %s neither stores nor reads a global concurrency", async (_, opts) => {
  await using counted = await openCounted();
  const { store, queue } = counted;
  const touched: string[] = [];
  const get = store.get.bind(store);
  store.get = (key) => get(key).finally(() => touched.push(key));
  store.beforeCommit = async (parts) => {
    for (const { guards, writes } of parts) touched.push(JSON.stringify([guards, writes]));
  };
  const worker = counted.work(() => nextTurn(), opts);
  await worker.waitUntilReady();
  await Promise.all([next(worker, "completed", 3), addJobs(queue, 3)]);
  expect(touched.filter((text) => text.includes("limit/bull-mail"))).not.toEqual([]);
  expect(touched.filter((text) => text.includes(LIMIT))).toEqual([]);

  await queue.obliterate();
  const pages = await Promise.all([LIMITS_RANGE, PERMITS_RANGE].map((each) => store.range(each)));
  const keys = pages.flatMap(({ entries }) => entries.map(({ key }) => key));
  expect(keys.filter((key) => key.includes(LIMIT))).toEqual([]);
});
