/** Scenarios of several Workers on one queue. */
import { gate, next } from "../quick.ts";
import { namesOf, numbered, pick, type Scenarios } from "./scene.ts";

export const WORKERS: Scenarios = {
  async "a global concurrency is set, read and removed"({ queue }) {
    const seen: unknown[] = [];
    for (const change of [
      () => queue.removeGlobalConcurrency(),
      () => queue.setGlobalConcurrency(2),
      () => queue.setGlobalConcurrency(3),
      () => queue.pause(),
      () => queue.removeGlobalConcurrency(),
      () => queue.setGlobalConcurrency(1),
      () => queue.obliterate(),
    ]) {
      seen.push(await change(), await queue.getGlobalConcurrency(), await queue.isMaxed());
      // Difference: `getMeta` has no `version` and no `maxLenEvents`.
      seen.push(pick(await queue.getMeta(), "concurrency paused"));
    }
    return seen;
  },

  async "under a global concurrency of 1, two Workers run one job after the other"(scene) {
    const { queue } = scene;
    await queue.setGlobalConcurrency(1);
    await scene.add(["low"], { priority: 2 });
    await scene.add(numbered("high", 2), { priority: 1 });
    const seen: unknown[] = [];
    const last = gate();
    const processor = async ({ name }: { name: string }) => {
      seen.push(`${name} starts`, await queue.isMaxed(), namesOf(await queue.getActive()));
      seen.push(`${name} ends`);
      if (name === "low") last.pass();
    };
    for (const concurrency of [2, 3]) scene.work(processor, { concurrency });
    await last.passed;
    return seen;
  },

  async "getWorkers has the rawname of each Worker"(scene) {
    const names = [undefined, "microservices", "mail:7@host", "x--a_41"];
    const workers = names.map((name) => scene.work(async () => {}, { name }));
    await Promise.all(workers.map((worker) => worker.waitUntilReady()));
    const start = `bull:${btoa(scene.queue.name)}`;
    let listed = await scene.queue.getWorkers();
    while (listed.length < names.length) listed = await scene.queue.getWorkers();
    return listed.map(({ rawname }) => rawname?.replace(start, "START")).sort();
  },

  async "job.queue is the Queue or Worker that the job came from, and is not in its JSON"(scene) {
    const { queue } = scene;
    const jobs = [await queue.add("a", {}), ...(await queue.getWaiting())];
    const worker = scene.work(async (job) => void jobs.push(job));
    jobs.push(...(await next(worker, "completed")).map(([job]) => job));
    return jobs.map((job) => ({
      from: [queue, worker].indexOf(Object(job).queue),
      isInJson: "queue" in JSON.parse(JSON.stringify(job)),
    }));
  },
};
