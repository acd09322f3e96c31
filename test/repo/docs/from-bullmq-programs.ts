/** Programs around the guide's `move-jobs.mjs`. They read `REDIS_URL` and `ETASK_STORE`. */

/** A program with both libraries, whose queues are closed at its end. */
export function program(body: string): string {
  return `
    import { once } from "node:events";
    import * as bullmq from "bullmq";
    import * as bullmq5 from "bullmq5";
    import * as etask from "etask/bullmq";
    import { Redis } from "ioredis";
    const connection = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null });
    const HOUR = 3_600_000;
    const opened = [];
    const open = (name, { Queue } = bullmq) =>
      opened[opened.push(new Queue(name, { connection })) - 1];
    /** Runs the next job of a queue on BullMQ: it fails with a text, and else completes. */
    async function runNext(name, failure) {
      const worker = new bullmq.Worker(name, null, { connection });
      const job = await worker.getNextJob("token");
      if (failure) await job.moveToFailed(new Error(failure), "token", false);
      else if (failure === undefined) await job.moveToCompleted("done", "token", false);
      await worker.close();
      return job;
    }
    /** Starts the next job, and leaves it active without a lock, as a dead worker does. */
    async function stallNext(name) {
      const job = await runNext(name, null);
      await connection.del("bull:" + name + ":" + job.id + ":lock");
      return job;
    }
    ${body}
    await Promise.all(opened.map((queue) => queue.close()));
    await connection.quit();
  `;
}

/** Uses Redis as an application would, and leaves jobs and schedulers in every state. */
export const FILL = program(`
  const [mail, reports] = [open("mail"), open("reports")];
  await mail.add("send", "completed");
  await runNext("mail");
  await mail.add("send", "failed");
  await runNext("mail", "broken");
  await mail.add("send", "retried", { attempts: 3, backoff: { type: "fixed", delay: 5 * HOUR } });
  await runNext("mail", "busy");
  await mail.add("send", "by hand");
  const failed = await runNext("mail", "broken");
  await mail.add("send", "stalled");
  await stallNext("mail");
  await mail.pause();
  await connection.del("bull:mail:stalled-check");
  const checker = new bullmq.Worker("mail", async () => {}, { connection, stalledInterval: 50 });
  await once(checker, "stalled");
  await checker.close();
  await mail.resume();
  await failed.retry();

  await mail.add("send", "unimportant", { priority: 9, deduplication: { id: "one" } });
  await mail.removeDeduplicationKey("one");
  await mail.add("send", "urgent", { priority: 1, deduplication: { id: "one" } });
  await mail.add("send", "throttled", { deduplication: { id: "two", ttl: HOUR } });
  await mail.addBulk(Array.from({ length: 110 }, (_, data) => ({ name: "bulk", data })));
  const kept = {
    removeOnComplete: true, removeOnFail: { count: 5 }, keepLogs: 3, stackTraceLimit: 2,
  };
  await mail.add("send", "custom", { jobId: "ada", ...kept });
  const timestamp = Date.now() - 5 * HOUR;
  const postponed = await mail.add("send", "postponed", { timestamp, delay: 6 * HOUR });
  await postponed.changeDelay(9 * HOUR);

  // A completed job on the other side has the id of one that waits.
  await open("mail", etask).add("send", "ended", { jobId: "ada" });
  const ender = new etask.Worker("mail", async () => {});
  await once(ender, "completed");
  await ender.close();

  const template = { name: "report", data: { pages: 2 }, opts: { attempts: 4 } };
  await reports.upsertJobScheduler("finished", { every: HOUR, limit: 1 }, template);
  await runNext("reports");
  await reports.upsertJobScheduler("limited", { every: HOUR, limit: 5 }, template);
  await runNext("reports");
  const yearly = { pattern: "0 9 1 1 *", tz: "Asia/Tokyo", limit: 3 };
  await reports.upsertJobScheduler("new:year", yearly, template);
  const [startDate, endDate] = [Date.now() + 3 * HOUR, Date.now() + 999 * HOUR];
  await reports.upsertJobScheduler("daily", { every: 24 * HOUR, startDate, endDate }, template);
  await reports.upsertJobScheduler("due", { every: 2 * HOUR, limit: 2 }, { data: "due" });
  await reports.add("report", "paused");
  await reports.pause();
`);

/** Prints what both libraries hold, in the terms that a move must keep. */
export const DESCRIBE = program(`
  const inHours = (time) => Math.max(0, Math.round((time - Date.now()) / HOUR));
  const describeJob = (dueOf) => async ({ id, name, data, priority, opts, ...job }) => ({
    id: decodeURIComponent(id.replace("moved-", "")), name, data, priority,
    due: inHours(await dueOf({ id, ...job })),
    attempts: Math.max(1, (opts.attempts || 1) - job.attemptsMade),
    own: [Boolean(opts.jobId), opts.delay, opts.attempts, job.attemptsMade],
    options: [
      opts.backoff, opts.removeOnComplete, opts.removeOnFail, opts.keepLogs, opts.stackTraceLimit,
    ],
  });
  const describeScheduler = ({ key, name, pattern, every, tz, next, endDate, limit, template }) =>
    ({
      key, name, pattern, every, tz, next, endDate, limit,
      template: [template.data, template.opts?.attempts],
    });

  async function describe(library, dueOf) {
    const [mail, reports] = [open("mail", library), open("reports", library)];
    const jobs = await mail.getJobs(["waiting", "prioritized", "delayed"]);
    const described = await Promise.all(jobs.map(describeJob(dueOf)));
    const schedulers = (await reports.getJobSchedulers()).map(describeScheduler);
    return {
      jobs: described.sort((a, b) => a.id.localeCompare(b.id)),
      schedulers: Object.fromEntries(schedulers.map((each) => [each.key, each])),
      reports: (await reports.getWaiting()).map(({ data }) => data).sort(),
      paused: [await mail.isPaused(), await reports.isPaused()],
      ended: [await mail.getCompletedCount(), await mail.getFailedCount()],
    };
  }
  const scoreOf = async ({ id }) => (await connection.zscore("bull:mail:delayed", id)) / 4096;
  const redis = await describe(bullmq, scoreOf);
  const taskOf = (id) => open("mail", etask).use((stored) => stored.find(id));
  const moved = await describe(etask, async ({ id }) => (await taskOf(id)).dueAt ?? 0);
  console.log(JSON.stringify({ redis, etask: moved }));
`);

/** Runs `count` jobs on etask, and prints their data, sorted. */
export function work(count: number): string {
  return program(`
    const seen = [];
    const worker = new etask.Worker("mail", async ({ data }) => void seen.push(data));
    await new Promise((resolve) => worker.on("completed", () => seen.length === ${count} && resolve()));
    await worker.close();
    console.log(seen.sort().join());
  `);
}

/** Fills the queue `good` with a job that can move, and `bad` with everything that cannot. */
export const FILL_REFUSED = program(`
  await open("good").add("send", 1);
  const [bad, old] = [open("bad"), open("bad", bullmq5)];
  const flows = new bullmq.FlowProducer({ connection });
  const node = (jobId, children) => ({ name: "flow", queueName: "bad", opts: { jobId }, children });
  await bad.add("send", 1, { jobId: "dead" });
  await stallNext("bad");
  await flows.add(node("ready", [node("done")]));
  await runNext("bad");
  await flows.add(node("parent", [node("child")]));
  await flows.close();
  await old.add("backup", { database: 7 }, { repeat: { every: HOUR, key: "nightly" }, lifo: true });
  await bad.add("send", 1, { jobId: "last", lifo: true });
  await bad.add("send", "x".repeat(9 * 2 ** 20), { jobId: "large" });
  await bad.add("send", 1, { jobId: "taken" });
  await open("bad", etask).add("send", 2, { jobId: "taken" });
  const startDate = Date.now() + HOUR;
  await bad.upsertJobScheduler("fast", { every: 500, startDate });
  await bad.upsertJobScheduler("large", { every: HOUR, startDate }, { data: "x".repeat(20_000) });
  await bad.upsertJobScheduler("days", { pattern: "0 0 */1 * 1", startDate });
  await bad.upsertJobScheduler("local", { pattern: "0 9 1 1 *" });
  await bad.upsertJobScheduler("taken", { every: HOUR, startDate }, { data: 1 });
  await open("bad", etask).upsertJobScheduler("taken", { every: HOUR, startDate }, { data: 2 });
  await bad.setGlobalConcurrency(3_000);
  await bad.setGlobalRateLimit(10, 1_000);
`);

/** Prints a digest of all that Redis holds, and the jobs of `good` and `bad` on etask. */
export const SNAPSHOT = program(`
  const { createHash } = await import("node:crypto");
  const hash = createHash("sha256");
  for (const key of (await connection.keys("*")).sort()) {
    // Locks and the time of the last check for stalled jobs expire.
    if ((await connection.pttl(key)) !== -1) continue;
    // A read may change the order of a hash's fields.
    const isHash = (await connection.type(key)) === "hash";
    const fields = isHash && JSON.stringify(Object.entries(await connection.hgetall(key)).sort());
    hash.update(key).update(fields || (await connection.dumpBuffer(key)));
  }
  const jobs = await Promise.all(["good", "bad"].map((name) => open(name, etask).getJobs()));
  console.log(hash.digest("hex"), jobs.flat().map(({ id }) => id).join());
`);

/** A module for `--import` that kills its process at a call of a Queue's method. */
export function killedAt(library: string, method: "add" | "remove", count: number): string {
  const program = `
    import { createRequire } from "node:module";
    const { prototype } = createRequire(process.cwd() + "/")("${library}").Queue;
    const original = prototype.${method};
    let calls = 0;
    prototype.${method} = function (...args) {
      if (this.name === "mail" && ++calls === ${count}) process.kill(process.pid, "SIGKILL");
      return original.apply(this, args);
    };`;
  return `data:text/javascript,${encodeURIComponent(program)}`;
}
