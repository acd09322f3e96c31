import { expect, test } from "vitest";
import { scenarioStores } from "../../system/scenario/stores.ts";
import { checkAgreement, expectJobs } from "./lists/agreement.ts";
import { HOUR, idsOf, LAYOUTS, openCounted } from "./lists/counted.ts";
import { checkMoments, MOVES } from "./lists/moments.ts";
import { next } from "./quick.ts";

test.each(scenarioStores)("$name: lists, counts and states of jobs agree", async ({ open }) => {
  await using store = await open();
  await checkAgreement(store.url);
  await using counted = await openCounted({ url: `${store.url}_2` });
  await checkMoments(counted, MOVES["active to waiting"]);
});

test("bullmq, layout 3: polled counts of a large queue reuse a scan, until this process cleans", async () => {
  await using counted = await openCounted({ layout: 3 });
  const { store, queue, end, add } = counted;
  await end("completed", 13_000);
  const poll = () => queue.getCompletedCount();
  const polls = await store.cost(() => Promise.all([poll(), poll(), poll()]));
  expect(polls.result).toEqual([13_000, 13_000, 13_000]);
  expect(polls.entries).toBeLessThan(30_000);
  await add(1);
  expect(await queue.getWaitingCount()).toBe(1);
  await queue.clean(0, 10);
  expect(await queue.getCompletedCount()).toBe(12_990);
  await end("completed", 1);
  await expect.poll(() => queue.getCompletedCount()).toBeGreaterThan(12_990);
});

test.each(LAYOUTS)(
  "bullmq, layout %i: in a large queue too, the id of a job that its Worker removes is free",
  async (layout) => {
    await using counted = await openCounted({ layout });
    const { queue, add, work } = counted;
    await add(26_000, { delay: HOUR });
    await queue.getCompletedCount();
    const worker = work(async ({ data }) => data, { removeOnComplete: { count: 0 } });
    for (const data of [1, 2, 3]) {
      const completed = next(worker, "completed");
      await queue.add("a", data, { jobId: "same", removeOnComplete: undefined });
      expect((await queue.getJob("same"))?.data).toBe(data);
      await completed;
    }
  },
);

test.each(LAYOUTS)(
  "bullmq, layout %i: counts are exact beside more than 10,000 delayed jobs of another queue",
  async (layout) => {
    await using counted = await openCounted({ layout });
    const { queue, queueOf, end, add } = counted;
    await queueOf("other").addBulk(Array(11_000).fill({ name: "n", opts: { delay: 600_000 } }));
    await end("completed", 3);
    await add(150, { delay: 700_000 });
    expect(await queue.getJobCounts()).toMatchObject({ completed: 3, delayed: 150, failed: 0 });
    expect(await queue.count()).toBe(150);
  },
);

test.each(LAYOUTS)(
  "bullmq, layout %i: waiting and failed jobs are found without reading all their keys",
  async (layout) => {
    await using counted = await openCounted({ layout });
    const { app, store, queue, add, end } = counted;
    await end("failed", 3_000);
    for (let round = 0; round < 60; round += 1) await add(50, { priority: round % 3 });
    const counts = await store.cost(() => queue.getJobCounts("waiting", "prioritized", "failed"));
    expect(counts.result).toEqual({ waiting: 1_000, prioritized: 2_000, failed: 3_000 });
    expect(counts.entries).toBeLessThan(600);
    for (const type of ["waiting", "prioritized", "failed"] as const) {
      for (const asc of [true, false]) {
        const page = await store.cost(() => queue.getJobs(type, 0, 4, asc));
        expect(page.entries, type).toBeLessThan(900);
        expect(idsOf(page.result)).toEqual(
          idsOf(await queue.getJobs(type, 0, -1, asc)).slice(0, 5),
        );
      }
    }
    const [job] = await queue.getWaiting(0, 0);
    await app.tasks.cancel(`bull-mail.${job?.id}`);
    expect(await queue.getJobCounts("completed", "failed")).toEqual({
      completed: 0,
      failed: 3_001,
    });
    expect(idsOf(await queue.getFailed(0, 0))).toEqual([job?.id]);
  },
);

test.each(LAYOUTS)(
  "bullmq, layout %i: ended jobs are found beside a far larger queue, without its keys",
  async (layout) => {
    await using counted = await openCounted({ layout });
    const { app, store, queue, queueOf, end } = counted;
    await end("completed", 2);
    const completed = idsOf(await queue.getCompleted()) as string[];
    await queue.add("n", {}, { jobId: "cancelled" });
    await app.tasks.cancel("bull-mail.cancelled");
    await queueOf("other").addBulk(Array(4_000).fill({ name: "n", opts: { delay: HOUR } }));
    // Each of these ends has an entry under `expire/`, in a minute of its own.
    const items = Array.from({ length: 2_000 }, (_, n) => ({ retention: (n + 9) * 60_000 }));
    await app.tasks.enqueueMany("elsewhere", items, { queue: "elsewhere" });
    await app.tasks.cancelMany({ queue: "elsewhere" });
    const ended = await store.cost(() => queue.getJobCounts("completed", "failed"));
    expect(ended.result).toEqual({ completed: 2, failed: 1 });
    expect(ended.entries).toBeLessThan(3_000);
    await expectJobs(queue, { completed, failed: ["cancelled"] });
  },
);
