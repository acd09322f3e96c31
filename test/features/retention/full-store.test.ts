import { describe, expect, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { diagnose } from "../../support/diagnose.ts";
import { SmallQuota } from "../../support/small-quota.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

const QUOTA = 4_000_000;
const RESULT = "x".repeat(20_000);
const STEPS = ["load", "render", "check", "store"];
const go = defineSignal("go");
const range = (length: number) => Array.from({ length }, (_, index) => index);

async function open(world: World, tasks: readonly RegisteredTask[], quotaBytes = QUOTA) {
  const quota = new SmallQuota(world, quotaBytes);
  const app = await world.app(tasks, { decorate: quota.decorate });
  return {
    app,
    quota,
    /** Fills the store slowly, so that it refuses new tasks from 80 % on. */
    async fillTo(share: number) {
      for (const next of [0.805, share]) {
        quota.fillTo(next);
        await world.clock.advance("7s");
      }
    },
    stateOf: async (id: string) => (await app.tasks.get(id))?.state,
    why: async (id: string) => (await world.drive(app.tasks.why(id))).reasons,
  };
}

describe("a backlog that needs twice the quota ends, and never fills the store", () => {
  const child = defineTask({ name: "child", run: () => RESULT });
  const elsewhere = defineTask({ name: "elsewhere", queue: "other", run: () => RESULT });
  const limited = defineTask({ name: "limited", limit: { running: 2 }, run: () => RESULT });
  const inTurn = (step: (ctx: TaskContext, name: string) => PromiseLike<unknown>) =>
    async function run(ctx: TaskContext) {
      for (const name of STEPS) await step(ctx, name);
    };

  test.each<[string, (ctx: TaskContext) => unknown]>([
    ["plain tasks", () => RESULT.repeat(STEPS.length)],
    ["steps", inTurn((ctx, name) => ctx.step(name, () => RESULT))],
    ["children", inTurn((ctx, as) => ctx.run(child, undefined, { as }))],
    ["children in another queue", inTurn((ctx, as) => ctx.run(elsewhere, undefined, { as }))],
    ["children with a limit", inTurn((ctx, as) => ctx.run(limited, undefined, { as }))],
    [
      "steps between sleeps",
      inTurn((ctx, name) => ctx.step(name, () => RESULT).then(() => ctx.sleep(`after ${name}`, 1))),
    ],
    ["maps", async (ctx) => void (await ctx.map(child, Array(STEPS.length).fill(undefined)))],
  ])("%s", async (_what, work) => {
    await using world = createWorld();
    let ended = 0;
    const job = defineTask({
      name: "job",
      retention: "1m",
      async run(_: number, ctx) {
        const result = await work(ctx);
        ended += 1;
        return result;
      },
    });
    const { app, quota } = await open(world, [job, child, elsewhere, limited]);
    await world.drive(job.delayMany(range(100)));
    await world.drive(app.createWorker({ queues: ["default", "other"], concurrency: 2 }).start());
    await world.until(() => ended === 100);
    expect(quota.peak).toBeGreaterThan(0.7);
    expect(quota.peak).toBeLessThan(0.93);
  });
});

test.each([6, 7])("workflows of one call end, whatever their random ids; seed %i", async (seed) => {
  await using world = createWorld(seed);
  let ended = 0;
  const child = defineTask({ name: "child", run: () => RESULT });
  const job = defineTask({
    name: "job",
    retention: "1m",
    async run(_: number, ctx) {
      for (const as of STEPS) await ctx.run(child, undefined, { as });
      ended += 1;
    },
  });
  const { app } = await open(world, [job, child]);
  await world.drive(job.delayMany(range(100)));
  await world.drive(app.createWorker().start());
  await world.clock.advance("5m");
  expect(ended).toBeGreaterThan(20);
});

test("workers that cannot see each other's writes stay below the quota", async () => {
  await using world = createWorld();
  let ended = 0;
  const run = () => {
    ended += 1;
    return RESULT;
  };
  const job = defineTask({ name: "job", run: (_: number) => run() });
  const { app, quota } = await open(world, [job]);
  await world.drive(job.delayMany(range(400)));
  await world.drive(Promise.all(range(4).map(() => app.createWorker({ concurrency: 20 }).start())));
  await world.clock.advance("2m");
  expect(ended).toBeGreaterThan(100);
  expect(quota.peak).toBeLessThan(1);
});

test.each([0.81, 0.93])("a backlog that has filled %d of the quota runs", async (share) => {
  await using world = createWorld();
  const send = defineTask({ name: "send", run: () => "sent" });
  const order = defineTask({
    name: "order",
    retention: "1m",
    run: (_: string, ctx) => ctx.run(send, undefined),
  });
  const { app, quota } = await open(world, [order, send]);
  const ids: string[] = [];
  while (quota.share < share) ids.push((await world.drive(order.delay(RESULT))).id);
  await world.clock.advance("1s");
  await world.drive(app.createWorker().start());
  await expect(world.drive(order.delay(""))).rejects.toMatchObject({ code: "STORE_NEARLY_FULL" });
  await world.until(async () => (await app.tasks.get(ids.at(-1) ?? ""))?.state === "succeeded");
  expect(quota.peak).toBeLessThan(0.99);
  await world.until(() => order.delay("").then(Boolean, () => false));
});

test("above 84 %, work that has begun goes on, and new work waits without a write", async () => {
  await using world = createWorld();
  const limit = { running: 5, key: (to: string) => to };
  const mail = defineTask({ name: "mail", limit, run: (to: string) => to });
  const plain = defineTask({ name: "plain", priority: 9, run: () => {} });
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      await ctx.waitFor(go);
      await ctx.sleep("nap", "10s");
      return ctx.run(mail, "begun");
    },
  });
  const { app, quota, fillTo, stateOf, why } = await open(world, [flow, mail, plain]);
  const first = app.createWorker();
  await world.drive(first.start());
  const begun = await world.drive(flow.delay(undefined));
  await world.clock.advance("2m");
  await world.drive(app.queues.pause("default"));
  const waiting = await world.drive(Promise.all([plain.delay(), mail.delay("new")]));
  // The Beat measures the store for its promotions after the first one.
  await world.drive(plain.delay(undefined, { in: "20s" }));
  const delayed = await world.drive(plain.delay(undefined, { in: "30s" }));
  await fillTo(0.86);
  // A worker measures the store when it starts, and when it writes.
  await world.drive(app.tasks.signal(begun.id, "go"));
  await world.drive(first.stop());
  await world.drive(app.createWorker().start());
  await world.drive(app.queues.resume("default"));
  expect(await world.drive(begun.result())).toBe("begun");

  await world.clock.advance("1m");
  quota.written.length = 0;
  await world.clock.advance("5m");
  expect(quota.written.filter((key) => !/~$|^(beat|stat)\//.test(key))).toEqual([]);
  const all = [...waiting, delayed];
  expect(await Promise.all(all.map(({ id }) => stateOf(id)))).toEqual([
    "pending",
    "pending",
    "scheduled",
  ]);
  for (const { id } of all) {
    expect(await why(id)).toMatchObject([
      {
        code: "no-space",
        headline: "It is waiting for space in the store: 3.3 MiB of 3.8 MiB are in use",
        command: "etask doctor",
      },
    ]);
  }
  expect((await app.workers.list()).items).toMatchObject([{ obstacle: { code: "no-space" } }]);
  const problems = (
    await world.drive(diagnose(quota.decorate(world.storage.open()), world.clock))
  ).filter(({ level }) => level !== "ok");
  expect(problems.filter(({ causedBy }) => !causedBy)).toMatchObject([{ code: "store-full" }]);
  // The advice.
  quota.quotaBytes *= 2;
  await world.drive(Promise.all(all.map((handle) => handle.result({ timeout: "5s" }))));
});

test("above 88 %, a workflow waits before its next step, and keeps its attempt", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  const flow = defineTask({
    name: "flow",
    timeout: "1m",
    async run(_: undefined, ctx) {
      for (const name of STEPS)
        await ctx.step(name, () => world.clock.sleep(20_000).then(() => ran.push(name)));
    },
  });
  const { app, quota, fillTo, why } = await open(world, [flow]);
  await world.drive(app.createWorker().start());
  const handle = await world.drive(flow.delay(undefined));
  await fillTo(0.9);
  await world.clock.advance("1m");
  const ranBefore = [...ran];
  expect(ranBefore.length).toBeLessThan(3);
  quota.written.length = 0;
  await world.clock.advance("15m");
  expect(ran).toEqual(ranBefore);
  expect(quota.written.filter((key) => key.includes(handle.id))).toEqual([]);
  expect((await why(handle.id))[0]).toMatchObject({ code: "no-space" });
  quota.fillTo(0.86);
  await world.drive(handle.result());
  expect(ran).toEqual(STEPS);
  expect(await handle.state()).toMatchObject({ attempt: 1 });
});

test.each(["there is space", "its worker stops"])(
  "above its mark, a result waits until %s",
  async (until) => {
    await using world = createWorld();
    const held = defineHeldTask<number>("held");
    const { app, quota, fillTo, stateOf } = await open(world, [held.task]);
    const worker = app.createWorker({ concurrency: 2 });
    await world.drive(worker.start());
    await world.drive(Promise.all(["a", "b"].map((id) => held.task.delay(1, { id }))));
    await world.until(() => held.running() === 2);
    await fillTo(0.96);
    // The first write after a silence makes the worker measure.
    for (const { end } of held.calls) {
      end.resolve(RESULT);
      await world.clock.advance("10s");
    }
    expect([await stateOf("a"), await stateOf("b")]).toEqual(["succeeded", "running"]);
    if (until === "there is space") quota.fillTo(0.9);
    else await world.drive(worker.stop());
    await world.clock.advance(until === "there is space" ? "1m" : 0);
    expect(await app.tasks.get("b")).toMatchObject({ state: "succeeded", attempt: 1 });
  },
);

test.each([
  ["come due", { in: "1m" }],
  ["expire", { expiresIn: "1m" }],
] as const)("the Beat does not fill the store with tasks that %s at once", async (_, options) => {
  await using world = createWorld();
  const job = defineTask({ name: "job", run: (_: number) => {} });
  const { app, quota } = await open(world, [job], 500_000);
  while (quota.share < 0.75) await world.drive(job.delayMany(range(20), options));
  app.createBeat().start();
  await world.clock.advance("3m");
  expect(quota.peak).toBeGreaterThan(0.8);
  expect(quota.peak).toBeLessThan(1);
});

test("without a Beat, the worker that has refused new tasks accepts them again", async () => {
  await using world = createWorld();
  const job = defineTask({ name: "job", run: () => {} });
  const quota = new SmallQuota(world, QUOTA);
  const app = await world.app([job], { decorate: quota.decorate, beat: false });
  quota.fillTo(0.82);
  await world.drive(app.createWorker().start());
  await world.clock.advance("1s");
  await expect(world.drive(job.delay())).rejects.toMatchObject({ code: "STORE_NEARLY_FULL" });
  quota.fillTo(0.6);
  await world.clock.advance("3s");
  await world.drive(world.drive(job.delay()).then((handle) => handle.result()));
});

test("why names the space for a workflow whose timer, child or first step waits for it", async () => {
  await using world = createWorld();
  const child = defineTask({ name: "child", queue: "other", run: () => {} });
  const flow = defineTask({
    name: "flow",
    async run(waitsFor: string, ctx) {
      if (waitsFor === "child") await ctx.run(child, undefined);
      if (waitsFor === "timer") await ctx.sleep("nap", "1m");
      await world.clock.sleep(waitsFor === "step" ? 40_000 : 0);
      await ctx.step("last", () => {});
    },
  });
  const { app, quota, fillTo, why } = await open(world, [flow, child]);
  await world.drive(app.createWorker({ concurrency: 3 }).start());
  const ids = ["child", "timer", "step"];
  for (const id of ids) await world.drive(flow.delay(id, { id }));
  await world.drive(flow.delay("measures the store", { in: "18s" }));
  await fillTo(0.9);
  await world.drive(app.createWorker({ queues: ["other"] }).start());
  await world.clock.advance("2m");
  for (const id of ids) {
    expect((await why(id)).map(({ text }) => text).join()).toMatch(
      "waiting for space in the store",
    );
  }
  quota.fillTo(0);
  await world.drive(Promise.all(ids.map((id) => app.tasks.handle(id).result({ timeout: "5s" }))));
});

test("timers pass many delayed tasks that wait, which then start in order", async () => {
  await using world = createWorld();
  const ran: number[] = [];
  const job = defineTask({ name: "job", limit: { running: 1 }, run: (n: number) => ran.push(n) });
  const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => ctx.sleep("nap", "2m") });
  const { app, quota, fillTo } = await open(world, [job, flow], 100 * QUOTA);
  await world.drive(app.createWorker().start());
  await world.drive(job.delay(-1, { in: "20s" }));
  await world.drive(job.delayMany(range(900), { in: "90s" }));
  const handle = await world.drive(flow.delay(undefined));
  await fillTo(0.83);
  await world.drive(handle.result({ timeout: "2m" }));
  expect(ran).toEqual([-1]);
  quota.fillTo(0.81);
  await world.clock.advance("3s");
  expect(ran).toEqual([-1, ...range(900)]);
});

test("work waits while the file is at the quota, and why and doctor advise a defrag", async () => {
  await using world = createWorld();
  const job = defineTask({ name: "job", run: () => RESULT });
  const { app, quota, why } = await open(world, [job]);
  const handle = await world.drive(job.delay());
  quota.fileBytes = 0.995 * QUOTA;
  await world.drive(app.createWorker().start());
  await world.clock.advance("1m");
  const advice = { hint: "Defragment the member." };
  expect(await why(handle.id)).toMatchObject([{ code: "no-space", ...advice }]);
  const findings = await world.drive(diagnose(quota.decorate(world.storage.open()), world.clock));
  expect(findings.find(({ code }) => code === "store-full")).toMatchObject(advice);
  quota.fileBytes = undefined;
  await world.drive(handle.result({ timeout: "3s" }));
});

test("a backlog that has outgrown a stated quota runs", async () => {
  await using world = createWorld();
  const job = defineTask({ name: "job", run: () => RESULT });
  const { app, quota } = await open(world, [job]);
  const handle = await world.drive(job.delay());
  quota.fillTo(1.2);
  await world.drive(app.createWorker().start());
  await world.drive(handle.result({ timeout: "3s" }));
});

test.each([
  ["file", 0, 0.93],
  ["content", 1.2, 1.33],
])("a stated quota keeps its marks when the %s has outgrown it", async (_what, share, peakMax) => {
  await using world = createWorld();
  const crawl = defineTask({
    name: "crawl",
    async run(_: undefined, ctx) {
      for (const _page of range(400)) await ctx.step("page", () => RESULT);
    },
  });
  const { app, quota, why } = await open(world, [crawl]);
  const handle = await world.drive(crawl.delay(undefined));
  quota.fileBytes = 1.5 * QUOTA;
  if (share > 0) quota.fillTo(share);
  await world.drive(app.createWorker().start());
  await world.clock.advance("5m");
  expect(quota.peak).toBeGreaterThan(peakMax - 0.08);
  expect(quota.peak).toBeLessThan(peakMax);
  expect((await why(handle.id))[0]).toMatchObject({ code: "no-space" });
});

describe("workflows with undos that fill the store can be cancelled and removed", () => {
  const ship = defineTask({ name: "ship", queue: "unserved", run: () => {} });

  test.each<[string, { limit?: { running: number }; hasChild?: true; failsOnce?: true }]>([
    ["plain ones", {}],
    ["with a limit", { limit: { running: 10 } }],
    ["whose undos wait for a child to stop", { hasChild: true }],
    ["whose undos are retried", { failsOnce: true }],
  ])("%s", async (_what, { limit, hasChild, failsOnce }) => {
    await using world = createWorld();
    const [tried, undone] = [new Set<string>(), new Set<string>()];
    let pages = 0;
    const crawl = defineTask({
      name: "crawl",
      ...(limit && { limit }),
      async run(id: string, ctx) {
        const undo = () => {
          const isFirst = !tried.has(id);
          tried.add(id);
          if (failsOnce && isFirst) throw new Error("Not now.");
          undone.add(id);
        };
        await ctx.step("reserve", () => {}, { undo, retry: { attempts: 2, delay: "20s" } });
        if (id === "asleep") await (hasChild ? ctx.run(ship, undefined) : ctx.waitFor(go));
        for (const _page of range(60)) {
          await ctx.step("page", () => {
            pages += 1;
            return RESULT;
          });
        }
      },
    });
    const { app, quota, stateOf } = await open(world, [crawl, ship]);
    await world.drive(app.createWorker({ queues: ["default"], concurrency: 4 }).start());
    await world.drive(crawl.delay("asleep", { id: "asleep" }));
    await world.clock.advance("2m");
    await world.drive(
      Promise.all(["a", "b", "c", "d", "new"].map((id) => crawl.delay(id, { id }))),
    );
    await world.clock.advance("10m");
    expect(quota.share).toBeGreaterThan(0.88);
    const pagesBefore = pages;

    const chosen = ["asleep", "a", "b"];
    for (const id of chosen) await world.drive(app.tasks.cancel(id));
    await world.clock.advance("1m");
    expect(await Promise.all(chosen.map(stateOf))).toEqual(chosen.map(() => "cancelled"));
    expect(undone).toEqual(new Set(chosen));
    // Only the undos have passed the mark.
    expect([pages, await stateOf("new")]).toEqual([pagesBefore, "pending"]);

    for (const id of chosen) expect(await world.drive(app.tasks.remove(id))).toBe(true);
    for (const id of ["c", "d"]) await world.drive(app.tasks.handle(id).result({ timeout: "10m" }));
    expect(quota.peak).toBeLessThan(0.93);
  });
});

test("an undo waits above 92 %, and why names the space only there", async () => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      await ctx.step("reserve", () => {}, { undo: () => {} });
      await ctx.waitFor(go);
    },
  });
  const { app, quota, fillTo, stateOf, why } = await open(world, [flow]);
  const first = app.createWorker();
  await world.drive(first.start());
  const { id } = await world.drive(flow.delay(undefined));
  await world.clock.advance("2m");
  await fillTo(0.93);
  await world.drive(first.stop());
  await world.drive(app.tasks.cancel(id));
  await world.drive(app.createWorker().start());
  await world.clock.advance("1m");
  const codes = async () => (await why(id)).map(({ code }) => code);
  expect(await stateOf(id)).toBe("pending");
  expect(await codes()).toContain("no-space");

  await world.drive(app.queues.pause("default"));
  quota.fillTo(0.9);
  await world.clock.advance("10s");
  expect(await codes()).not.toContain("no-space");
  await world.drive(app.queues.resume("default"));
  await world.clock.advance("10s");
  expect(await stateOf(id)).toBe("cancelled");
});

test.each([
  [QUOTA, true],
  [500 * QUOTA, false],
])("history in a quota of %d bytes is compacted in steps: %s", async (bytes, isInSteps) => {
  await using world = createWorld();
  const job = defineTask({ name: "job", run: () => {} });
  const { app, quota } = await open(world, [job], bytes);
  quota.fillTo(0.6);
  for (const _ of range(50)) await world.drive(job.delay());
  app.createBeat().start();
  await world.until(() => quota.compactions.some((revision) => revision > 50));
  expect(quota.compactions.length > 1).toBe(isInSteps);
});
