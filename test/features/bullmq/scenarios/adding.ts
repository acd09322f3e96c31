/** Scenarios of the options of a new job. */
import { gate, next } from "../quick.ts";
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

  async "keepLastIfActive with a delay keeps one job behind the active one"(scene) {
    const { queue } = scene;
    const add = (data: number, delay: number, replace = false) =>
      queue.add("a", data, { delay, deduplication: { id: "d", keepLastIfActive: true, replace } });
    const first = await add(1, HOUR);
    // Difference: without `replace`, BullMQ keeps the first data of a job that is not active.
    const joined = [(await add(1, 0)).id === first.id, await queue.getDelayedCount()];
    const replacing = await add(2, DAY, true);
    const replaced = (await queue.getDelayed()).map((job) => pick(job, "data delay"));
    await replacing.promote();
    await add(2, HOUR);
    const promoted = [await queue.getDelayedCount(), await queue.getWaitingCount()];

    const { pass, passed } = gate();
    const worker = scene.work(({ data }) => passed.then(() => data), { concurrency: 2 });
    const [firstEnd, ends] = [next(worker, "completed"), next(worker, "completed", 2)];
    await next(worker, "active");
    // Difference: these return the id of the kept job, which is delayed from now on.
    for (const data of [3, 4]) await add(data, HOUR);
    pass();
    await firstEnd;
    const kept = await queue.getDelayed();
    await kept[0]?.promote();
    const results = (await ends).map(([, result]) => result);
    return { joined, replaced, promoted, kept: kept.map(({ data }) => data), results };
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
