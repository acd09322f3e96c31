import { describe, expect, test } from "vitest";
import * as library from "../../../src/bullmq/index.ts";
import { createApp } from "../../../src/index.ts";
import { Program } from "../../support/program.ts";
import { dropSessions } from "../../support/sessions.ts";
import { scenarioStores } from "../../system/scenario/stores.ts";
import type { Stage } from "./judge/player.ts";
import { startBullMq } from "./judge/real-bullmq.ts";
import { next } from "./quick.ts";

const RUNNING = 4;
const KEPT = { removeOnComplete: 100, removeOnFail: 100 };

/** The first four run when their worker is killed. */
const JOBS = [
  { name: "default", data: {}, opts: KEPT },
  { name: "one attempt", data: {}, opts: { ...KEPT, attempts: 1 } },
  { name: "backoff", data: {}, opts: { ...KEPT, attempts: 2, backoff: 86_400_000 } },
  { name: "fails once", data: {}, opts: { ...KEPT, attempts: 2 } },
  { name: "waiting", data: {}, opts: KEPT },
];

/** The kill has used up no attempt, and has started no backoff. */
const OUTCOMES = JOBS.map(({ name }) => ({
  name,
  state: "completed",
  returnvalue: `${name} is done`,
  attemptsMade: name === "fails once" ? 2 : 1,
}));

/** A worker whose jobs never end. */
function doomed(module: string, options: object): string {
  return `const { Worker } = ${module};
    let running = 0;
    const run = () => new Promise(() => console.log("running", ++running));
    new Worker("mail", run, ${JSON.stringify({ ...options, concurrency: RUNNING })});`;
}

/** Kills a worker in mid-job, and returns what another worker makes of the jobs. */
async function outcomesAfterKill(
  { library: { Queue, Worker }, options }: Stage,
  start: () => Program,
  expireLease: () => Promise<void>,
) {
  const queue = new Queue("mail", options);
  const jobs = await queue.addBulk(JOBS);
  await using victim = start();
  await victim.line(new RegExp(`running ${RUNNING}`));
  victim.signal("SIGKILL");
  expect(await victim.ended).toBe("SIGKILL");
  await expireLease();

  const runs: string[] = [];
  const heir = new Worker(
    "mail",
    async ({ name, attemptsMade }) => {
      runs.push(name);
      if (name === "fails once" && attemptsMade === 0) throw new Error("Not yet.");
      return `${name} is done`;
    },
    { ...options, stalledInterval: 100 },
  );
  try {
    const states = () => Promise.all(jobs.map((job) => job.getState()));
    const hasEnded = (state: string) => state === "completed" || state === "failed";
    await expect.poll(async () => (await states()).every(hasEnded)).toBe(true);
    expect(runs.sort()).toEqual([...JOBS.map(({ name }) => name), "fails once"].sort());
    return await Promise.all(
      jobs.map(async ({ id }) => {
        const job = await queue.getJob(String(id));
        const { name, returnvalue, attemptsMade } = job ?? {};
        return { name, state: await job?.getState(), returnvalue, attemptsMade };
      }),
    );
  } finally {
    await heir.close();
    await queue.close();
  }
}

const STALLED = "job stalled more than allowable limit";
const ONCE = { maxStalledCount: 0 };

/** With `maxStalledCount: 0`, the jobs that ran have failed, whatever their attempts. */
const OUTCOMES_OF_ONCE = {
  runs: ["waiting"],
  failed: JOBS.slice(0, RUNNING).map(({ name }) => ({
    name,
    failedReason: STALLED,
    attemptsMade: 1,
    attemptsStarted: 2,
    stalledCounter: 1,
  })),
};

/** The same for Workers with `maxStalledCount: 0`. */
async function outcomesOfOnce(
  { library: { Queue, Worker }, options }: Stage,
  start: () => Program,
  expireLease: () => Promise<void>,
) {
  const queue = new Queue("mail", options);
  const jobs = await queue.addBulk(JOBS);
  await using victim = start();
  await victim.line(new RegExp(`running ${RUNNING}`));
  const runs: string[] = [];
  const heirOptions = { ...options, ...ONCE, stalledInterval: 100 };
  const heir = new Worker("mail", async ({ name }) => runs.push(name), heirOptions);
  try {
    const failures = next(heir, "failed", RUNNING);
    await next(heir, "completed");
    victim.signal("SIGKILL");
    await victim.ended;
    await expireLease();
    expect((await failures).map(([, error]) => error.message)).toEqual(
      Array(RUNNING).fill(STALLED),
    );
    const failed = jobs.slice(0, RUNNING).map(({ id }) => queue.getJob(String(id)));
    return { runs, failed: await Promise.all(failed) };
  } finally {
    await heir.close();
    await queue.close();
  }
}

test("BullMQ fails the jobs of a killed worker with maxStalledCount: 0", async () => {
  await using bullMq = await startBullMq();
  const text = doomed(`require("./bench/peers/packages/node_modules/bullmq")`, {
    ...bullMq.options,
    lockDuration: 500,
    skipStalledCheck: true,
  });
  const start = () => new Program(["-e", text]);
  expect(await outcomesOfOnce(bullMq, start, async () => {})).toMatchObject(OUTCOMES_OF_ONCE);
});

test("BullMQ runs the jobs of a killed worker again, also those with one attempt", async () => {
  await using bullMq = await startBullMq();
  const text = doomed(`require("./bench/peers/packages/node_modules/bullmq")`, {
    ...bullMq.options,
    lockDuration: 500,
    skipStalledCheck: true,
  });
  const start = () => new Program(["-e", text]);
  expect(await outcomesAfterKill(bullMq, start, async () => {})).toEqual(OUTCOMES);
});

describe.each(scenarioStores)("$name", ({ open }) => {
  test("the jobs of a killed worker end as they do on BullMQ", async () => {
    await using store = await open();
    await using app = await createApp({ store: store.url, logger: false });
    const text = doomed(`await import("etask/bullmq")`, {});
    const start = () =>
      new Program(["--input-type=module", "-e", text], { ETASK_STORE: store.url });
    const stage = { library, options: { app } };
    expect(await outcomesAfterKill(stage, start, () => dropSessions(app))).toEqual(OUTCOMES);
  });

  test("with maxStalledCount: 0, they fail as they do on BullMQ", async () => {
    await using store = await open();
    await using app = await createApp({ store: store.url, logger: false });
    const text = doomed(`await import("etask/bullmq")`, ONCE);
    const start = () =>
      new Program(["--input-type=module", "-e", text], { ETASK_STORE: store.url });
    const expireLease = async () => {
      const [running] = (await app.tasks.list({ state: "running" })).items;
      await dropSessions(app, running?.attempts.at(-1)?.worker);
    };
    const outcomes = await outcomesOfOnce({ library, options: { app } }, start, expireLease);
    expect(outcomes).toMatchObject(OUTCOMES_OF_ONCE);
  });

  test("a global concurrency outlasts the process that set it, whose permits are freed", async () => {
    await using store = await open();
    await using app = await createApp({ store: store.url, logger: false });
    const queue = new library.Queue("mail", { app });
    const jobs = await queue.addBulk(JOBS);
    const text = `import { Queue, Worker } from "etask/bullmq";
      await new Queue("mail").setGlobalConcurrency(1);
      new Worker("mail", () => new Promise(() => console.log("running")), { concurrency: 5 });`;
    await using victim = new Program(["--input-type=module", "-e", text], {
      ETASK_STORE: store.url,
    });
    await victim.line(/running/);
    victim.signal("SIGKILL");
    await victim.ended;
    await dropSessions(app);
    let running = 0;
    const processor = async () => {
      running += 1;
      const { used } = await app.limits.get("bull-mail.concurrency");
      running -= 1;
      return { used, others: running };
    };
    const heir = new library.Worker("mail", processor, { app, concurrency: 5 });
    try {
      const results = await Promise.all(jobs.map((job) => job.waitUntilFinished()));
      expect(results).toEqual(jobs.map(() => ({ used: 1, others: 0 })));
    } finally {
      await Promise.all([heir.close(), queue.close()]);
    }
  });

  test.each([1, 200_000])("data of %d characters from updateData outlasts a kill", async (size) => {
    await using store = await open();
    await using app = await createApp({ store: store.url, logger: false });
    const queue = new library.Queue("mail", { app });
    const job = await queue.add("a", "added", KEPT);
    const text = `import { Worker } from "etask/bullmq";
      new Worker("mail", async (job) => {
        await job.updateData("x".repeat(${size}));
        await new Promise(() => console.log("stored"));
      });`;
    await using victim = new Program(["--input-type=module", "-e", text], {
      ETASK_STORE: store.url,
    });
    await victim.line(/stored/);
    victim.signal("SIGKILL");
    await victim.ended;
    await dropSessions(app);
    const heir = new library.Worker("mail", async ({ data }) => data, { app });
    try {
      expect(await job.waitUntilFinished()).toBe("x".repeat(size));
      expect((await app.tasks.why(`bull-mail.${job.id}`)).reasons[0].text).toMatch(
        /in attempt 2\. Attempt 1 was interrupted, because its worker \w+ was lost$/,
      );
    } finally {
      await Promise.all([heir.close(), queue.close()]);
    }
  });

  test("a closed Queue with a client adds a job, and its process then ends", async () => {
    await using store = await open();
    const text = `import { Queue } from "etask/bullmq";
      const queue = new Queue("mail", { connection: { duplicate() {} } });
      await queue.waitUntilReady();
      const add = () => queue.add("a", 1, ${JSON.stringify(KEPT)});
      await Promise.all([queue.close(), add()]);
      await Promise.all([add(), add()]);
      console.log("waiting", await queue.getWaitingCount());`;
    await using program = new Program(["--input-type=module", "-e", text], {
      ETASK_STORE: store.url,
    });
    await program.line(/waiting 3/);
    expect(await program.ended).toBe(0);
  });
});
