import { expect, onTestFinished, test, vi } from "vitest";
import { FlowProducer, Queue, Worker } from "../../../src/bullmq/index.ts";
import { requireRemoval } from "../../../src/bullmq/job-options.ts";
import { captureWarnings } from "../../support/warnings.ts";
import { gate, next, open } from "./quick.ts";

const HOUR = 3_600_000;
const dataOf = (jobs: { data: unknown }[]) => jobs.map(({ data }) => data);

function withStore(url: string) {
  vi.stubEnv("ETASK_STORE", url);
  onTestFinished(() => void vi.unstubAllEnvs());
}

test.each([" ", "{a}:b/", "é\u0000\ud800", "__proto__", "a@b", "x".repeat(3_000)])(
  "bullmq: any text is a name (%#)",
  async (text) => {
    const { queueOf, work } = await open();
    const queue = queueOf(text);
    const job = await queue.add(text, 1, { jobId: text, deduplication: { id: text } });
    work(async ({ id, name, queueName }) => [id, name, queueName], {}, text);
    expect(await job.waitUntilFinished()).toEqual([text, text, text]);
    await queue.upsertJobScheduler(text, { pattern: "0 3 * * *" });
    expect(await queue.getJobSchedulers()).toMatchObject([{ key: text, name: text }]);
  },
);

test("bullmq: ids belong to their queue and prefix, and are free after a removal", async () => {
  const { queue, queueOf, work } = await open();
  const others = [queueOf("other"), queueOf("mail", { prefix: "b" })];
  for (const [data, each] of [queue, ...others, queue].entries()) {
    await each.add("a", data, { jobId: "x" });
  }
  for (const [data, each] of [queue, ...others].entries()) {
    expect(dataOf(await each.getJobs())).toEqual([data]);
  }
  expect(await queue.remove("x")).toBe(1);
  const worker = work(async ({ data }) => data);
  for (const data of [4, 5]) {
    const completed = next(worker, "completed");
    await queue.add("a", data, { jobId: "x", removeOnComplete: true });
    expect((await completed)[0]?.[1]).toBe(data);
    expect(await queue.getJob("x")).toBeUndefined();
  }
});

test("bullmq: values are serialized as by JSON.stringify, on ETASK_STORE up to 8 MiB", async () => {
  withStore("memory:");
  const queue = new Queue("values");
  const worker = new Worker("values", async ({ data }) => data);
  onTestFinished(() => worker.close().then(() => queue.close()));
  for (const value of [
    { at: new Date(0), map: new Map(), none: undefined, nan: Number.NaN, url: new URL("a:b") },
    JSON.parse('{"__proto__":{"$json":"1"}}'),
    JSON.parse(`${"[".repeat(200)}${"]".repeat(200)}`),
    "x".repeat(2_000_000),
  ]) {
    const job = await queue.add("a", value);
    expect(JSON.stringify(await job.waitUntilFinished())).toBe(JSON.stringify(value));
  }
});

test("bullmq: jobs are counted, listed, changed and removed by state", async () => {
  const { queue } = await open();
  await queue.add("a", 1);
  await queue.add("a", 2, { priority: 3 });
  const late = await queue.add("a", 3, { delay: HOUR });
  await queue.add("a", 4, { delay: HOUR });
  const counts = { waiting: 1, prioritized: 1, delayed: 2, active: 0, completed: 0, failed: 0 };
  expect(await queue.getJobCounts()).toMatchObject(counts);
  await late.updateData(5);
  await late.promote();
  await late.changePriority({ priority: 1 });
  await expect(late.promote()).rejects.toThrow("not in the delayed state");
  expect(dataOf(await queue.getPrioritized())).toEqual([5, 2]);
  expect(await queue.clean(0, 1, "prioritized")).toEqual([late.id]);
  await queue.drain();
  expect(dataOf(await queue.getJobs())).toEqual([4]);
  await queue.promoteJobs();
  await queue.pause();
  expect([await queue.getWaitingCount(), await queue.isPaused()]).toEqual([1, true]);
});

test("bullmq: a running job refuses new data and removal from outside, until obliterate is forced", async () => {
  const { queue, work } = await open();
  const { pass, passed } = gate();
  const active = next(
    work(() => passed),
    "active",
  );
  const job = await queue.add("a", 1);
  await active;
  await queue.upsertJobScheduler("s", { every: HOUR });
  await queue.add("waits", 2);
  await queue.add("later", 3, { delay: HOUR });
  await expect(job.updateData(2)).rejects.toThrow("Call it in the processor");
  await expect(job.remove()).rejects.toThrow("locked");
  await expect(queue.obliterate()).rejects.toThrow(/^Cannot obliterate queue with active jobs$/);
  await queue.obliterate({ force: true });
  pass();
  expect([await queue.getJobs(), await queue.getJobSchedulers()]).toEqual([[], []]);
  expect(await queue.isPaused()).toBe(false);
});

test.each([
  [{}, 1],
  [{ ttl: HOUR }, 1],
  [{ replace: true }, 2],
  [{ ttl: HOUR, extend: true, replace: true }, 2],
])("bullmq: deduplication with %o keeps the data %d", async (mode, kept) => {
  const { queue } = await open();
  const opts = { delay: HOUR, deduplication: { id: "d", ...mode } };
  const [first, second] = [await queue.add("a", 1, opts), await queue.add("a", 2, opts)];
  expect([second.id, dataOf(await queue.getJobs())]).toEqual([first.id, [kept]]);
});

test("bullmq: a scheduler starts at once, is not restarted by an upsert, and has a limit", async () => {
  const { queue, work } = await open();
  const upsert = () => queue.upsertJobScheduler("s:1", { every: 1_000, limit: 2 }, { data: 7 });
  const first = await upsert();
  expect((await upsert()).id).toBe(first.id);
  const second = { id: `repeat:s:1:${(await queue.getJobScheduler("s:1"))?.next}` };
  const completed = await next(
    work(async () => {}),
    "completed",
    2,
  );
  const expected = [first, second].map(({ id }) => ({ id, data: 7, repeatJobKey: "s:1" }));
  expect(completed.map(([job]) => job)).toMatchObject(expected);
  expect(await queue.getJobState(second.id)).toBe("completed");
  expect(await queue.getJobScheduler("s:1")).not.toHaveProperty("next");
  expect(await queue.removeJobScheduler("s:1")).toBe(true);
});

test("bullmq: it needs a store, one connection for each name, and removal on etcd", async () => {
  withStore("");
  await expect(new Queue("a").add("a", 1)).rejects.toThrow("Set ETASK_STORE");
  expect(() => new Worker("a", async () => {})).toThrow("Set ETASK_STORE");
  const { queueOf } = await open();
  queueOf("a", { connection: { host: "one", port: 6379 } });
  queueOf("a", { connection: { url: "redis://one" } });
  queueOf("a", { connection: { host: "two" }, prefix: "two" });
  expect(() => queueOf("a", { connection: { host: "two" } })).toThrow("two connections");
  expect(() => requireRemoval({ removeOnComplete: true })).toThrow("without removeOnFail on etcd");
});

test("bullmq: what cannot be honoured is refused by name", async () => {
  const { queue, queueOf } = await open();
  const add = (opts: object) => queue.add("a", 1, opts);
  await expect(add({ parent: {} })).rejects.toThrow(/parent.*job.ctx.run/);
  await expect(add({ lifo: true })).rejects.toThrow("lifo");
  await expect(add({ group: { id: "a" } })).rejects.toThrow(/group.*BullMQ Pro/);
  await expect(add({ backoff: { type: "fixed", unheardOf: 1 } })).rejects.toThrow("unheardOf");
  await expect(Object(queue).client).rejects.toThrow("no Redis");
  expect(() => queueOf("a", Object({ telemetry: {} }))).toThrow("telemetry");
  expect(() => new FlowProducer()).toThrow("FlowProducer");
  expect(() => new Worker("a", "./processor.js")).toThrow(/sandboxed.*isolate/);
});

test("bullmq: priorities run lowest first, and two on one level are warned of", async () => {
  const { queue, work } = await open();
  const warned = captureWarnings();
  for (const priority of [20, 30, 2, 1, 0]) await queue.add("a", priority, { priority });
  const completed = await next(
    work(async ({ data }) => data),
    "completed",
    5,
  );
  expect(completed.map(([, result]) => result)).toEqual([0, 1, 2, 20, 30]);
  expect(warned()).toEqual([expect.stringContaining("20 and 30")]);
});
