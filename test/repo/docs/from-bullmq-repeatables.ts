/** Programs of an application with repeatable jobs, for the guide's `move-jobs.mjs`. */
import { program } from "./from-bullmq-programs.ts";

/** What the application adds at each start. */
const APPLICATION = `
  const DECADE = 3_650 * 24 * HOUR;
  const REPEATABLES = {
    plain: { repeat: { pattern: "0 9 1 1 *", tz: "Asia/Tokyo", endDate: "2200-01-01" } },
    named: { repeat: { every: DECADE }, jobId: "ada" },
    keyed: { repeat: { cron: "0 8 1 1 *", utc: true, key: "own", limit: 3 } },
    legacy: { repeat: { pattern: "0 7 1 1 *" }, jobId: "old" },
    used: { repeat: { pattern: "0 6 1 1 *", limit: 5 }, jobId: "bob" },
    twin: { repeat: { pattern: "0 6 1 1 *", limit: 5 }, jobId: "eve" },
    due: { repeat: { pattern: "0 5 1 1 *" } },
  };
  const add = (queue, name, more) => {
    const { repeat, jobId } = REPEATABLES[name];
    const opts = { jobId, attempts: 4, removeOnComplete: 9, own: 1 };
    return queue.add(name, { of: name }, { ...opts, repeat: { ...repeat, ...more } });
  };
`;

/** Fills Redis through BullMQ 5: one job has run, one is due, and one has a legacy key. */
export const FILL_REPEATABLES = program(`
  ${APPLICATION}
  const cron = open("cron", bullmq5);
  await add(cron, "used", { immediately: true });
  const worker = new bullmq5.Worker("cron", async () => {}, { connection });
  await once(worker, "completed");
  await worker.close();
  await add(cron, "due", { immediately: true });

  // BullMQ 5 goes on with a key that an earlier version has listed. That version stored no hash.
  const legacy = "legacy:old:::0 7 1 1 *";
  await connection.zadd("bull:cron:repeat", 1, legacy);
  for (const name of ["plain", "named", "keyed", "legacy", "twin"]) await add(cron, name);
  await connection.del("bull:cron:repeat:" + legacy);
`);

/** Starts the application, if it `adds`, and prints its repeatable jobs and its other jobs. */
export function startOn(library: string, adds: boolean): string {
  return program(`
    ${APPLICATION}
    process.removeAllListeners("warning");
    const cron = open("cron", ${library});
    if (${adds}) for (const name of Object.keys(REPEATABLES)) await add(cron, name);
    const delayed = await cron.getDelayed();

    async function takeNextJob(key) {
      const at = delayed.findIndex(({ repeatJobKey }) => repeatJobKey === key);
      return (at < 0 ? await cron.getWaiting() : delayed.splice(at, 1))[0];
    }
    async function onRedis({ key }) {
      const { name, data, opts } = await takeNextJob(key);
      return { name, data, opts, left: opts.repeat.limit - opts.repeat.count + 1 };
    }
    async function onEtask({ key }) {
      const { name } = await takeNextJob(key);
      const { limit, template } = await cron.getJobScheduler(key);
      const left = await cron.use(async ({ app }) => {
        const { items } = await app.schedules.list();
        const schedule = items.find(({ input }) => input.scheduler === key);
        return (await app.schedules.preview(schedule.name)).length;
      });
      return { name, ...template, left: limit ? left : null };
    }

    const repeatables = [];
    for (const listed of await cron.getRepeatableJobs()) {
      const { name, data, opts, left } = await (${library} === etask ? onEtask : onRedis)(listed);
      // In Redis, the due job is the next one.
      const next = name === "due" ? undefined : listed.next;
      const options = [opts.attempts, opts.removeOnComplete, opts.own];
      repeatables.push({ key: listed.key, name, data, options, next, left });
    }
    repeatables.sort((one, other) => one.name.localeCompare(other.name));
    const others = [...delayed, ...(await cron.getWaiting())];
    const jobs = others.map(({ name, data, opts }) => ({ name, data, own: opts.own }));
    console.log(JSON.stringify({ repeatables, jobs }));
  `);
}
