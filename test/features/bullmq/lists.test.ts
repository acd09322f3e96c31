/** Lists and counts read keys, and only the jobs that they return. */
import { expect, test } from "vitest";
import { type JobType, Queue } from "../../../src/bullmq/index.ts";
import { putBack } from "../../../src/bullmq/put-back.ts";
import { GETS_LIMIT } from "../../../src/bullmq/stored-job.ts";
import { defineTask } from "../../../src/index.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { createWorld } from "../../support/world.ts";
import { checkAgreement, expectJobs } from "./lists/agreement.ts";
import { HOUR, idsOf, LAYOUTS, openCounted } from "./lists/counted.ts";
import { gate, next } from "./quick.ts";

/** More than a ready or due entry copies. */
const DATA = "x".repeat(5_000);
const asText = (text: string) => text as unknown as number;

test.each(LAYOUTS)("bullmq, layout %i: lists, counts and states of jobs agree", (layout) =>
  checkAgreement("memory:", layout),
);

test.each(LAYOUTS)(
  "bullmq, layout %i: pages read only their jobs, and counts read none",
  async (layout) => {
    await using counted = await openCounted({ layout });
    const { store, queue, add, end } = counted;
    await end("completed", 200, DATA);
    await end("failed", 200, DATA);
    await add(200, { delay: HOUR }, DATA);
    await add(200, { priority: 2 }, DATA);
    await add(200, {}, DATA);
    const counts = await store.cost(() => queue.getJobCounts());
    const types: JobType[] = ["completed", "failed", "delayed", "prioritized", "waiting"];
    expect(counts.result).toMatchObject(Object.fromEntries(types.map((type) => [type, 200])));
    expect(counts.bytes).toBeLessThan(DATA.length);
    for (const type of types) {
      for (const asc of [true, false]) {
        const all = idsOf(await queue.getJobs(type, 0, -1, asc));
        for (const start of [0, 180, -10]) {
          const page = await store.cost(() => queue.getJobs(type, start, start + 4, asc));
          expect(idsOf(page.result)).toEqual(all.slice(start, start + 5));
          expect(page.bytes).toBeLessThan(10 * DATA.length);
        }
      }
    }
    const cleaned = await store.cost(() => queue.clean(0, 2, "completed"));
    expect([cleaned.result.length, cleaned.bytes < 8 * DATA.length]).toEqual([2, true]);
    expect((await store.cost(() => queue.clean(HOUR, 0))).bytes).toBeLessThan(3 * DATA.length);
  },
);

test("bullmq, layout 3: a job that is cancelled during a count is not taken for completed", async () => {
  await using counted = await openCounted({ layout: 3 });
  const { app, store, queue } = counted;
  await queue.add("n", {}, { jobId: "late" });
  let hasReadIndexes = false;
  store.beforeRange = async ({ start }) => {
    hasReadIndexes ||= start.startsWith("ready/");
    if (!hasReadIndexes || start !== "task/bull-mail.") return;
    store.beforeRange = async () => {};
    await app.tasks.cancel("bull-mail.late");
  };
  expect([await queue.getCompletedCount(), await queue.getFailedCount()]).toEqual([0, 1]);
});

test("bullmq: a job that is snoozed to get its limit counts as waiting", async () => {
  await using world = createWorld();
  const run = () => putBack("10s", GETS_LIMIT);
  const other = await world.app([defineTask({ name: "bull-mail", queue: "bull-mail", run })]);
  const queue = new Queue("mail", { app: await world.app([]) });
  await queue.add("n", {}, { jobId: "plain" });
  await queue.add("n", {}, { jobId: "urgent", priority: 1 });
  await queue.add("n", {}, { jobId: "soon", delay: 5_000 });
  await other.createWorker({ queues: ["bull-mail"] }).start();
  await world.clock.advance(1_000);
  expect((await other.tasks.list({ state: "scheduled" })).items).toHaveLength(3);
  await expectJobs(queue, { waiting: ["plain"], prioritized: ["urgent"], delayed: ["soon"] });
  await queue.close();
});

test.each(["completed", "failed"])(
  "bullmq: a job that is removed at its end is not %s until its task goes",
  async (status) => {
    await using counted = await openCounted();
    const { app, store, queue, work } = counted;
    const sweep = gate();
    store.beforeCommit = async (parts) => {
      const writes = parts.flatMap((part) => part.writes);
      if (writes.some(({ key, op }) => key.endsWith("#spec") && op !== "put")) await sweep.passed;
    };
    await queue.add("n", {}, { jobId: "gone", removeOnComplete: true, removeOnFail: true });
    const run = async () => (status === "failed" ? Promise.reject(new Error("no")) : undefined);
    await next(work(run), status);
    await expectJobs(queue, { unknown: ["gone"] })
      .then(async () => expect(await app.tasks.get("bull-mail.gone")).toBeDefined())
      .finally(sweep.pass);
  },
);

test("bullmq: ranges and limits may be text, and anything else is refused by name", async () => {
  await using counted = await openCounted();
  const { queue, add, work } = counted;
  const jobs = await add(50);
  const page = await queue.getJobs("waiting", asText("20"), asText("39"), true);
  expect(idsOf(page)).toEqual(idsOf(jobs.slice(20, 40)));
  expect(await queue.getWaiting(asText("48"), asText("-1"))).toHaveLength(2);
  expect(await queue.clean(asText("0"), asText("49"), "wait")).toHaveLength(49);
  const logging = work(async (job) => {
    for (const line of "abc") await job.log(line);
  });
  const id = (await next(logging, "completed"))[0]?.[0].id;
  expect((await queue.getJobLogs(id, asText("0"), asText("1"))).logs).toEqual(["a", "b"]);
  await logging.close();
  for (const name of "abc") await queue.upsertJobScheduler(name, { pattern: "0 0 1 1 *" });
  expect(await queue.getJobSchedulers(asText("0"), asText("1"))).toHaveLength(2);
  await expect(queue.getJobs("waiting", NaN)).rejects.toThrow("start must be a whole number");
  await expect(queue.getFailed(0, asText("all"))).rejects.toThrow("end must be a whole number");
  await expect(queue.clean(0, asText(""))).rejects.toThrow("limit must be a number from 0");
});

test("bullmq: bulk methods change the first jobs before they read the last", async () => {
  await using counted = await openCounted();
  const { store, queue, add, end } = counted;
  await end("completed", 300, DATA);
  await end("failed", 300, DATA);
  await add(300, { delay: HOUR }, DATA);
  for (const change of [
    () => queue.clean(0, 0),
    () => queue.retryJobs(),
    () => queue.promoteJobs(),
  ]) {
    let bytesMax = 0;
    store.beforeCommit = async () => {
      bytesMax = Math.max(bytesMax, store.bytes);
      store.bytes = 0;
    };
    await store.cost<unknown>(change);
    expect(bytesMax).toBeLessThan(200 * DATA.length);
  }
  const counts = { completed: 0, failed: 0, delayed: 0, waiting: 600 };
  expect(await queue.getJobCounts()).toMatchObject(counts);
});

test.each(LAYOUTS)(
  "bullmq, layout %i: the trimmer does not read the jobs that it keeps",
  async (layout) => {
    await using counted = await openCounted({ layout });
    const { store, queue, work, end } = counted;
    await end("completed", 200, DATA);
    const { id } = await queue.add("n", {}, { removeOnComplete: 199 });
    const worker = work(async () => {});
    const { bytes } = await store.cost(() => next(worker, "completed").then(() => worker.close()));
    expect(bytes).toBeLessThan(10 * DATA.length);
    expect(await queue.getCompletedCount()).toBe(199);
    expect(idsOf(await queue.getCompleted(0, 0))).toEqual([id]);
  },
);

test.each(LAYOUTS)(
  "bullmq, layout %i: an age removes only the older jobs, also if the last job is gone",
  async (layout) => {
    await using counted = await openCounted({ layout });
    const { queue, end } = counted;
    await end("completed", 3);
    const oldest = (await queue.getCompleted(0, 0))[0]?.finishedOn ?? 0;
    await expect.poll(Date.now).toBeGreaterThan(oldest);
    await end("completed", 2);
    const young = idsOf(await queue.getCompleted(0, 1));
    const endedAt = oldest + 1 + HOUR;
    const request = { status: "completed", keep: { age: 3_600 }, taskId: "gone", endedAt } as const;
    await queue.use(async ({ trimmer }) => trimmer.request(request, () => {}));
    expect(idsOf(await queue.getCompleted())).toEqual(young);
  },
);

test.each(LAYOUTS)(
  "bullmq, layout %i: getJob does not wait for the trimmer, which goes on after an outage",
  async (layout) => {
    await using counted = await openCounted({ layout });
    const { app, store, queue, work, end, errors } = counted;
    await end("completed", 2);
    const [oldest] = await queue.getCompleted(-1, -1);
    const [scanning, outage] = [gate(), gate()];
    store.beforeRange = async ({ start }) => {
      if (start !== "task/bull-mail." && !start.startsWith("by/succeeded/")) return;
      store.beforeRange = async () => {};
      scanning.pass();
      await outage.passed;
      throw new StoreUnavailableError("The store is down.", "no");
    };
    const { id = "" } = await queue.add("n", {}, { removeOnComplete: 1 });
    work(async () => {});
    await scanning.passed;
    expect(await queue.getJobState(id)).toBe("completed");
    outage.pass();
    await expect.poll(() => app.tasks.get(`bull-mail.${oldest?.id}`)).toBeUndefined();
    expect(errors).toMatchObject([{ code: "STORE_UNAVAILABLE" }]);
  },
);
