// What applications on BullMQ 5 and 6 write beside the common calls.
import { inspect } from "node:util";
import { expect, test, vi } from "vitest";
import whole, * as bull from "../../../src/bullmq/index.ts";
import { captureWarnings } from "../../support/warnings.ts";
import { openCounted } from "./lists/counted.ts";
import { next, open } from "./quick.ts";

test("bullmq: options that BullMQ ignores are kept, with one warning each", async () => {
  const warned = captureWarnings();
  const { queueOf, work } = await open();
  const queue = queueOf("mail", Object({ ownOfQueue: 1, defaultJobOptions: { ownDefault: 2 } }));
  const worker = work(async ({ opts }) => opts, Object({ ownOfWorker: 3 }));
  const opts = Object({ ownOfJob: { deep: 4 } });
  const jobs = [
    await queue.add("a", 1, opts),
    ...(await queue.addBulk([{ name: "a", data: 1, opts }])),
  ];
  for (const job of jobs) {
    expect(await job.waitUntilFinished()).toMatchObject({ ownDefault: 2, ...opts });
  }
  expect([queue.opts, worker.opts]).toMatchObject([{ ownOfQueue: 1 }, { ownOfWorker: 3 }]);
  const names = [
    "ownDefault of a job",
    "ownOfQueue of a Queue",
    "ownOfWorker of a Worker",
    "ownOfJob of a job",
  ];
  expect(warned()).toEqual(names.map((name) => `The option ${name} has no effect, as in BullMQ.`));
});

test("bullmq: an option that only BullMQ honours is refused, unless it is off", async () => {
  const { queue, work } = await open();
  await queue.add("a", 1, Object({ lifo: false, parent: null }));
  await expect(queue.add("a", 1, Object({ batch: { size: 2 } }))).rejects.toThrow("batch");
  const workWith = (opts: object) => () => work(async () => {}, opts);
  expect(workWith({ group: { concurrency: 1 } })).toThrow("group of a Worker");
  expect(workWith({ maxStartedAttempts: 2 })).toThrow("maxStartedAttempts");
  expect(workWith({ limiter: { max: 1, duration: 1_000, groupKey: "a" } })).toThrow("groupKey");
  expect(workWith({ settings: { repeatStrategy() {} } })).toThrow("repeatStrategy");
});

test("bullmq: a member that we lack is refused by name", async () => {
  const { queue, work } = await open();
  const [job, worker] = [await queue.add("a", 1), work(async () => {})];
  await expect(Object(queue).getRateLimitTtl()).rejects.toThrow("queue.getRateLimitTtl");
  await expect(Object(worker).getNextJob()).rejects.toThrow("worker.getNextJob");
  await expect(Object(job).clearLogs()).rejects.toThrow("job.clearLogs");
  await expect(Object(bull.Job).create()).rejects.toThrow("Job.create");
  expect(() => Object(queue).toKey("wait")).toThrow("queue.toKey");
  expect(() => Object(queue).setGlobalRateLimit(1, 100)).toThrow("queue.setGlobalRateLimit");
  // An unhandled rejection would fail this file.
  expect(Object(queue).client).toBeInstanceOf(Promise);
  expect(() => Object(queue).keys).toThrow("queue.keys");
  expect(() => new bull.QueueEventsProducer("a")).toThrow("QueueEventsProducer");
  expect(() => new bull.Worker("a", null)).toThrow("getNextJob");
});

test("bullmq: a subclass may assign a field with the name of a missing member", async () => {
  const { queue } = await open();
  expect(Object.assign(queue, { client: "smtp" }).client).toBe("smtp");
});

test("bullmq: the default export has the named ones", () => {
  const { default: _whole, ...named } = bull;
  expect({ ...whole }).toEqual(named);
});

test("bullmq: debounce is deduplication, and discard ends the attempts", async () => {
  const { queue, work } = await open();
  const opts = { attempts: 3, debounce: { id: "d" } };
  const [first, second] = [await queue.add("a", 1, opts), await queue.add("a", 2, opts)];
  expect(second.id).toBe(first.id);
  const worker = work(async (job) => {
    job.discard();
    throw new Error("For good.");
  });
  await next(worker, "failed");
  expect(await first.getState()).toBe("failed");
  const json = (await queue.getJob(`${first.id}`))?.asJSON();
  expect(json).toMatchObject({ data: "1", attemptsMade: 1, failedReason: '"For good."' });
});

test("bullmq: a closed Queue goes on working only if it was given a client", async () => {
  const { queue, queueOf } = await open();
  const withClient = queueOf("mail", { connection: { duplicate() {} } });
  await Promise.all([queue.close(), withClient.close()]);
  await expect(queue.add("a", 1)).rejects.toThrow("closed");
  await withClient.add("a", 1);
  expect(await withClient.getWaitingCount()).toBe(1);
});

test("bullmq: a jobId among the defaults is ignored, with a warning", async () => {
  const warned = captureWarnings();
  const queue = (await open()).queueOf("mail", Object({ defaultJobOptions: { jobId: "one" } }));
  await queue.add("a", 1);
  await queue.addBulk([2, 3].map((data) => ({ name: "a", data })));
  expect(await queue.getWaitingCount()).toBe(3);
  expect(warned()).toEqual([expect.stringContaining("jobId of defaultJobOptions")]);
});

test.each([
  [undefined, 15_000],
  [500, 15_000],
  [300_000, 300_000],
  [86_400_000, 3_600_000],
])("bullmq: a lockDuration of %s is a lease of %d ms", async (lockDuration, ttlMs) => {
  await using counted = await openCounted();
  const grant = vi.spyOn(counted.store, "grant");
  await counted.work(async () => {}, { lockDuration }).waitUntilReady();
  expect(grant.mock.calls.map(([ms]) => ms)).toContain(ttlMs);
});

test("bullmq: job.queue is there, but not in a job's JSON or inspection", async () => {
  const { queue, work } = await open();
  const job = await queue.add("a", 1);
  work(async (taken) => Object(taken).queue.name);
  expect([await job.waitUntilFinished(), Object(job).queue]).toEqual(["mail", queue]);
  expect([JSON.stringify(job), inspect(job)].join()).not.toMatch(/\bqueue\b/);
});

test.each([
  [undefined, ""],
  ["microservices", ":w:microservices"],
  ["mail:7_ü😀", ":w:mail:7_ü😀"],
  ["x--_41", ":w:x--_41"],
  ["n".repeat(70), `:w:${"n".repeat(64)}`],
])("bullmq: getWorkers has the rawname of a Worker with the name %s", async (name, suffix) => {
  const { queueOf, work } = await open();
  await work(async () => {}, { name, prefix: "immich_bull" }).waitUntilReady();
  expect(await queueOf("mail", { prefix: "immich_bull" }).getWorkers()).toEqual([
    { id: expect.any(String), name: "mail", rawname: `immich_bull:bWFpbA==${suffix}` },
  ]);
});
