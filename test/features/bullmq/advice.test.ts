/** Advice about jobs can be followed by an application that has only Workers. */
import { expect, onTestFinished, test, vi } from "vitest";
import { OPERATING_STEPS } from "../../../src/broker/why/operating-steps.ts";
import { Queue } from "../../../src/bullmq/index.ts";
import { examineWork } from "../../../src/diagnosis/examine.ts";
import type { Finding } from "../../../src/diagnosis/finding.ts";
import { defineTask } from "../../../src/index.ts";
import { noteEvents } from "../../support/events.ts";
import { faultsOfParts } from "../../support/finding-parts.ts";
import { captureWarnings } from "../../support/warnings.ts";
import { openShop } from "./shop.ts";

type Shop = Awaited<ReturnType<typeof openShop>>;

const START = OPERATING_STEPS.startOwnWorker().hint;
const RESTART = OPERATING_STEPS.restartOwnWorker().hint;
const other = defineTask({ name: "other", queue: "plain", run: () => {} });

/** All that posts, `doctor` and `why` say. */
async function allAdvice({ world, app, posts }: Shop, id: string): Promise<string> {
  const findings: Finding[] = [];
  const examine = async () => {
    for await (const each of examineWork(app, "memory:", world.clock)) findings.push(each);
  };
  await world.drive(examine());
  expect(findings.filter(({ code }) => code).flatMap(faultsOfParts)).toEqual([]);
  return JSON.stringify([posts, findings, await app.tasks.why(id)]);
}

async function stateAfter({ world, app }: Shop, id: string) {
  await world.clock.advance("5s");
  return (await app.tasks.get(id))?.state;
}

test("bullmq: jobs without a Worker need the application's program", async () => {
  const shop = await openShop();
  const id = await shop.add("receipt");
  const second = new Queue("reports", { app: shop.app });
  for (const isSecond of [false, true]) {
    if (isSecond) await shop.world.drive(second.add("monthly", {}));
    await shop.world.clock.advance("3m");
    expect(await allAdvice(shop, id)).not.toContain("etask worker ");
  }
  await second.close();
  expect(shop.posts[0]).toContain(`Next: ${START}`);
  expect((await shop.app.tasks.why(id)).reasons[0].hint).toBe(`${START}.`);
  await shop.work(async () => {});
  expect(await stateAfter(shop, id)).toBe("succeeded");
});

test("bullmq: with no job ready, doctor names the application's program", async () => {
  const shop = await openShop();
  const id = await shop.add("reminder", { delay: 60_000 });
  const advice = await allAdvice(shop, id);
  expect(advice).toContain(OPERATING_STEPS.startEitherWorker().hint);
  expect(advice).not.toContain("Start a worker: etask worker");
  await shop.work(async () => {});
  await shop.world.clock.advance("1m");
  expect(await stateAfter(shop, id)).toBe("succeeded");
  expect(await allAdvice(shop, id)).not.toContain("workers-missing");
});

test("bullmq: another worker in the app of a Queue leaves its jobs alone", async () => {
  const shop = await openShop();
  const { world, app } = shop;
  const [id, later] = [await shop.add("receipt"), await shop.add("later", { delay: 3_600_000 })];
  expect(() => app.createWorker({ queues: ["bull-mail"] })).toThrow("implement");
  await app.addTasks([other]);
  await world.drive(app.createWorker({ queues: ["bull-mail", "plain"] }).start());
  await world.clock.advance("5m");
  expect(await app.tasks.get(id)).toMatchObject({ state: "pending", snoozed: 0 });
  expect(shop.posts.join()).toMatch(new RegExp(`unknown-kind.*${START}`));
  expect(await allAdvice(shop, later)).not.toMatch(/etask worker |createApp|tasks cancel/);
  await Promise.all([shop.work(async () => {}, {}, app), shop.work(async () => {}, {}, app)]);
  expect(await stateAfter(shop, id)).toBe("succeeded");
});

test("bullmq: in development, a Worker starts after another app has opened its queue", async () => {
  vi.stubEnv("NODE_ENV", "development");
  onTestFinished(() => void vi.unstubAllEnvs());
  const shop = await openShop();
  const id = await shop.add("receipt");
  const reloaded = new Queue("mail", { app: await shop.world.app([]) });
  await shop.world.drive(reloaded.waitUntilReady());
  await shop.work(async () => {}, {}, shop.app);
  expect(await stateAfter(shop, id)).toBe("succeeded");
  await reloaded.close();
});

test("bullmq: the command for several queues leaves out those of Workers", async () => {
  const shop = await openShop();
  const { world, app } = shop;
  await app.addTasks([other]);
  const ids = [await shop.add("receipt"), (await world.drive(other.delay())).id];
  await world.clock.advance("3m");
  expect(shop.posts[0]).toContain(OPERATING_STEPS.startBothWorkers(["bull-mail"], []).hint);
  expect(shop.posts[0]).toMatch(/Run: etask worker --app FILE --queue plain$/m);
  await shop.work(async () => {});
  await world.drive(app.createWorker({ queues: ["plain"] }).start());
  for (const id of ids) expect(await stateAfter(shop, id)).toBe("succeeded");
});

test("bullmq: a busy Worker needs more concurrency", async () => {
  const shop = await openShop();
  const { clock } = shop.world;
  const worker = await shop.work(({ name }) => clock.sleep(name === "long" ? 300_000 : 1));
  await shop.add("long");
  const id = await shop.add("short");
  await clock.advance("2m");
  const [reason] = (await shop.app.tasks.why(id)).reasons;
  expect(reason.hint).toBe(`${OPERATING_STEPS.addOwnWorker().hint}.`);
  expect(await allAdvice(shop, id)).not.toContain("etask worker ");
  worker.concurrency = 2;
  expect(await stateAfter(shop, id)).toBe("succeeded");
});

test.each([undefined, "10m"] as const)(
  "bullmq: a long job with warnAfter %s",
  async (warnAfter) => {
    const shop = await openShop();
    const { clock } = shop.world;
    await shop.work(({ name }) => clock.sleep(name === "report" ? 240_000 : 300), {
      concurrency: 5,
    });
    for (let count = 0; count < 10; count += 1) await shop.add("thumbnail");
    await clock.advance("3m");
    const id = await shop.add("report", { warnAfter });
    await clock.advance("4m");
    const step = `Next: ${RESTART}`;
    expect(shop.posts.join().includes(step)).toBe(warnAfter === undefined);
    expect(shop.posts.length > 0).toBe(warnAfter === undefined);
    expect(await stateAfter(shop, id)).toBe("succeeded");
  },
);

test("bullmq: a hung job runs again after a restart, and no advice cancels it", async () => {
  const shop = await openShop();
  const { world } = shop;
  const worker = await shop.work(() => new Promise(() => {}));
  const ids = [await shop.add("resize"), await shop.add("behind")];
  await world.clock.advance("15m");
  expect(shop.posts.join()).toContain(`Next: ${RESTART}`);
  expect(shop.posts.join()).toContain(`etask tasks why ${ids[0]}`);
  for (const id of ids) expect(await allAdvice(shop, id)).not.toContain("cancel");
  await world.drive(worker.close(true));
  await shop.work(async () => {});
  await world.clock.advance("1m");
  for (const id of ids) expect(await stateAfter(shop, id)).toBe("succeeded");
});

test.each([undefined, "1m"] as const)(
  "bullmq: after a long job, a hang with warnAfter %s",
  async (warnAfter) => {
    const shop = await openShop();
    const { clock } = shop.world;
    const hang = () => new Promise(() => {});
    const msOf = (name: string) => (name === "report" ? 240_000 : 300);
    await shop.work(({ name }) => (name === "hang" ? hang() : clock.sleep(msOf(name))));
    for (let count = 0; count < 10; count += 1) await shop.add("thumbnail");
    await shop.add("report", { warnAfter: "10m" });
    await clock.advance("6m");
    await shop.add("hang", { warnAfter });
    // Without warnAfter, it looks like another report for four times as long as that took.
    await clock.advance("2m");
    expect(shop.posts.join().includes(RESTART)).toBe(warnAfter !== undefined);
    await clock.advance("15m");
    expect(shop.posts.join()).toContain(RESTART);
  },
);

test("bullmq: a Worker that starts before that of a scheduler does not warn", async () => {
  const shop = await openShop();
  const reports = new Queue("reports", { app: shop.app });
  await shop.world.drive(reports.upsertJobScheduler("nightly", { pattern: "0 3 * * *" }));
  using unknown = noteEvents("etask:schedule:task-unknown");
  await shop.work(async () => {});
  await shop.world.clock.advance("5s");
  expect(unknown.seen).toEqual([]);
  // If the other Worker never comes, the finding asks for it.
  const advice = await allAdvice(shop, await shop.add("receipt"));
  expect(advice).toMatch(new RegExp(`schedule-task-unknown.*${START}`));
  expect(advice).not.toMatch(/worker's app|schedules remove/);
  await reports.close();
});

test("bullmq: a job's timeout has no effect, and an invalid warnAfter adds no job", async () => {
  const warned = captureWarnings();
  const shop = await openShop();
  await shop.work(() => shop.world.clock.sleep(4_000));
  expect(await stateAfter(shop, await shop.add("a", { timeout: 1_000 } as object))).toBe(
    "succeeded",
  );
  expect(warned()).toEqual(["The option timeout of a job has no effect, as in BullMQ."]);
  const jobs = ["1h", "soon"].map((warnAfter) => ({
    name: "a",
    data: 1,
    opts: Object({ warnAfter }),
  }));
  await expect(shop.queue.addBulk(jobs)).rejects.toThrow("warnAfter must be");
  expect((await shop.app.tasks.list()).items).toHaveLength(1);
});

test("bullmq: a Worker does not advise to add the queues of other Workers to it", async () => {
  const { world, app, work } = await openShop();
  using left = noteEvents("etask:worker:queue-left");
  const reports = new Queue("reports", { app });
  await world.drive(reports.add("monthly", {}));
  await work(async () => {}, {}, app);
  await world.clock.advance(5_000);
  await world.drive(reports.close());
  expect(left.seen).toEqual([]);
});
