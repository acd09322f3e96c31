/** Scenarios of schedulers, and of BullMQ 5's `repeat`. */
import type { Job, RepeatOptions } from "../../../../src/bullmq/index.ts";
import { next } from "../quick.ts";
import { DAY, pick, type Scenarios, type Scene } from "./scene.ts";

const LEAP_DAY = { pattern: "0 9 29 2 *", tz: "Europe/Berlin" };
const PERIOD = 30 * DAY;

const runsOf = (jobs: readonly Job[]) => jobs.map((job) => pick(job, "name data repeatJobKey"));

/** What becomes of the next job of the queue's only scheduler, from its listing to `obliterate`. */
async function followNextJob(scene: Scene) {
  const { queue } = scene;
  const look = async () => ({
    counts: pick(await queue.getJobCounts(), "waiting delayed"),
    jobs: (await queue.getJobs(["waiting", "delayed"])).map((job) => pick(job, "id name data")),
  });
  const isRefused = (call: Promise<unknown>) =>
    call.then(
      () => false,
      () => true,
    );
  const seen: unknown[] = [await look()];
  const [job] = (await queue.getDelayed()) as [Job];
  seen.push(await job.getState(), pick(await queue.getJob(`${job.id}`), "id data repeatJobKey"));
  seen.push(await isRefused(job.remove()), await queue.clean(0, 0, "delayed"));
  await queue.drain(true);
  seen.push(await look());
  for (const promote of [() => job.promote(), () => queue.promoteJobs()]) {
    await promote();
    await queue.promoteJobs();
    seen.push(await look(), await job.getState(), await isRefused(job.promote()));
    const runs = (await scene.runDue()).map(({ id }) => id);
    seen.push(runs, await look());
  }
  await queue.obliterate();
  return [...seen, await look()];
}

export const SCHEDULERS: Scenarios = {
  async "the next job of a pattern is delayed, stays, and can be promoted"(scene) {
    await scene.queue.upsertJobScheduler("a", LEAP_DAY, { name: "n", data: { n: 1 } });
    return followNextJob(scene);
  },

  async "the next job of an every is delayed, stays, and can be promoted"(scene) {
    const startDate = Date.UTC(new Date().getUTCFullYear() + 2, 0);
    await scene.queue.upsertJobScheduler("a", { every: DAY, startDate }, { data: { n: 1 } });
    return followNextJob(scene);
  },

  async "a queue with a next job is not drained"(scene) {
    const { queue } = scene;
    const events = await scene.listen();
    const seen: string[] = [];
    events.on("completed", () => seen.push("completed")).on("drained", () => seen.push("drained"));
    const drained = next(events, "drained");
    await queue.upsertJobScheduler("a", LEAP_DAY);
    scene.work(async () => {});
    await Promise.all([next(events, "completed"), queue.add("first", {})]);
    await queue.removeJobScheduler("a");
    await queue.add("second", {});
    await drained;
    return seen;
  },

  async "an upsert by each of three instances runs a new or changed every once"(scene) {
    const instances = [scene.queue, scene.openQueue(), scene.openQueue()];
    const runs: unknown[] = [];
    for (const every of [DAY, DAY, 2 * DAY]) {
      for (const queue of instances)
        await queue.upsertJobScheduler("a", { every }, { data: every });
      runs.push(runsOf(await scene.runDue()));
    }
    return runs;
  },

  async "immediately runs a job at each upsert"(scene) {
    const runs: unknown[] = [];
    for (const immediately of [true, true, false, true]) {
      await scene.queue.upsertJobScheduler("a", { ...LEAP_DAY, immediately });
      runs.push(runsOf(await scene.runDue()));
    }
    return runs;
  },

  async "an upsert replaces the job that has not started"(scene) {
    const changes: RepeatOptions[] = [{ every: DAY }, { every: 2 * DAY }, LEAP_DAY];
    for (const [index, repeat] of changes.entries()) {
      await scene.queue.upsertJobScheduler(`s${index}`, { every: DAY }, { name: "old", data: 1 });
      await scene.queue.upsertJobScheduler(`s${index}`, repeat, { name: "new", data: 2 });
    }
    const jobs = await scene.runDue();
    return runsOf(jobs.sort((one, other) => `${one.id}`.localeCompare(`${other.id}`)));
  },

  async "schedulers are listed by their next time, and removed"(scene) {
    const { queue } = scene;
    const startDate = Date.UTC(new Date().getUTCFullYear() + 2, 0);
    const repeats: Record<string, RepeatOptions> = {
      "both days": { pattern: "0 0 13 * 1", tz: "UTC", startDate },
      "with seconds": { pattern: "30 0 12 1 3 *", tz: "Asia/Tokyo", startDate, limit: 3 },
      "repo:7": { every: DAY, startDate, endDate: startDate + PERIOD },
    };
    for (const [id, repeat] of Object.entries(repeats)) {
      await queue.upsertJobScheduler(id, repeat, { data: { id }, opts: { attempts: 2 } });
    }
    const fields = "key name next every pattern tz limit startDate endDate template";
    const list = async (...range: Parameters<typeof queue.getJobSchedulers>) =>
      (await queue.getJobSchedulers(...range)).map((each) => pick(each, fields));
    return {
      lists: [await list(), await list(0, 1, true), await list(...(["1", "1"] as never[]))],
      one: pick(await queue.getJobScheduler("repo:7"), fields),
      removed: [await queue.removeJobScheduler("repo:7"), await queue.removeJobScheduler("none")],
      after: [await queue.getJobSchedulersCount(), await queue.getJobScheduler("both")],
    };
  },

  async "a scheduler's job has opts.repeat"(scene) {
    await scene.queue.upsertJobScheduler("every", { every: DAY, limit: 5 });
    const [every] = await scene.runDue();
    await scene.queue.upsertJobScheduler("pattern", { ...LEAP_DAY, immediately: true });
    const [pattern] = await scene.runDue();
    return [every, pattern].map((job) => pick(job?.opts.repeat, "every pattern tz limit"));
  },
};

const REPEATABLE = "key name endDate tz pattern every next";

export const REPEAT: Scenarios = {
  async "the next job of a repeatable job is delayed, stays, and can be promoted"(scene) {
    await scene.queue.add("a", { n: 1 }, { repeat: LEAP_DAY, jobId: "tenant" });
    return followNextJob(scene);
  },

  async "repeat has the same keys and next times, and no job runs at once"(scene) {
    const { queue } = scene;
    const endDate = Date.UTC(new Date().getUTCFullYear() + 9, 0);
    const all = [
      { repeat: { every: PERIOD } },
      { repeat: { every: PERIOD } },
      { repeat: { every: PERIOD }, jobId: "tenant" },
      { repeat: { every: PERIOD, key: "own" } },
      { repeat: LEAP_DAY },
      { repeat: { ...LEAP_DAY, endDate } },
      { repeat: { pattern: "0 10 29 2 *", utc: true } },
    ];
    const added: unknown[] = [];
    for (const opts of all) added.push(pick(await queue.add("a", {}, opts), "id repeatJobKey"));
    const listed = (await queue.getRepeatableJobs()).map((each) => [
      each.key,
      pick(each, REPEATABLE),
    ]);
    return { added, listed: Object.fromEntries(listed), runs: runsOf(await scene.runDue()) };
  },

  async "a repeatable job is removed by its options or by its key"(scene) {
    const { queue } = scene;
    const repeat = { every: PERIOD };
    for (const name of ["a", "b", "c"]) await queue.add(name, {}, { repeat });
    await queue.add("d", {}, { repeat, jobId: "tenant" });
    const keyOf = async (wanted: string) =>
      String((await queue.getRepeatableJobs()).find(({ name }) => name === wanted)?.key);
    const answers = [
      await queue.removeRepeatable("a", LEAP_DAY),
      await queue.removeRepeatable("a", repeat),
      await queue.removeRepeatable("d", repeat),
      await queue.removeRepeatable("d", repeat, "tenant"),
      await queue.removeRepeatableByKey(await keyOf("b")),
      await queue.removeRepeatableByKey("none"),
    ];
    return { answers, left: (await queue.getRepeatableJobs()).map(({ name }) => name) };
  },

  async "a repeatable job runs with its data, its options and opts.repeat"(scene) {
    const runs: unknown[] = [];
    for (const repeat of [{ every: PERIOD }, LEAP_DAY]) {
      const opts = { repeat: { ...repeat, immediately: true }, jobId: "tenant", attempts: 2 };
      await scene.queue.add("a", { n: 1 }, opts);
      const jobs = await scene.runDue();
      const repeats = jobs.map(({ opts }) => pick(opts.repeat, "every pattern tz jobId"));
      runs.push(runsOf(jobs), repeats, jobs[0]?.opts.attempts);
    }
    return runs;
  },
};
