import { expect, test } from "vitest";
import { DelayedError, type Job } from "../../../src/bullmq/index.ts";
import { taskKey } from "../../../src/task/keys/keyspace.ts";
import { writing } from "../../support/commit-holds.ts";
import { dropSessions } from "../../support/sessions.ts";
import { openCounted } from "./lists/counted.ts";
import { gate, next, open } from "./quick.ts";

test("bullmq: updateData is stored when it resolves, and a retry or move goes on from it", async () => {
  const { queue, work } = await open();
  const seen: unknown[] = [];
  work(async (job) => {
    const { step } = job.data;
    await job.updateData({ step: step + 1 });
    seen.push([job.data.step, (await queue.getJob(`${job.id}`))?.data.step]);
    if (step === 0) throw new Error("Once.");
    if (step > 1) return step;
    await job.moveToDelayed(0);
    throw new DelayedError();
  });
  const job = await queue.add("a", { step: 0 }, { attempts: 2 });
  expect(await job.waitUntilFinished()).toBe(2);
  expect(seen).toEqual([1, 2, 3].map((step) => [step, step]));
  expect(await queue.getJob(`${job.id}`)).toMatchObject({ data: { step: 3 }, attemptsMade: 2 });
});

test("bullmq: calls of updateData that nobody awaits are stored in order, before the end", async () => {
  const { queue, work } = await open();
  work(async (job) => {
    const data = { n: 0 };
    for (data.n = 1; data.n <= 5; data.n += 1) void job.updateData(data);
  });
  const job = await queue.add("a", {});
  await job.waitUntilFinished();
  expect((await queue.getJob(`${job.id}`))?.data).toEqual({ n: 5 });
});

test("bullmq: a job that is returned by close(true) keeps its data, and refuses later ones", async () => {
  const { queue, work } = await open();
  const [stored, closed] = [gate(), gate()];
  let running: Job | undefined;
  const first = work(async (job) => {
    running = job;
    await job.updateData("stored");
    stored.pass();
    await closed.passed;
  });
  const job = await queue.add("a", "added");
  await stored.passed;
  await first.close(true);
  await expect(running?.updateData("late")).rejects.toThrow("closed");
  closed.pass();
  work(async ({ data }) => data);
  expect(await job.waitUntilFinished()).toBe("stored");
});

test("bullmq: updateData fails in an attempt that has lost its job", async () => {
  const { app, queue, work } = await open();
  const { pass, passed } = gate();
  const worker = work((job) => passed.then(() => job.data), { concurrency: 2 });
  const active = next(worker, "active", 2);
  const first = next(worker, "active");
  const job = await queue.add("a", "added");
  await first;
  await dropSessions(app);
  const [lost] = (await active).map(([each]) => each as Job);
  await expect(lost?.updateData("stale")).rejects.toThrow("has lost");
  pass();
  expect(await job.waitUntilFinished()).toBe("added");
});

test("bullmq: updateData stores nothing if the job is lost before its commit", async () => {
  await using counted = await openCounted();
  const { app, store, queue, work } = counted;
  const { pass, passed } = gate();
  const worker = work((job) => passed.then(() => job.data), { concurrency: 2 });
  const [first, both] = [next(worker, "active"), next(worker, "active", 2)];
  const job = await queue.add("a", "added");
  const [[running]] = (await first) as [[Job]];
  const isEdit = writing(taskKey(`bull-mail.${job.id}`, "spec"));
  store.beforeCommit = async (parts) => {
    if (!parts.some(isEdit)) return;
    await dropSessions(app);
    await both;
  };
  await expect(running.updateData("stale")).rejects.toThrow("has lost");
  expect((await queue.getJob(`${job.id}`))?.data).toBe("added");
  pass();
});

test("bullmq: updateData refuses data that is too large, and keeps the old", async () => {
  const { queue, work } = await open();
  work((job) => job.updateData("x".repeat(300_000)));
  const job = await queue.add("a", "added");
  await expect(job.waitUntilFinished()).rejects.toThrow("payloadBytesMax");
  expect((await queue.getJob(`${job.id}`))?.data).toBe("added");
});

const step = (job: Job) => job.ctx.step("a", () => 1);
const update = (job: Job) => job.updateData(2);
const fail = () => Promise.reject(new Error("Once."));

test.each([
  ["after a step", [[step, update]]],
  ["before a step", [[update, step]]],
  ["after a step of an earlier attempt", [[step, fail], [update]]],
])("bullmq: updateData is refused %s", async (_when, attempts) => {
  const { queue, work } = await open();
  work(async (job) => {
    for (const call of attempts[job.attemptsMade] ?? []) await call(job);
  });
  const job = await queue.add("a", 1, { attempts: attempts.length });
  await expect(job.waitUntilFinished()).rejects.toThrow("updateData together with job.ctx");
});

test("bullmq: Infinity is null in a job, also if etask has stored it", async () => {
  const { app, queue } = await open();
  const quota = Number.POSITIVE_INFINITY;
  const { id = "" } = await queue.add("a", { quota });
  const [{ id: taskId = "" } = {}] = (await app.tasks.list()).items;
  await queue.pause();
  await app.tasks.resolve(taskId, { result: { quota } });
  expect(await app.tasks.get(taskId)).toMatchObject({ result: { quota } });
  const job = await queue.getJob(id);
  expect([job?.data, job?.returnvalue]).toEqual([{ quota: null }, { quota: null }]);
});
