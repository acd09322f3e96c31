import { randomUUID } from "node:crypto";
import { describe, expect, test } from "vitest";
import { startEtcd } from "../../support/etcd-server.ts";
import {
  DESCRIBE,
  FILL,
  FILL_REFUSED,
  killedAt,
  program,
  SNAPSHOT,
  work,
} from "./from-bullmq-programs.ts";
import { blockWith, evaluating, projectForFile, startRedis } from "./from-bullmq-project.ts";
import { FILL_REPEATABLES, startOn } from "./from-bullmq-repeatables.ts";

const HOUR = 3_600_000;

describe.each(["bullmq5", "bullmq"] as const)("the move script on %s", (peer) => {
  const { run } = projectForFile(peer);

  async function setUp(store = `embedded:${randomUUID()}`) {
    const env = { REDIS_URL: `redis://127.0.0.1:${await startRedis()}`, ETASK_STORE: store };
    const script = (args: string) => ["move-jobs.mjs", ...args.split(" ")];
    return {
      env,
      evaluate: (text: string) => run(evaluating(text), env),
      move: (args: string) => run(["node", ...script(args)], env),
      refusal: (args: string, more = {}) => run(["node", ...script(args)], { ...env, ...more }, 1),
      kill: (args: string, at: string) => run(["node", "--import", at, ...script(args)], env, null),
    };
  }

  test("moves a used Redis to etask and back, through SIGKILLs", async () => {
    const { evaluate, move, kill } = await setUp();
    const look = async () => JSON.parse(await evaluate(DESCRIBE));
    const moveAndLook = async (direction: string, from: string, to: string) => {
      const args = `${direction} reports mail`;
      await kill(args, killedAt(to, "add", 50));
      await kill(args, killedAt(from, "remove", 50));
      await move(args);
      return look();
    };
    await evaluate(FILL);
    const { redis: full } = await look();
    expect(full).toMatchObject({
      reports: ["due", "paused"],
      paused: [false, true],
      ended: [1, 1],
    });
    expect(full.jobs).toHaveLength(118);
    const { finished, limited, due, ...others } = full.schedulers;
    const schedulers = {
      ...others,
      limited: { ...limited, limit: 4 },
      due: { ...due, limit: 1, next: due.next + 2 * HOUR },
    };
    const empty = { ...full, jobs: [], reports: [] };

    expect(await moveAndLook("to-etask", "bullmq", "etask/bullmq")).toEqual({
      redis: { ...empty, schedulers: { finished } },
      etask: { ...full, schedulers, ended: [0, 0] },
    });
    expect(await moveAndLook("to-redis", "etask/bullmq", "bullmq")).toEqual({
      redis: { ...full, schedulers: { ...schedulers, finished } },
      etask: { ...empty, schedulers: {}, ended: [0, 0] },
    });

    expect(await move("to-etask mail reports")).toMatch(/mail\W+118\W+0\W+reports\W+2\W+4/);
    const named = ["by hand", "stalled", "custom", "urgent", "unimportant", "throttled"];
    const expected = [...Array(110).keys(), ...named].sort().join();
    expect((await evaluate(work(116))).split("\n")).toContain(expected);
  });

  test("moves repeatable jobs, which the application's next start does not double", async () => {
    const { evaluate, move, refusal } = await setUp();
    const start = async (library: string, adds: boolean) =>
      JSON.parse(await evaluate(startOn(library, adds)));
    await evaluate(FILL_REPEATABLES);
    const before = await start("bullmq5", false);
    expect(before.repeatables).toHaveLength(7);
    expect(before.repeatables).toContainEqual(
      expect.objectContaining({ key: "legacy:old:::0 7 1 1 *", data: { of: "legacy" } }),
    );
    expect(before.repeatables).toContainEqual(expect.objectContaining({ name: "used", left: 4 }));
    expect(before.jobs).toEqual([{ name: "due", data: { of: "due" }, own: 1 }]);

    expect(await move("to-etask cron")).toMatch(/cron\W+1\W+7/);
    expect(await start("bullmq5", false)).toEqual({ repeatables: [], jobs: [] });
    expect(await start("etask", false)).toEqual(before);
    expect(await start("etask", true)).toEqual(before);

    if (peer === "bullmq") {
      const said = await refusal("to-redis cron");
      expect(said.match(/^- .*It is the repeatable job \w+, which BullMQ 6/gm)).toHaveLength(7);
      expect(await start("etask", false)).toEqual(before);
      return;
    }
    await move("to-redis cron");
    expect(await start("etask", false)).toEqual({ repeatables: [], jobs: [] });
    expect(await start("bullmq5", true)).toEqual(before);
    await move("to-etask cron");
    expect(await start("etask", true)).toEqual(before);
  });

  test("carries the options that BullMQ ignores", async () => {
    const { evaluate, move } = await setUp();
    const opts = { jobId: "x", delay: 5, deduplication: { id: "d" }, own: 1 };
    await evaluate(
      program(`
        await open("mail").add("send", 1, { jobId: "a", own: 1 });
        const template = ${JSON.stringify({ opts })};
        await open("mail").upsertJobScheduler("s", { pattern: "0 9 1 1 *" }, template);
      `),
    );
    for (const [direction, library] of Object.entries({ etask: "etask", redis: "bullmq" })) {
      await move(`to-${direction} mail`);
      const said = await evaluate(
        program(`
          const mail = open("mail", ${library});
          const [job, { template }] = [await mail.getJob("a"), await mail.getJobScheduler("s")];
          console.log(JSON.stringify([job.opts.own, template.opts]));
        `),
      );
      expect(JSON.parse(said)).toEqual([1, opts]);
    }
  });

  test("takes jobs with debounce, and with ids that BullMQ refuses, back to Redis", async () => {
    const { evaluate, move } = await setUp();
    await evaluate(
      program(`
        const mail = open("mail", etask);
        for (const jobId of ["7", "moved-7", "-7"]) await mail.add("same", 1, { jobId });
        for (const id of ["a", "b"]) await mail.add("send", id, { debounce: { id } });
      `),
    );
    await move("to-redis mail");
    const count = program(`console.log(await open("mail").getWaitingCount());`);
    expect(await evaluate(count)).toBe("5\n");
  });

  test("a job of addBulk with repeat moves only if BullMQ would run it once", async () => {
    const { evaluate, move, refusal } = await setUp();
    await evaluate(
      program(`await open("mail").addBulk([{ name: "a", opts: { repeat: { every: HOUR } } }]);`),
    );
    if (peer === "bullmq") expect(await move("to-etask mail")).toMatch(/mail\W+1\W+0/);
    else expect(await refusal("to-etask mail")).toContain("job 1: It repeats without being listed");
  });

  test("names all that it cannot move, and changes nothing in any queue", async () => {
    const { evaluate, refusal } = await setUp();
    await evaluate(FILL_REFUSED);
    const before = await evaluate(SNAPSHOT);
    const said = await refusal("to-etask good bad goood", { TZ: "Pacific/Chatham" });
    expect(said.match(/^- queue .*/gm)?.sort()).toEqual(
      [
        /bad, job child: It belongs to a flow/,
        /bad, job large: .*at most 8388608.* let the job run/,
        /bad, job last: .*lifo/,
        /bad, job ready: It belongs to a flow/,
        /bad, job taken: Another job, which is waiting/,
        /bad, scheduler days: .*BullMQ 5 and 6 read differently/,
        /bad, scheduler fast: every must be/,
        /bad, scheduler large: .*at most 16384/,
        /bad, scheduler local: .*Set TZ/,
        /bad, scheduler nightly: .*lifo/,
        /bad, scheduler taken: Another scheduler/,
        /bad: It has a global rate limit/,
        /bad: The job dead is running, or has stalled/,
        /bad: The job parent waits for its children/,
        /bad: .*a global concurrency of 3000, which is above 1000/,
        /goood: It is not in Redis with the prefix bull/,
      ].map((problem) => expect.stringMatching(problem)),
    );
    expect(await evaluate(SNAPSHOT)).toBe(before);
    expect(said).not.toMatch(/^etask: .*does not support/m);

    const calls = said.match(/queue\.remove\w+\(.*?\)/g) ?? [];
    expect(calls).toHaveLength(2);
    await evaluate(program(`const queue = open("bad", bullmq5); await ${calls.join("; await ")};`));
    expect(await refusal("to-etask bad")).not.toMatch(/global/);
  });

  test("carries the global concurrency there and back, and also its absence", async () => {
    const { evaluate } = await setUp();
    const said = await evaluate(
      program(`
        const [real, own] = [open("mail"), open("mail", etask)];
        const seen = [];
        const move = async (direction, to) => {
          await etask.moveJobs(direction, ["mail"], { Queue: bullmq.Queue, connection });
          seen.push(await to.getGlobalConcurrency());
        };
        await real.add("send", 1, { delay: HOUR });
        await real.setGlobalConcurrency(3);
        await move("to-etask", own);
        await own.setGlobalConcurrency(2);
        await move("to-redis", real);
        await real.removeGlobalConcurrency();
        await move("to-etask", own);
        console.log(JSON.stringify(seen));`),
    );
    expect(said).toContain("[3,2,null]");
  });

  test("refuses a wrong prefix, and workers on either side, but not in another database", async () => {
    const { evaluate } = await setUp();
    const said = await evaluate(
      program(`
        const move = (options) => etask
          .moveJobs("to-etask", ["mail"], { Queue: bullmq.Queue, connection, ...options })
          .then(JSON.stringify, ({ message }) => message).then(console.log);
        await open("mail").add("send", 1, { delay: HOUR });
        await move({ prefix: "other" });
        const elsewhere = connection.duplicate({ db: 1 });
        const places = [[bullmq, connection], [etask], [bullmq, elsewhere]];
        for (const [library, connection] of places) {
          const worker = new library.Worker("mail", async () => {}, { connection });
          const queue = new library.Queue("mail", { connection });
          while ((await queue.getWorkersCount()) === 0) await new Promise(setImmediate);
          await move();
          await Promise.all([worker.close(), queue.close()]);
        }
        await elsewhere.quit();
      `),
    );
    expect(said.match(/^(- queue|\{"mail).*/gm)).toEqual([
      expect.stringContaining("It is not in Redis with the prefix other"),
      expect.stringContaining("Workers run on Redis"),
      expect.stringContaining("Workers run on etask's store"),
      '{"mail":{"jobs":1,"schedulers":0}}',
    ]);
  });

  test("going back keeps due times, and refuses steps and a paused scheduler", async () => {
    const { env, evaluate, move, refusal } = await setUp();
    await evaluate(
      program(`
        const mail = open("mail", etask);
        const retried = { attempts: 2, backoff: HOUR };
        for (const jobId of ["steps", "meta"]) await mail.add("send", 1, { jobId, ...retried });
        await mail.upsertJobScheduler("yearly", { pattern: "0 9 1 1 *" });
        const worker = new etask.Worker("mail", async ({ id, ctx }) => {
          if (id === "steps") await ctx.step("charge", () => 1);
          throw new Error("busy");
        });
        await new Promise((resolve) => worker.on("failed", ({ id }) => id === "meta" && resolve()));
        await worker.close();
      `),
    );
    await run(["etask", "schedules", "pause", "bull-mail.yearly"], env);
    const said = await refusal("to-redis mail male");
    expect(said).toContain("queue mail, job steps: It has steps");
    expect(said).toContain("queue male: It is not in etask's store");
    const [, resume = ""] = /scheduler yearly: .*Run: (.*)/.exec(said) ?? [];
    await run(resume.split(" "), env);
    await run(["etask", "tasks", "cancel", "bull-mail.steps"], env);
    await move("to-redis mail");
    const { redis } = JSON.parse(await evaluate(DESCRIBE));
    expect(redis.jobs).toContainEqual(expect.objectContaining({ id: "meta", due: 1, attempts: 1 }));
  });

  test("on etcd, a job needs its removal, which the script can give", async () => {
    await using etcd = await startEtcd();
    const { env, evaluate, refusal } = await setUp(etcd.url);
    await evaluate(
      program(`
        await open("mail").add("send", 1, { removeOnFail: false });
        await open("reports").upsertJobScheduler("yearly", { pattern: "0 9 1 1 *" });
      `),
    );
    const said = await refusal("to-etask mail reports");
    expect(said).toMatch(/job 1: .*without removeOnComplete.*\n.*scheduler yearly: .*without/);
    const [advised] = /defaultJobOptions: \{.*?\}/.exec(said) ?? [];
    const script = blockWith("// move-jobs.mjs").replace(
      "connection }",
      `connection, ${advised} }`,
    );
    await run([...evaluating(script), "-", "to-etask", "mail", "reports"], env);
    const { etask } = JSON.parse(await evaluate(DESCRIBE));
    expect(etask.jobs).toMatchObject([{ options: [null, 1_000, 5_000, null, null] }]);
    expect(Object.keys(etask.schedulers)).toEqual(["yearly"]);
  });
});
