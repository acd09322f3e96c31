import { expect, test } from "vitest";
import { DelayedError, Job, Worker } from "../../../src/bullmq/index.ts";
import { gate, next, open } from "./quick.ts";

const fail = async () => Promise.reject(new Error("no"));

test("bullmq: a job runs with steps, progress and a log, and its event follows the store", async () => {
  const { queue, work } = await open();
  const worker = work(async (job) => {
    await job.updateProgress({ done: 1 });
    await job.log("sent");
    return job.ctx.step("double", () => job.data.n * 2);
  });
  const completed = next(worker, "completed");
  const job = await queue.add("welcome", { n: 2 });
  expect((await completed)[0]).toMatchObject([{ id: job.id, attemptsMade: 1 }, 4, "active"]);
  const stored = { name: "welcome", returnvalue: 4, progress: { done: 1 }, attemptsMade: 1 };
  expect(await queue.getJob(String(job.id))).toMatchObject(stored);
  expect(await queue.getJobLogs(String(job.id))).toEqual({ logs: ["sent"], count: 1 });
  expect(await job.waitUntilFinished()).toBe(4);
});

test("bullmq: attempts count on through a manual retry, unless it resets them", async () => {
  const { queue, work } = await open();
  const made: number[] = [];
  const pauses: number[] = [];
  const backoffStrategy = (failures: number) => pauses.push(failures);
  work((job) => fail().finally(() => made.push(job.attemptsMade)), {
    settings: { backoffStrategy },
  });
  const job = await queue.add("a", {}, { attempts: 2, backoff: { type: "own" } });
  await expect(job.waitUntilFinished()).rejects.toThrow("no");
  for (const resetAttemptsMade of [false, true]) {
    await job.retry("failed", { resetAttemptsMade });
    await expect(job.waitUntilFinished()).rejects.toThrow("no");
  }
  expect({ made, pauses }).toEqual({ made: [0, 1, 2, 0, 1], pauses: [1, 1] });
  expect(await queue.getFailed()).toMatchObject([{ failedReason: "no", attemptsMade: 2 }]);
});

test("bullmq: errors are recognized by name, and moves use no attempt", async () => {
  const { queue, work } = await open();
  const made: number[] = [];
  const started: number[] = [];
  const processor = async (job: Job) => {
    const round = made.push(job.attemptsMade);
    started.push(job.attemptsStarted);
    if (round === 1) await job.moveToDelayed(Date.now() + 5);
    if (round === 1) throw new DelayedError();
    if (round === 2) await queue.rateLimit(5);
    if (round === 2) throw Worker.RateLimitError();
    throw Object.assign(new Error("bad"), { name: "UnrecoverableError" });
  };
  const failed = next(work(processor, { limiter: { max: 9, duration: 100 } }), "failed");
  const job = await queue.add("a", {}, { attempts: 5 });
  expect((await failed)[0]).toMatchObject([{ attemptsMade: 1 }, { message: "bad" }, "active"]);
  expect([made, await job.getState()]).toEqual([[0, 0, 0], "failed"]);
  expect(started).toEqual([1, 2, 3]);
});

test("bullmq: a limiter leaves the declared number of the limit, so that no app warns", async () => {
  const { app, work } = await open();
  await work(async () => {}, { limiter: { max: 9, duration: 200 } }).waitUntilReady();
  await expect
    .poll(() => app.limits.settings("bull-mail"))
    .toMatchObject({ count: 1_000, keys: { limiter: { count: 9, perMs: 200 } } });
});

test("bullmq: close waits for a running job, and close(true) leaves it to the next Worker", async () => {
  const { queue, work } = await open();
  const { pass, passed } = gate();
  const forced = work(() => new Promise(() => {}));
  const active = next(forced, "active");
  const job = await queue.add("a", {});
  await active;
  await forced.close(true);
  const patient = work(() => passed.then(() => "second"));
  const completed = next(patient, "completed");
  await next(patient, "active");
  const closed = patient.close();
  expect(await job.getState()).toBe("active");
  pass();
  await closed;
  expect((await completed)[0]).toMatchObject([{ attemptsMade: 1 }, "second", "active"]);
});

test("bullmq: each Worker of a queue runs its own processor, and gets its own events", async () => {
  const { queue, work } = await open();
  const { pass, passed } = gate();
  const workers = ["a", "b"].map((name) => work(() => passed.then(() => name)));
  const active = workers.map((worker) => next(worker, "active"));
  const completed = workers.map((worker) => next(worker, "completed"));
  await queue.addBulk([1, 2].map((data) => ({ name: "n", data })));
  await Promise.all(active);
  pass();
  expect((await Promise.all(completed)).map(([args]) => args?.[1])).toEqual(["a", "b"]);
});

test("bullmq: a Worker pauses, resumes and changes its concurrency", async () => {
  const { queue, work } = await open();
  const { pass, passed } = gate();
  const worker = work(() => passed);
  await worker.waitUntilReady();
  await worker.pause();
  await queue.addBulk([1, 2, 3].map((data) => ({ name: "n", data })));
  expect(await queue.getWorkersCount()).toBe(0);
  const [one, three] = [next(worker, "active"), next(worker, "active", 3)];
  await worker.resume();
  await one;
  worker.concurrency = 3;
  await three;
  const drained = next(worker, "drained");
  pass();
  await drained;
  expect(await queue.getCompletedCount()).toBe(3);
});

test("bullmq: a limiter that comes, changes or goes applies to jobs that wait", async () => {
  const { app, queue, work } = await open();
  await queue.addBulk([1, 2, 3, 4, 5].map((data) => ({ name: "n", data })));
  const ran: number[] = [];
  const processor = async (job: Job) => ran.push(job.data);
  for (const [max, total] of [
    [1, 1],
    [3, 3],
  ] as const) {
    const worker = work(processor, { limiter: { max, duration: 3_600_000 } });
    await next(worker, "completed", total - ran.length);
    await expect.poll(async () => (await app.limits.get("bull-mail")).waiting).toBe(5 - total);
    await worker.close();
    expect(ran).toHaveLength(total);
  }
  await next(work(processor), "completed", 2);
  expect(ran).toEqual([1, 2, 3, 4, 5]);
});

test("bullmq: a job keeps its attempts when it gets a limiter", async () => {
  const { queue, work } = await open();
  const first = work(fail);
  const failed = next(first, "failed");
  const job = await queue.add("a", {}, { attempts: 2, backoff: 3_600_000 });
  await failed;
  await first.close();
  await job.promote();
  work(async ({ attemptsMade }) => attemptsMade, { limiter: { max: 5, duration: 100 } });
  expect(await job.waitUntilFinished()).toBe(1);
});

test("bullmq: removing successes by count keeps the newest, and all failures", async () => {
  const { queue, work } = await open();
  const opts = { removeOnComplete: 2 };
  await queue.addBulk([0, 1, 2, 3, 4].map((data) => ({ name: "n", data, opts })));
  const worker = work(async (job) => job.data || fail());
  await next(worker, "completed", 4);
  expect((await queue.getCompleted()).map(({ data }) => data)).toEqual([4, 3]);
  expect(await queue.getJobCounts("completed", "failed")).toEqual({ completed: 2, failed: 1 });
});

test.each([undefined, { max: 9, duration: 100 }])(
  "bullmq: QueueEvents follow a job (limiter: %o)",
  async (limiter) => {
    const { queue, work, events } = await open();
    const listener = events();
    const seen: string[] = [];
    for (const name of ["added", "waiting", "active", "progress", "completed", "failed"]) {
      listener.on(name, ({ jobId }) => seen.push(`${name} ${jobId}`));
    }
    const worker = work((job) => job.updateProgress(50).then(() => "ok"), { limiter });
    await Promise.all([listener.waitUntilReady(), worker.waitUntilReady()]);
    const completed = next(listener, "completed");
    await queue.add("a", {}, { jobId: "é", removeOnComplete: true });
    expect((await completed)[0]?.[0]).toEqual({ jobId: "é", returnvalue: "ok", prev: "active" });
    expect(seen).toEqual(["added é", "waiting é", "active é", "progress é", "completed é"]);
  },
);

test("bullmq: a job's count removes no job that has ended after it", async () => {
  const { queue, work } = await open();
  await queue.add("old", {});
  await queue.add("strict", {}, { removeOnComplete: 1 });
  await queue.add("later", {});
  await next(
    work(async () => {}),
    "completed",
    3,
  );
  expect((await queue.getCompleted()).map(({ name }) => name)).toEqual(["later", "strict"]);
});

test("bullmq: a deduplicated job leaves its id to a later job of the same bulk", async () => {
  const { queue } = await open();
  const deduplication = { id: "x" };
  await queue.add("first", {}, { deduplication });
  await queue.addBulk([
    { name: "duplicate", data: {}, opts: { jobId: "a", deduplication } },
    { name: "other", data: {}, opts: { jobId: "a" } },
  ]);
  expect((await queue.getJob("a"))?.name).toBe("other");
});

test("bullmq: a retry that could do harm is refused, and names the command", async () => {
  const { app, queue, work } = await open();
  const worker = work(async (job) => {
    await job.ctx.step("send", fail).catch(async (error) => {
      if (job.name === "alerting") await job.ctx.step("alert", () => {});
      throw error;
    });
  });
  const failed = next(worker, "failed", 2);
  const [job, plain] = [await queue.add("alerting", {}), await queue.add("plain", {})];
  await failed;
  await worker.close();
  const error = await job.retry().catch((error) => error);
  expect(error).toMatchObject({ code: "RETRY_REFUSED" });
  expect(error.message).toContain(`run: etask tasks retry ${error.id} --yes`);
  await expect(queue.retryJobs()).rejects.toThrow(/skipped 1 of 2 jobs.* --yes$/);
  expect([await job.getState(), await plain.getState()]).toEqual(["failed", "waiting"]);
  await app.tasks.retry(error.id, { force: true });
  expect(await job.getState()).toBe("waiting");
});

test("bullmq: a job keeps its place when it meets the limiter", async () => {
  const { queue, work } = await open();
  const names = Array.from({ length: 40 }, (_, n) => `job ${n}`);
  await queue.addBulk(names.map((name) => ({ name, data: {} })));
  const started: string[] = [];
  const processor = async ({ name }: Job) => {
    if (started.push(name) > 1) return;
    await queue.rateLimit(50);
    throw Worker.RateLimitError();
  };
  await next(work(processor, { limiter: { max: 100, duration: 100 } }), "completed", 2);
  expect(started.slice(0, 2)).toEqual(["job 0", "job 0"]);
});

test("bullmq: a deduplication id may be any text", async () => {
  const { queue } = await open();
  const add = () => queue.add("a", { id: 1 }, { deduplication: { id: "name" } });
  expect((await add()).id).toBe((await add()).id);
});

test("bullmq: Job.fromId takes the queue of a running job", async () => {
  const { queue, work } = await open();
  work(async (job) => (await Job.fromId(Object(job).queue, String(job.id)))?.data);
  expect(await (await queue.add("a", 7)).waitUntilFinished()).toBe(7);
});
