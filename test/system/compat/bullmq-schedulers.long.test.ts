/** Schedulers of `etask/bullmq` in a store that is shared with an older release. */
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import * as bull from "../../../src/bullmq/index.ts";
import * as current from "../../../src/index.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";
import type { Version } from "./load-release.ts";

const HOUR = 3_600_000;
const postgres = postgresForFile();

/** The queue in both releases. Only the older one has a Worker, and so a Beat. */
async function openBoth(release: Version = PREVIOUS_RELEASE) {
  const folder = await buildRelease(release);
  const old: typeof current = await import(`${folder}/dist/index.js`);
  const oldBull: typeof bull = await import(`${folder}/dist/bullmq/index.js`);
  const options = { store: newStoreIn(postgres().url), logger: false as const };
  const [oldApp, app] = [await old.createApp(options), await current.createApp(options)];
  const [theirs, ours] = [
    new oldBull.Queue("mail", { app: oldApp }),
    new bull.Queue("mail", { app }),
  ];
  onTestFinished(async () => {
    await Promise.all([theirs.close(), ours.close()]);
    await Promise.all([oldApp.close(), app.close()]);
  });
  const work = (processor: bull.Processor) =>
    new oldBull.Worker("mail", processor, { app: oldApp, concurrency: 5 });
  return { theirs, ours, work, app };
}

test("an upsert marks a scheduler that 0.10.0 has stored, so that its jobs have names", async () => {
  const { theirs, ours, app } = await openBoth("0.10.0");
  for (const queue of [theirs, ours]) {
    await queue.upsertJobScheduler("s", { pattern: "0 0 29 2 *" }, { name: "digest" });
  }
  const run = await app.schedules.trigger(String((await app.schedules.list()).items[0]?.name));
  expect((await app.tasks.why(run.id)).label).toBe("digest");
});

test("a scheduler keeps its times, and one job, whichever release upserts it", async () => {
  const { theirs, ours } = await openBoth();
  const { id } = await theirs.upsertJobScheduler("s", { every: HOUR }, { data: 1 });
  const { next } = (await theirs.getJobScheduler("s")) ?? {};
  for (const [queue, data] of [
    [ours, 1],
    [ours, 2],
    [theirs, 2],
  ] as const) {
    await queue.upsertJobScheduler("s", { every: HOUR }, { data });
    expect(await queue.getJobs()).toMatchObject([{ id, data }]);
    expect(await queue.getJobScheduler("s")).toMatchObject({ next });
  }
});

test("an upsert corrects the days of a pattern that 0.10.0 has stored", async () => {
  const { theirs, ours } = await openBoth("0.10.0");
  const repeat = { pattern: "0 0 */10 * 1", tz: "UTC", startDate: Date.UTC(2100, 0, 2) };
  const days: number[] = [];
  for (const queue of [theirs, ours]) {
    await queue.upsertJobScheduler("s", repeat);
    days.push(new Date(Number((await queue.getJobScheduler("s"))?.next)).getUTCDate());
  }
  expect(days).toEqual([11, 4]);
});

test("a Beat of the previous release adds the job that has waited for the running one", async () => {
  const { ours, work } = await openBoth();
  const repeat = { pattern: "0 0 29 2 *", immediately: true };
  await ours.upsertJobScheduler("s", repeat, { data: 1 });
  const worker = work(async ({ data }) => {
    if (data === 1) await ours.upsertJobScheduler("s", repeat, { data: 2 });
    return ours.getJobCountByTypes("active", "waiting");
  });
  const ended = [await once(worker, "completed"), await once(worker, "completed")];
  await worker.close();
  expect(ended.map(([job, open]) => [job.data, open])).toEqual([
    [1, 1],
    [2, 1],
  ]);
});
