import { expect, test } from "vitest";
import { DelayedError, type Job, Queue } from "../../../src/bullmq/index.ts";
import { createApp, defineSignal } from "../../../src/index.ts";
import { next, open } from "./quick.ts";

const HOUR = 3_600_000;
const ONE_AN_HOUR = { limiter: { max: 1, duration: HOUR } };
const GENEROUS = { limiter: { max: 100, duration: 100 } };
const go = defineSignal<null>("go");

test("bullmq: a producer gives new jobs the limiter, so drain leaves none", async () => {
  const { app, work } = await open();
  const worker = work(async () => {}, { ...ONE_AN_HOUR, concurrency: 10 });
  await worker.waitUntilReady();
  await using other = await createApp({ store: app.store, logger: false });
  const queue = new Queue("mail", { app: other });
  const completed = next(worker, "completed");
  await queue.addBulk(Array.from({ length: 200 }, (_, data) => ({ name: "a", data })));
  await queue.add("a", 200);
  await completed;
  const { items } = await app.tasks.list({ limit: 1_000 });
  expect(items.filter(({ startedAt }) => startedAt)).toHaveLength(1);
  await queue.drain();
  expect([await queue.count(), await queue.getActiveCount()]).toEqual([0, 0]);
  await queue.close();
});

test("bullmq: jobs of a queue without a limiter have no limit", async () => {
  const { app, queue, work } = await open();
  const isLimited = async () => {
    const { id } = await queue.add("a", {}, { delay: HOUR });
    return Object((await app.tasks.get(`bull-mail.${id}`))?.input).limited;
  };
  const seen = [await isLimited()];
  for (const opts of [ONE_AN_HOUR, {}]) {
    await work(async () => {}, opts).waitUntilReady();
    seen.push(await isLimited());
  }
  expect(seen).toEqual([undefined, true, undefined]);
});

test("bullmq: debouncing lasts while a job waits for the limiter", async () => {
  const { queue, work } = await open();
  await work(async () => {}, ONE_AN_HOUR).waitUntilReady();
  await (await queue.add("uses the limit", {})).waitUntilFinished();
  const opts = { delay: 10, deduplication: { id: "d", ttl: 10, extend: true, replace: true } };
  const first = await queue.add("a", 1, opts);
  await expect.poll(() => first.getState()).toBe("waiting");
  const second = await queue.add("a", 2, opts);
  expect(second.id).toBe(first.id);
  expect(await queue.getJob(String(first.id))).toMatchObject({ data: 2 });
});

test.each(["the producer", "the Worker"])(
  "bullmq: a job that got the limit from %s counts its own starts",
  async (source) => {
    const { queue, work } = await open();
    const seen: unknown[] = [];
    const processor = async (job: Job) => {
      if (seen.push([job.attemptsStarted, job.progress]) > 1) return;
      await job.updateProgress(5);
      await job.moveToDelayed(Date.now());
      throw new DelayedError();
    };
    const early = source === "the Worker" ? await queue.add("a", {}) : undefined;
    await work(processor, GENEROUS).waitUntilReady();
    await (early ?? (await queue.add("a", {}))).waitUntilFinished();
    expect(seen).toEqual([
      [1, 0],
      [2, 5],
    ]);
  },
);

test.each(["fails", "sleeps"])(
  "bullmq: a job that has run a step and %s goes on under a new limiter",
  async (how) => {
    const { app, queue, work } = await open();
    let charges = 0;
    const processor = async (job: Job) => {
      await job.ctx.step("charge", () => (charges += 1));
      if (how === "sleeps") await job.ctx.waitFor(go, { timeout: "1h" });
      else if (job.attemptsMade === 0) throw new Error("no");
    };
    const old = work(processor);
    const job = await queue.add("a", {}, { attempts: 2, backoff: HOUR });
    await expect.poll(() => charges).toBe(1);
    await old.close();
    await work(processor, GENEROUS).waitUntilReady();
    await (how === "sleeps" ? app.tasks.signal(`bull-mail.${job.id}`, go, null) : job.promote());
    await job.waitUntilFinished();
    expect(charges).toBe(1);
  },
);

test("bullmq: removeRateLimitKey ends the pause of rateLimit", async () => {
  const { app, queue, work } = await open();
  await work(async () => "ran", GENEROUS).waitUntilReady();
  await queue.rateLimit(HOUR);
  const job = await queue.add("a", {});
  expect((await app.tasks.why(`bull-mail.${job.id}`)).reasons).toMatchObject([
    { code: "limit-paused" },
  ]);
  expect([await queue.removeRateLimitKey(), await job.waitUntilFinished()]).toEqual([1, "ran"]);
});
