/** The next job of a scheduler is among the delayed jobs, and can be promoted. */
import { expect, test } from "vitest";
import { type Job, Queue, type RepeatOptions } from "../../../src/bullmq/index.ts";
import { StoreSide } from "../../../src/bullmq/move/store-side.ts";
import { writing } from "../../support/commit-holds.ts";
import { expectJobs } from "./lists/agreement.ts";
import { HOUR, idsOf, LAYOUTS, openCounted } from "./lists/counted.ts";
import { changeBeforeEachRead } from "./lists/moments.ts";
import { gate, next, open } from "./quick.ts";
import { openShop } from "./shop.ts";

const NAME = "bull-mail.s";
const FUTURE = Date.UTC(2100, 0, 1);
const YEAR = new Date().getUTCFullYear();
const YEARLY = { pattern: "0 0 1 1 *", tz: "UTC" };

const idAt = (time: number) => `repeat:s:${time}`;
const idInYears = (years: number) => idAt(Date.UTC(YEAR + years, 0, 1));

async function openScheduler(repeat: RepeatOptions = YEARLY) {
  const opened = await open();
  const { queue, work } = opened;
  return {
    ...opened,
    job: await queue.upsertJobScheduler("s", repeat, { data: 1 }),
    delayed: async () => idsOf(await queue.getDelayed()),
    async runOne(): Promise<Job> {
      const worker = work(async () => {});
      const [[job]] = (await next(worker, "completed")) as [[Job]];
      await worker.close();
      return job;
    },
  };
}

test.each(LAYOUTS)("bullmq, layout %i: next jobs are sorted among the delayed", async (layout) => {
  await using counted = await openCounted({ layout });
  const { queue, queueOf } = counted;
  const delayed: string[] = [];
  for (const [index, name] of ["d", "job", "odd name:1", "b", "other job"].entries()) {
    const delay = (index + 1) * HOUR;
    const job = name.endsWith("job")
      ? await queue.add("n", {}, { delay })
      : await queue.upsertJobScheduler(name, { every: HOUR, startDate: Date.now() + delay });
    delayed.push(String(job.id));
  }
  await queueOf("other").upsertJobScheduler("s", YEARLY);
  await expectJobs(queue, { delayed, unknown: [idInYears(1), `repeat:b:${FUTURE}`] });
  expect(idsOf(await queue.getDelayed())).toEqual(delayed);
});

test("bullmq: a count does not read unchanged schedulers again, and a page only its own", async () => {
  await using counted = await openCounted();
  const { store, queue } = counted;
  const data = "x".repeat(5_000);
  for (let n = 0; n < 40; n += 1) await queue.upsertJobScheduler(`s${n}`, YEARLY, { data });
  expect(await queue.getDelayedCount()).toBe(40);
  await queue.removeJobScheduler("s0");
  const count = await store.cost(() => queue.getDelayedCount());
  expect([count.result, count.bytes < data.length]).toEqual([39, true]);
  const page = await store.cost(() => queue.getDelayed(0, 1));
  expect([page.result.length, page.bytes < 3 * data.length]).toEqual([2, true]);
});

test("bullmq: a promoted job runs now, and the next one has the time after its own", async () => {
  const { app, queue, job, delayed, runOne } = await openScheduler();
  const [listed] = await queue.getDelayed();
  expect(listed).toMatchObject({ id: idInYears(1), name: "s", data: 1, repeatJobKey: "s" });
  expect(Number(listed?.timestamp) + Number(listed?.delay)).toBe(Date.UTC(YEAR + 1, 0, 1));
  await job.promote();
  await queue.promoteJobs();
  await expect(job.promote()).rejects.toThrow("is not in the delayed state");
  expect(await queue.getJobs()).toMatchObject([{ id: job.id, delay: 0 }]);
  const run = await runOne();
  expect([run.id, run.timestamp <= Date.now()]).toEqual([job.id, true]);
  expect(await delayed()).toEqual([idInYears(2)]);
  expect((await app.schedules.preview(NAME, 1)).map(Number)).toEqual([Date.UTC(YEAR + 2, 0, 1)]);
  await queue.promoteJobs();
  expect([(await runOne()).id, await delayed()]).toEqual([idInYears(2), [idInYears(3)]]);
});

test("bullmq: the time of a promoted job comes again only after an upsert", async () => {
  const { app, queue, job, delayed, runOne } = await openScheduler();
  await job.promote();
  await queue.upsertJobScheduler("s", YEARLY, { data: 2 });
  expect(await runOne()).toMatchObject({ id: job.id, data: 2 });

  await queue.remove(String(job.id));
  await app.schedules.pause(NAME);
  await app.schedules.resume(NAME);
  expect(await delayed()).toEqual([idInYears(2)]);
  for (const data of [2, 3]) {
    const { id } = await queue.upsertJobScheduler("s", YEARLY, { data });
    expect([id, await delayed()]).toEqual([idInYears(1), [id]]);
  }
});

test("bullmq: starts that each upsert and promote use up only one time", async () => {
  const { queue, delayed, runOne } = await openScheduler();
  for (const _start of [1, 2, 3]) {
    await queue.upsertJobScheduler("s", YEARLY, { data: 1 });
    await queue.promoteJobs();
    expect((await runOne()).id).toBe(idInYears(1));
  }
  expect(await delayed()).toEqual([idInYears(2)]);
});

test("bullmq: after a promotion, new times apply from now", async () => {
  const { queue, job, runOne } = await openScheduler({ ...YEARLY, startDate: FUTURE });
  await job.promote();
  await runOne();
  await queue.upsertJobScheduler("s", YEARLY);
  expect(await queue.getJobScheduler("s")).toMatchObject({ next: Date.UTC(YEAR + 1, 0, 1) });
});

test("bullmq: a scheduler that is added anew passes over the job that was promoted", async () => {
  const { queue, job, delayed, runOne } = await openScheduler();
  await job.promote();
  await runOne();
  await queue.removeJobScheduler("s");
  await queue.upsertJobScheduler("s", YEARLY);
  expect(await delayed()).toEqual([idInYears(2)]);
  await queue.promoteJobs();
  expect((await runOne()).id).toBe(idInYears(2));
});

test.each([1, 3])("bullmq: promoted jobs count towards a limit of %i", async (limit) => {
  const repeat = { every: HOUR, startDate: FUTURE, limit };
  const { queue, job, delayed, runOne } = await openScheduler(repeat);
  await job.promote();
  await queue.upsertJobScheduler("s", repeat, { data: 1 });
  for (let index = 0; index < limit; index += 1) {
    expect((await runOne()).id).toBe(idAt(FUTURE + index * HOUR));
    await queue.promoteJobs();
  }
  expect([await delayed(), await queue.count()]).toEqual([[], 0]);
});

test("bullmq: a job that waits for the previous one is delayed, and can be promoted", async () => {
  const { queue, work, delayed } = await openScheduler({ every: HOUR });
  const { pass, passed } = gate();
  const worker = work(() => passed, { concurrency: 2 });
  await next(worker, "active");
  const job = await queue.upsertJobScheduler("s", { ...YEARLY, immediately: true });
  expect(await delayed()).toEqual([job.id]);
  await expect(job.remove()).rejects.toThrow("the next job of a scheduler");
  const started = next(worker, "active");
  await job.promote();
  expect((await started)[0]?.[0].id).toBe(job.id);
  expect(await delayed()).toEqual([idInYears(1)]);
  pass();
});

test("bullmq: other changes of a next job are refused, and a move takes its scheduler", async () => {
  const { app, queue, job, delayed } = await openScheduler();
  for (const change of [
    () => job.changeDelay(1_000),
    () => job.updateData(2),
    () => job.changePriority({ priority: 1 }),
  ]) {
    await expect(change()).rejects.toThrow('removeJobScheduler("s")');
  }
  await expect(job.waitUntilFinished()).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  const { jobs, schedulers } = await queue.use((stored) => new StoreSide(queue, stored).contents());
  expect([[...jobs.keys()], [...schedulers.keys()]]).toEqual([[], ["s"]]);
  await app.schedules.pause(NAME);
  expect(await delayed()).toEqual([]);
  for (const change of [() => job.promote(), () => job.remove()]) {
    await expect(change()).rejects.toThrow(`etask schedules resume ${NAME}`);
  }
});

test("bullmq: a next job that is stored during a call is found once", async () => {
  await using counted = await openCounted();
  const { store, queue } = counted;
  const id = idInYears(1);
  const prepare = async () => {
    await queue.obliterate();
    const job = await queue.upsertJobScheduler("s", YEARLY);
    return () => job.promote();
  };
  for (const check of [
    async () => expect(idsOf(await queue.getJobs(["waiting", "delayed"]))).toEqual([id]),
    async () => expect(await queue.count()).toBe(1),
    async () => expect(await queue.getJobState(id)).toMatch(/delayed|waiting/),
  ]) {
    await changeBeforeEachRead(store, prepare, check);
  }
});

test.each(["promotion", "tick"])("bullmq: a job runs once if its %s comes late", async (late) => {
  const { world, queue, work } = await openShop();
  const runs: unknown[] = [];
  await work(async ({ id }) => void runs.push(id));
  const startDate = world.clock.now() + 5_000;
  const template = { opts: { removeOnComplete: true } };
  const repeat = { every: HOUR, startDate };
  const job = await world.drive(queue.upsertJobScheduler("s", repeat, template));
  const creation = writing(`task/${NAME}@`);
  if (late === "promotion") {
    const held = await world.hold(creation, () => job.promote().catch(String));
    await world.clock.advance(6_000);
    expect(await held.release()).toContain("it has been removed");
  } else {
    const held = await world.hold(creation);
    const other = new Queue("mail", { app: await world.app([], { beat: false }) });
    await world.drive(other.promoteJobs().then(() => other.close()));
    await world.clock.advance(1_000);
    await held.release();
  }
  await world.clock.advance(10_000);
  expect(runs).toEqual([job.id]);
  expect(idsOf(await world.drive(queue.getJobs()))).toEqual([idAt(startDate + HOUR)]);
});
