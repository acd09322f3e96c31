/** Scenarios of the options of a new job. */
import { DAY, HOUR, namesOf, pick, type Scenarios } from "./scene.ts";

export const OPTIONS: Scenarios = {
  async "a delay counts from the timestamp"(scene) {
    const { queue } = scene;
    const now = Date.now();
    const add = (name: string, hoursAhead: number, delay: number) =>
      queue.add(name, {}, { timestamp: now + hoursAhead * HOUR, delay });
    await add("in 4 hours", 3, HOUR);
    await add("in 1 hour", -5, 6 * HOUR);
    await add("overdue", -2, HOUR);
    await add("without a delay", 3, 0);
    await queue.add("in 2 hours", {}, { timestamp: now, delay: 2 * HOUR });
    const ran = namesOf(await scene.runDue()).sort();
    const delayed = await queue.getDelayed();
    return { ran, delayed: delayed.map((job) => [job.name, job.delay, job.timestamp - now]) };
  },

  async "clean takes a job's age from its timestamp"(scene) {
    const old = { timestamp: Date.now() - 2 * DAY };
    const types = { wait: {}, prioritized: { priority: 1 }, delayed: { delay: 9 * DAY } };
    const left: string[][] = [];
    for (const [type, opts] of Object.entries(types) as [keyof typeof types, object][]) {
      await scene.add(["old"], { ...opts, ...old });
      await scene.add(["new"], opts);
      await scene.queue.clean(DAY, 0, type);
      left.push(namesOf(await scene.queue.getJobs(type)));
    }
    return left;
  },

  async "options that BullMQ ignores are kept, and do nothing"(scene) {
    const queue = scene.openQueue({ redis: {}, defaultJobOptions: { tenant: "a" } });
    await queue.add("added", {}, Object({ timeout: 1, own: { deep: [1] } }));
    await queue.addBulk([{ name: "of a bulk", data: {}, opts: Object({ tenant: "b" }) }]);
    const opts = Object({ timeout: 2 });
    await queue.upsertJobScheduler("scheduled", { every: DAY }, { opts });
    const jobs = await scene.until("completed", 3, async () => {}, { maxRetries: 0 });
    return {
      queue: pick(queue.opts, "redis"),
      jobs: Object.fromEntries(jobs.map((job) => [job.name, pick(job.opts, "tenant timeout own")])),
    };
  },
};

export const DEBOUNCE: Scenarios = {
  async "debounce is another name for deduplication"(scene) {
    const { queue } = scene;
    const first = await queue.add("first", {}, { debounce: { id: "a" } });
    const second = await queue.add("second", {}, { debounce: { id: "a" } });
    const third = await queue.add("third", {}, { deduplication: { id: "a" } });
    await scene.add(["throttled", "dropped"], { debounce: { id: "b", ttl: HOUR } });
    const ran = await scene.runDue();
    await queue.add("after the first", {}, { debounce: { id: "a" } });
    await queue.add("within the ttl", {}, { debounce: { id: "b", ttl: HOUR } });
    return {
      joined: [second.id === first.id, third.id === first.id],
      jobs: [first, ...ran].map((job) => pick(job, "name debounceId deduplicationId")),
      opts: ran.map(({ opts }) => opts.debounce),
      waiting: namesOf(await queue.getWaiting()),
    };
  },
};
