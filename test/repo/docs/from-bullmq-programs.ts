/** Programs around the guide's `move-jobs.mjs`. They read `REDIS_URL` and `ETASK_STORE`. */

const PRELUDE = `
  import * as bullmq from "bullmq";
  import * as etask from "etask/bullmq";
  import { Redis } from "ioredis";
  const connection = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null });
  const HOUR = 3_600_000;
`;

/** Fills Redis with many jobs, jobs with each option, and two schedulers. */
export const FILL = `${PRELUDE}
  const [mail, reports] = ["mail", "reports"].map((name) => new bullmq.Queue(name, { connection }));
  const backoff = { type: "fixed", delay: 5 * HOUR };
  await mail.add("send", "retried", { attempts: 3, backoff });
  const worker = new bullmq.Worker("mail", () => Promise.reject(new Error("busy")), { connection });
  await new Promise((resolve) => worker.once("failed", resolve));
  await worker.close();

  await mail.add("send", "unimportant", { priority: 9 });
  await mail.add("send", "urgent", { priority: 1, deduplication: { id: "one" } });
  await mail.addBulk(Array.from({ length: 110 }, (_, data) => ({ name: "bulk", data })));
  const removal = { removeOnComplete: true, removeOnFail: { count: 5 } };
  await mail.add("send", "custom", { jobId: "ada", ...removal });
  const timestamp = Date.now() - 5 * HOUR;
  const postponed = await mail.add("send", "postponed", { timestamp, delay: 6 * HOUR });
  await postponed.changeDelay(9 * HOUR);

  // An ended job on the other side has the id of one that waits.
  const other = new etask.Queue("mail");
  await other.add("send", "ended", { jobId: "ada" });
  const ender = new etask.Worker("mail", async () => {});
  await new Promise((resolve) => ender.once("completed", resolve));
  await Promise.all([ender.close(), other.close()]);

  const template = { name: "report", data: { pages: 2 }, opts: { attempts: 4 } };
  const yearly = { pattern: "0 9 1 1 *", tz: "Asia/Tokyo" };
  await reports.upsertJobScheduler("new:year", yearly, template);
  const startDate = Date.now() + 3 * HOUR;
  await reports.upsertJobScheduler("daily", { every: 24 * HOUR, startDate }, template);
  await connection.quit();
`;

/** Prints what both libraries hold, in the terms that a move must keep. */
export const DESCRIBE = `${PRELUDE}
  const inHours = (time) => Math.max(0, Math.round((time - Date.now()) / HOUR));
  const describeJob = (dueOf) => async ({ id, name, data, priority, opts, ...job }) => ({
    id: id.replace("moved-", ""), name, data, priority,
    due: inHours(await dueOf({ id, ...job })),
    attempts: (opts.attempts || 1) - job.attemptsMade,
    options: [opts.backoff, opts.removeOnComplete, opts.removeOnFail, opts.deduplication],
  });
  const describeScheduler = ({ key, name, pattern, every, tz, next, template }) =>
    ({ key, name, pattern, every, tz, next, template: [template.data, template.opts.attempts] });

  async function describe({ Queue }, dueOf) {
    const [mail, reports] = ["mail", "reports"].map((name) => new Queue(name, { connection }));
    const jobs = await mail.getJobs(["waiting", "prioritized", "delayed"]);
    const schedulers = await reports.getJobSchedulers();
    const described = await Promise.all(jobs.map(describeJob(dueOf)));
    await Promise.all([mail.close(), reports.close()]);
    return {
      jobs: described.sort((a, b) => a.id.localeCompare(b.id)),
      schedulers: schedulers.map(describeScheduler).sort((a, b) => a.key.localeCompare(b.key)),
    };
  }
  const scoreOf = async ({ id }) => (await connection.zscore("bull:mail:delayed", id)) / 4096;
  const redis = await describe(bullmq, scoreOf);
  const moved = await describe(etask, (job) => job.timestamp + job.delay);
  console.log(JSON.stringify({ redis, etask: moved }));
  await connection.quit();
`;

/** Runs the jobs that are due on etask, and prints their data, sorted. */
export const WORK = `
  import { Worker } from "etask/bullmq";
  const seen = [];
  const worker = new Worker("mail", async ({ data }) => void seen.push(data));
  await new Promise((resolve) => worker.on("completed", () => seen.length === 113 && resolve()));
  await worker.close();
  console.log(seen.sort().join());
`;

/** A module for `--import` that kills its process between a job's copy and its removal. */
export function killedAtRemoval(library: string, count: number): string {
  const program = `
    import { createRequire } from "node:module";
    const { prototype } = createRequire(process.cwd() + "/")("${library}").Job;
    const { remove } = prototype;
    let removals = 0;
    prototype.remove = function () {
      removals += 1;
      if (removals === ${count}) process.kill(process.pid, "SIGKILL");
      return remove.call(this);
    };`;
  return `data:text/javascript,${encodeURIComponent(program)}`;
}
