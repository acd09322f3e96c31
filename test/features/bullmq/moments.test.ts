/** A list or count shows one moment, whatever changes between its reads. */
import { expect, test } from "vitest";
import type { KeyRange, RangeOptions } from "../../../src/store/store.ts";
import { HistoryLostError } from "../../../src/store/store-errors.ts";
import { PAST_TASKS_MAX } from "../../../src/task/read/one-moment.ts";
import { HOUR, idsOf, LAYOUTS, openCounted } from "./lists/counted.ts";
import { changeBeforeEachRead, checkMoments, MOVES } from "./lists/moments.ts";

const cases = (...names: (keyof typeof MOVES)[]) =>
  LAYOUTS.flatMap((layout) => names.map((name) => ({ layout, name })));

test.each(cases(...(Object.keys(MOVES) as (keyof typeof MOVES)[])))(
  "bullmq, layout $layout: a job that goes from $name is listed and counted once",
  async ({ layout, name }) => {
    await using counted = await openCounted({ layout });
    await checkMoments(counted, MOVES[name]);
  },
);

test.each(cases("waiting to delayed", "delayed to waiting", "active to waiting"))(
  "layout $layout: a task that goes from $name is once in tasks.list and in a queue's counts",
  async ({ layout, name }) => {
    await using counted = await openCounted({ layout });
    const { app, store, queue } = counted;
    const prepare = async () => {
      await queue.remove("only");
      await queue.add("n", {}, { jobId: "only" });
      return MOVES[name](app.tasks);
    };
    const state = ["pending", name.includes("active") ? "running" : "scheduled"] as const;
    for (const latest of [false, true]) {
      await changeBeforeEachRead(store, prepare, async () => {
        expect((await app.tasks.list({ state, latest })).items).toHaveLength(1);
      });
    }
    for (const read of [async () => [await app.queues.get("bull-mail")], () => app.queues.list()]) {
      await changeBeforeEachRead(store, prepare, async () => {
        const sums = (await read()).map((view) => view.waiting + view.running + view.scheduled);
        expect(sums).toEqual([1]);
      });
    }
  },
);

test("bullmq: a job that adds its successor and is removed leaves no empty list", async () => {
  await using counted = await openCounted();
  const { store, queue } = counted;
  const prepare = async () => {
    await queue.drain(true);
    const first = await queue.add("n", {});
    return () => queue.add("n", {}, { delay: HOUR }).then(() => first.remove());
  };
  await changeBeforeEachRead(store, prepare, async () => {
    expect(await queue.getJobs(["delayed", "waiting"])).toHaveLength(1);
  });
});

test("bullmq: a list begins anew if the store forgets its moment", async () => {
  await using counted = await openCounted();
  const { store, queue } = counted;
  const job = await queue.add("n", {}, { jobId: "only", delay: HOUR });
  store.beforeRange = async ({ start }) => {
    if (!start.startsWith("by/scheduled/")) return;
    store.beforeRange = async () => {};
    await job.promote();
    throw new HistoryLostError("The revision was compacted.", 1);
  };
  const jobs = await queue.getJobs(["waiting", "delayed"]);
  expect([idsOf(jobs), await job.getState()]).toEqual([["only"], "waiting"]);
});

test("bullmq: a long list has all jobs of its moment, and reads few of them in the past", async () => {
  await using counted = await openCounted();
  const { store, queue } = counted;
  const count = PAST_TASKS_MAX + 50;
  const jobs = await queue.addBulk(Array(count).fill({ name: "n", data: {} }));
  let pastReads = 0;
  const countPastReads = async ({ start }: KeyRange, options?: RangeOptions) => {
    if (start.startsWith("task/") && options?.revision !== undefined) pastReads += 1;
  };
  store.beforeRange = async ({ start }) => {
    if (!start.startsWith("task/")) return;
    store.beforeRange = async () => {};
    for (const { id } of jobs) await counted.app.tasks.edit(`bull-mail.${id}`, { in: HOUR });
    store.beforeRange = countPastReads;
  };
  expect(await queue.getJobs(["waiting"])).toHaveLength(count);
  expect(pastReads).toBe(PAST_TASKS_MAX);
});
