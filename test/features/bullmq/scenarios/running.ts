/** Scenarios of running jobs: their order, errors and data, a limiter, and `drained`. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Job } from "../../../../src/bullmq/index.ts";
import { gate, next } from "../quick.ts";
import { HOUR, namesOf, numbered, pick, type Scenarios } from "./scene.ts";

const ONE_AN_HOUR = { limiter: { max: 1, duration: HOUR } };
const OUTCOME = "name data attemptsMade attemptsStarted failedReason returnvalue";

const named = (name: string, message = "no") => Object.assign(new Error(message), { name });
const byName = (jobs: Job[]) => jobs.sort((one, other) => one.name.localeCompare(other.name));

export const ORDER: Scenarios = {
  async "one slot starts a backlog of quick and slow jobs in order"(scene) {
    await scene.add(numbered("job", 90));
    const starts: string[] = [];
    await scene.until("completed", 90, async ({ name }) => {
      // Real time: so slow that the Worker gives back the jobs that it has taken ahead.
      if (starts.push(name) % 15 === 0) await sleep(120);
    });
    return starts;
  },

  async "a job that is moved or retried goes last"(scene) {
    const names = [...numbered("polls", 5), "fails", "slow", "prepares"];
    await scene.add(names, { attempts: 2 });
    const starts: string[] = [];
    await scene.until("completed", names.length, async (job, token) => {
      starts.push(job.name);
      // Real time: meanwhile the moved jobs return, and the last one is no longer taken ahead.
      if (job.name === "slow") return sleep(200);
      // The bound ends the scenario if the last job starves.
      if (starts.includes("prepares") || starts.length > 50) return;
      if (job.name === "fails" && job.attemptsMade === 0) throw new Error("no");
      await job.moveToDelayed(Date.now(), token);
      throw new scene.library.DelayedError();
    });
    // Difference: the jobs that come back at once do so in any order among themselves.
    return [starts.slice(0, names.length), starts.slice(names.length).sort()];
  },
};

export const ERRORS: Scenarios = {
  async "each error is special, or is not"(scene) {
    const { DelayedError, RateLimitError, UnrecoverableError, Worker } = scene.library;
    class GaveUp extends UnrecoverableError {}
    const errors: Record<string, Error> = {
      "own RateLimitError": named("RateLimitError"),
      "RateLimitError with a message": new RateLimitError("429"),
      "message of RateLimitError": new Error(Worker.RateLimitError().message),
      "name of UnrecoverableError": named("UnrecoverableError"),
      "subclass of UnrecoverableError": new GaveUp("no"),
      "message of UnrecoverableError": new Error(new UnrecoverableError().message),
      "message of DelayedError": new Error(new DelayedError().message),
    };
    const jobs = await scene.add(Object.keys(errors), { attempts: 2 });
    const runs: Record<string, number> = {};
    const events = await scene.listen();
    scene.work(async ({ name }) => {
      runs[name] = (runs[name] ?? 0) + 1;
      if (runs[name] <= 3) throw errors[name];
    });
    await Promise.allSettled(jobs.map((job) => job.waitUntilFinished(events)));
    const ended = await Promise.all(jobs.map(({ id }) => scene.queue.getJob(String(id))));
    const names = Object.values(errors).map(({ name }) => name);
    return { runs, names, ended: ended.map((job) => pick(job, OUTCOME)) };
  },

  async "a Worker without a limiter waits out rateLimit, and uses no attempt"(scene) {
    await scene.add(["limited", "second"]);
    const waited: boolean[] = [];
    let limitedAt: number | undefined;
    const jobs = await scene.until("completed", 2, async () => {
      // Real time: a lower bound, which holds on any machine.
      waited.push(Date.now() - (limitedAt ?? Infinity) >= 190);
      if (limitedAt) return { isPaused: await scene.queue.isPaused() };
      limitedAt = Date.now();
      await scene.queue.rateLimit(200);
      throw new scene.library.RateLimitError();
    });
    return { waited, jobs: byName(jobs).map((job) => pick(job, OUTCOME)) };
  },
};

export const LIMITER: Scenarios = {
  async "drain removes all jobs that a limiter holds back"(scene) {
    const { queue } = scene;
    const worker = scene.work(async () => {}, { ...ONE_AN_HOUR, concurrency: 10 });
    await worker.waitUntilReady();
    await Promise.all([next(worker, "completed"), scene.add(numbered("job", 50))]);
    const counts = () => queue.getJobCounts("wait", "active", "delayed", "completed");
    const before = await counts();
    await queue.drain();
    return { before, after: await counts() };
  },

  async "a limiter leaves debouncing and deduplication as they are"(scene) {
    const { queue } = scene;
    const worker = scene.work(async () => {}, ONE_AN_HOUR);
    await worker.waitUntilReady();
    await Promise.all([next(worker, "completed"), scene.add(["uses the limit"])]);
    const debounced = { id: "debounced", ttl: HOUR, extend: true, replace: true };
    for (const data of [1, 2, 3]) {
      await queue.add("debounced", data, { delay: HOUR, deduplication: debounced });
      await queue.add("unique", data, { deduplication: { id: "unique" } });
      await queue.add("throttled", data, { deduplication: { id: "throttled", ttl: HOUR } });
    }
    const lists = [await queue.getWaiting(), await queue.getDelayed()];
    return lists.map((jobs) => jobs.map((job) => pick(job, "name data attemptsStarted")));
  },

  async "jobs that are older than the limiter start once"(scene) {
    await scene.add(numbered("job", 5));
    const limiter = { max: 100, duration: 100 };
    const jobs = await scene.until("completed", 5, async () => "done", { limiter });
    return byName(jobs).map((job) => pick(job, OUTCOME));
  },
};

export const DRAINED: Scenarios = {
  async "a Worker is drained after each backlog, although a job is delayed"(scene) {
    await scene.add(["delayed"], { delay: HOUR });
    await scene.add(numbered("job", 20));
    const heard: string[] = [];
    const worker = scene.work(async () => {});
    worker.on("completed", ({ name }) => heard.push(name));
    worker.on("drained", () => heard.push("drained"));
    await next(worker, "drained");
    await Promise.all([next(worker, "drained"), scene.add(["later"])]);
    return heard;
  },

  async "a Worker with a free slot is drained while its job runs"(scene) {
    await scene.add(["held"]);
    const { pass, passed } = gate();
    const worker = scene.work(() => passed, { concurrency: 2 });
    await Promise.all([next(worker, "active"), next(worker, "drained")]);
    const active = namesOf(await scene.queue.getActive());
    pass();
    return active;
  },

  async "a queue is drained after the end of its last job"(scene) {
    const events = await scene.listen();
    const heard: string[] = [];
    for (const name of ["completed", "failed", "drained"]) events.on(name, () => heard.push(name));
    await scene.add([...numbered("job", 20), "fails"]);
    scene.work(async ({ name }) => name === "fails" && Promise.reject(new Error("no")));
    await next(events, "drained");
    await Promise.all([next(events, "drained"), scene.add(["later"])]);
    return heard;
  },

  async "a queue is not drained while a job is delayed"(scene) {
    const events = await scene.listen();
    const heard: string[] = [];
    for (const name of ["completed", "drained"]) events.on(name, () => heard.push(name));
    const delayed = await scene.queue.add("delayed", {}, { delay: HOUR });
    scene.work(async () => {});
    for (const name of numbered("job", 5)) {
      await Promise.all([next(events, "completed"), scene.add([name])]);
    }
    await Promise.all([next(events, "drained"), delayed.promote()]);
    return heard;
  },
};

export const DATA: Scenarios = {
  async "updateData lasts through a retry, a move and a retry by hand"(scene) {
    const { queue, library } = scene;
    const { id = "" } = await queue.add("steps", { step: 0 }, { attempts: 2 });
    const seen: unknown[] = [];
    const processor = async (job: Job, token?: string) => {
      const { step } = job.data;
      await job.updateData({ step: step + 1, at: new Date(0) });
      seen.push({ step, own: job.data, stored: (await queue.getJob(id))?.data });
      if (seen.length === 2) await job.moveToDelayed(Date.now(), token);
      if (seen.length === 2) throw new library.DelayedError();
      if (seen.length === 3) await job.moveToWait(token);
      if (seen.length === 3) throw new library.WaitingError();
      if (seen.length < 5) throw new Error("no");
    };
    await scene.until("failed", 2, processor);
    const failed = await queue.getJob(id);
    await failed?.retry();
    const [completed] = await scene.until("completed", 1, processor);
    const jobs = [failed, completed, await queue.getJob(id)];
    return { seen, jobs: jobs.map((job) => pick(job, "data attemptsMade")) };
  },

  async "the last of several calls of updateData wins, also if nobody awaits them"(scene) {
    const { id = "" } = await scene.queue.add("counts", 0);
    await scene.until("completed", 1, async (job) => {
      for (const data of [1, 2, 3]) void job.updateData(data);
    });
    return (await scene.queue.getJob(id))?.data;
  },
};

export const DISCARD: Scenarios = {
  async "discard ends a job that fails, and no other"(scene) {
    const jobs = await scene.add(["fails", "succeeds"], { attempts: 3 });
    await scene.runDue(async (job) => {
      job.discard();
      if (job.name === "fails") throw new Error("no");
    });
    const ended = await Promise.all(jobs.map(({ id }) => scene.queue.getJob(String(id))));
    return ended.map((job) => pick(job, OUTCOME));
  },
};
