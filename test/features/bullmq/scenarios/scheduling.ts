/** Scenarios of schedulers, and of BullMQ 5's `repeat`. */
import type { Job, RepeatOptions } from "../../../../src/bullmq/index.ts";
import { DAY, pick, type Scenarios } from "./scene.ts";

const LEAP_DAY = { pattern: "0 9 29 2 *", tz: "Europe/Berlin" };
const PERIOD = 30 * DAY;

const runsOf = (jobs: readonly Job[]) => jobs.map((job) => pick(job, "name data repeatJobKey"));

export const SCHEDULERS: Scenarios = {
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
