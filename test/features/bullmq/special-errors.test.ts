import { expect, test } from "vitest";
import {
  DelayedError,
  type Job,
  RateLimitError,
  UnrecoverableError,
  WaitingError,
  Worker,
} from "../../../src/bullmq/index.ts";
import { next, open } from "./quick.ts";

const HOUR = 3_600_000;
const named = (name: string, message = "no") => Object.assign(new Error(message), { name });
class GaveUp extends UnrecoverableError {}
class NotYet extends DelayedError {}

test.each([
  ["an application's own RateLimitError", named("RateLimitError"), 3],
  ["BullMQ's RateLimitError with another message", new RateLimitError("429"), 3],
  ["an error with the message of an UnrecoverableError", new Error("bullmq:unrecoverable"), 3],
  ["an error named UnrecoverableError", named("UnrecoverableError"), 1],
  ["a subclass of UnrecoverableError", new GaveUp("no"), 1],
])("bullmq: %s fails its job", async (_, error, attemptsMade) => {
  const { queue, work } = await open();
  let runs = 0;
  work(async () => {
    if (++runs <= 5) throw error;
  });
  const job = await queue.add("a", {}, { attempts: 3 });
  await expect(job.waitUntilFinished()).rejects.toThrow(error.message);
  expect([runs, await queue.getFailed()]).toMatchObject([attemptsMade, [{ attemptsMade }]]);
});

test.each([
  [new DelayedError(), undefined, 1],
  [new NotYet(), undefined, 1],
  [new WaitingError(), 2, 2],
  [named("WaitingChildrenError"), 0, 0],
])("bullmq: a job that is not moved before %s stalls, and then fails", async (...given) => {
  const [error, maxStalledCount, stalls] = given;
  const { queue, work } = await open();
  let runs = 0;
  work(() => Promise.reject(error).finally(() => (runs += 1)), { maxStalledCount });
  const job = await queue.add("a", {}, { attempts: 3 });
  for (let stall = 1; stall <= stalls; stall += 1) {
    await expect.poll(async () => [runs, await job.getState()]).toEqual([stall, "delayed"]);
    await job.promote();
  }
  await expect(job.waitUntilFinished()).rejects.toThrow(/stalled more .*job.moveToDelayed/);
  expect(runs).toBe(stalls + 1);
});

test("bullmq: a Worker without a limiter waits out rateLimit, and others go on", async () => {
  const { queue, work } = await open();
  let runs = 0;
  const limited = work(async () => {
    runs += 1;
    await queue.rateLimit(HOUR);
    throw named("Error", Worker.RateLimitError().message);
  });
  await queue.addBulk([1, 2].map((data) => ({ name: "a", data })));
  await expect.poll(async () => runs > 0 && (await queue.getWorkersCount())).toBe(0);
  const completed = await next(
    work(async ({ data }) => data),
    "completed",
    2,
  );
  expect(completed).toMatchObject([[{ data: 1, attemptsMade: 1 }, 1, "active"], expect.anything()]);
  expect([runs, limited.isRunning(), await queue.isPaused()]).toEqual([1, true, false]);
});

test("bullmq: a Worker without a limiter goes on after the time given", async () => {
  const { queue, work } = await open();
  const starts: number[] = [];
  const worker: Worker = work(async () => {
    if (starts.push(Date.now()) > 1) return;
    await worker.rateLimit(150);
    throw Worker.RateLimitError();
  });
  await (await queue.add("a", {})).waitUntilFinished();
  const [first = 0, second = 0, ...more] = starts;
  expect([second - first >= 150, more]).toEqual([true, []]);
});

test.each([
  [undefined, (job: Job) => job.moveToDelayed(Date.now())],
  [{ max: 1, duration: 1 }, (job: Job) => job.moveToDelayed(Date.now())],
  [undefined, (job: Job) => job.moveToWait()],
])("bullmq: jobs that poll starve no later job (%#)", async (limiter, move) => {
  const { queue, work } = await open();
  const names = [...Array.from({ length: 10 }, () => "check"), "prepare"];
  await queue.addBulk(names.map((name) => ({ name, data: {} })));
  let [isPrepared, moves] = [false, 0];
  const processor = async (job: Job) => {
    isPrepared ||= job.name === "prepare";
    if (isPrepared || moves === 100) return;
    moves += 1;
    await move(job);
    throw new DelayedError();
  };
  await next(work(processor, { limiter }), "completed", 11);
  // A job that still lacks the limit may be passed once.
  expect(moves).toBeLessThanOrEqual(limiter ? 30 : 10);
});
