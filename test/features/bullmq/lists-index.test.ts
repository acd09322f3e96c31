/** With the index of tasks, counts are exact, and lists cost what they return. */
import { expect, test } from "vitest";
import { sweepEntries } from "../../../src/broker/sweep-entries.ts";
import { type JobType, Queue, Worker } from "../../../src/bullmq/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { upgradeLayout } from "../../../src/task/processes/layout-upgrade.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { createWorld, type World } from "../../support/world.ts";
import { HOUR, idsOf, LAYOUTS, openCounted } from "./lists/counted.ts";
import { next } from "./quick.ts";

const keysOf = ({ storage }: World, prefix: string) =>
  storage.range(prefixRange(prefix), {}).entries;

/** Completes these jobs while the clock stands, so that all end in one millisecond. */
async function completeAtOnce(world: World, ids: readonly string[], concurrency: number) {
  const app = await world.app([], { beat: false });
  const queue = new Queue("mail", { app, defaultJobOptions: { removeOnComplete: { age: 60 } } });
  for (const jobId of ids) await queue.add("n", {}, { jobId });
  const worker = new Worker("mail", async () => {}, { app, concurrency });
  await next(worker, "completed", ids.length);
  await world.drive(worker.close());
  return queue;
}

test("bullmq: counts and pages read no keys of other jobs", { tags: "long" }, async () => {
  await using counted = await openCounted();
  const { app, store, queue, add, end } = counted;
  await end("completed", 2_000);
  await end("failed", 2_000);
  for (let round = 0; round < 40; round += 1) await add(50, { delay: HOUR + round * 60_000 });
  await app.tasks.remove(`bull-mail.${(await queue.getCompleted(7, 7))[0]?.id}`);
  const counts = await store.cost(() => queue.getJobCounts());
  expect(counts.result).toMatchObject({ completed: 1_999, failed: 2_000, delayed: 2_000 });
  expect(counts.entries).toBeLessThan(30);
  for (const type of ["completed", "failed", "delayed"] satisfies JobType[]) {
    for (const asc of [true, false]) {
      const page = await store.cost(() => queue.getJobs(type, 0, 4, asc));
      expect(page.entries, type).toBeLessThan(500);
      expect(idsOf(page.result)).toEqual(idsOf(await queue.getJobs(type, 0, -1, asc)).slice(0, 5));
    }
  }
  const timestamp = Date.now() - HOUR;
  for (const none of [() => queue.clean(HOUR, 0), () => queue.retryJobs({ timestamp })]) {
    expect((await store.cost<unknown>(none)).entries).toBeLessThan(10);
  }
});

test("bullmq: the trimmer reads no keys of the jobs that it keeps", { tags: "long" }, async () => {
  await using counted = await openCounted();
  const { store, queue, work, end } = counted;
  await end("completed", 2_000);
  const [second] = await queue.getCompleted(-2, -2);
  await queue.add("n", {}, { removeOnComplete: 2_000 });
  const worker = work(async () => {});
  const { entries } = await store.cost(() => next(worker, "completed").then(() => worker.close()));
  expect(entries).toBeLessThan(500);
  expect(await queue.getCompletedCount()).toBe(2_000);
  expect(idsOf(await queue.getCompleted(-1, -1))).toEqual([second?.id]);
});

test("bullmq: a few delayed jobs are sorted without the keys of a far larger queue", async () => {
  await using counted = await openCounted();
  const { store, queue, queueOf } = counted;
  const others = Array.from({ length: 1_000 }, (_, n) => ({ delay: 2 * HOUR + n * 1_000 }));
  await queueOf("other").addBulk(others.map((opts) => ({ name: "n", data: {}, opts })));
  const hours = { c: 5, a: 4, b: 1 };
  for (const [jobId, delay] of Object.entries(hours)) {
    await queue.add("n", {}, { jobId, delay: delay * HOUR });
  }
  for (const asc of [true, false]) {
    const { result, entries } = await store.cost(() => queue.getJobs("delayed", 0, -1, asc));
    expect(idsOf(result)).toEqual(asc ? ["b", "a", "c"] : ["c", "a", "b"]);
    expect(entries).toBeLessThan(400);
  }
});

test.each(LAYOUTS)(
  "bullmq, layout %i: jobs of one millisecond keep their order",
  async (layout) => {
    await using world = createWorld();
    if (layout === 3) await useThirdLayout(world.store);
    const queue = await completeAtOnce(world, ["d", "a", "e", "c", "b"], 1);
    const listed = async () => idsOf(await queue.getJobs("completed", 0, -1, true));
    expect(await listed()).toEqual(["d", "a", "e", "c", "b"]);
    expect(idsOf(await queue.getCompleted(1, 2))).toEqual(["c", "e"]);
    // A job's `count` does not concern those that have ended after it.
    const [taskId, endedAt] = ["bull-mail.e", world.clock.now()];
    const request = { status: "completed", keep: { count: 2 }, taskId, endedAt } as const;
    await queue.use(async ({ trimmer }) => trimmer.request(request, () => {}));
    expect(await listed()).toEqual(["a", "e", "c", "b"]);
    await queue.close();
  },
);

test.each(LAYOUTS)(
  "bullmq, layout %i: a sweep deletes each job's entry in the index",
  async (layout) => {
    await using world = createWorld();
    if (layout === 3) await useThirdLayout(world.store);
    const ids = Array.from({ length: 20 }, (_, n) => `job-${30 - n}`);
    const queue = await completeAtOnce(world, ids, 20);
    const listed = idsOf(await queue.getCompleted());
    await world.drive(upgradeLayout(world.store, world));
    expect(idsOf(await queue.getCompleted())).toEqual(listed);
    expect(keysOf(world, "by/")).toHaveLength(20);
    const shared = keysOf(world, "expire/");
    expect(shared.length).toBeLessThan(20);
    await world.drive(sweepEntries(world.store, world, shared, new AbortController().signal));
    expect([...keysOf(world, "by/"), ...keysOf(world, "task/")]).toEqual([]);
    await queue.close();
  },
);
