import { expect, test } from "vitest";
import { z } from "zod";
import { group } from "../../../src/canvas/index.ts";
import { type BaseTask, createApp, defineTask, type TaskContext } from "../../../src/index.ts";
import type { LimitsOption } from "../../../src/task/define/limit-options.ts";
import { type TestApp, testApp } from "../../../src/testing/index.ts";

const HOURLY = { starts: "2/1h" };
const IDLE = { logger: false, worker: false } as const;

/** Releases of the task `sync`, which note their inputs in one list. */
function releases() {
  const ran: unknown[] = [];
  const sync = (limit: LimitsOption<number> = false) =>
    defineTask({ name: "sync", limit, run: (n: number) => void ran.push(n) });
  return { ran, sync };
}

function deploy(t: TestApp, ...tasks: BaseTask<never>[]) {
  return t.restart({ tasks, worker: { concurrency: 1, awake: 0 } });
}

/** Another process on the same store. */
function producerFor(t: TestApp, ...tasks: BaseTask<never>[]) {
  return createApp({ store: t.app.store, clock: t.clock, logger: false, tasks });
}

/** A logger that collects the warnings about limits that were not added. */
function warningLog() {
  const warnings: string[] = [];
  const ignore = () => {};
  const warn = (...args: unknown[]) =>
    void warnings.push(...args.map(String).filter((text) => text.includes("without the limit")));
  return { warnings, logger: { debug: ignore, info: ignore, warn, error: ignore } };
}

test.each([
  ["small", ""],
  ["large", "x".repeat(5_000)],
])("%s tasks gain a limit, and keep their order and attempts", async (_, padding) => {
  const begun: string[] = [];
  const run = ({ n }: { n: number; padding: string }, { attempt }: TaskContext) =>
    void begun.push(`${n}.${attempt}`);
  const before = defineTask({ name: "sync", run });
  await using t = await testApp({ ...IDLE, tasks: [before] });
  for (const n of [0, 1, 2, 3, 4]) await before.delay({ n, padding });
  await deploy(t, defineTask({ name: "sync", run, limit: HOURLY }));
  await t.skip("1m");
  expect(begun).toEqual(["0.1", "1.1"]);
  await t.skip("3h");
  expect(begun).toEqual(["0.1", "1.1", "2.1", "3.1", "4.1"]);
});

test("retried and delayed tasks gain a limit, with the key of their parsed input", async () => {
  const before = defineTask({ name: "sync", run: (_: string) => Promise.reject(new Error("429")) });
  await using t = await testApp({ logger: false, tasks: [before] });
  await before.delayMany(["a", "A", "b"]);
  await before.delayMany(["a", "B", "c"], { in: "10m" });
  await t.skip("1m");
  const ran: string[] = [];
  const after = defineTask({
    name: "sync",
    input: z.string().toLowerCase(),
    run: (user) => void ran.push(user),
    limit: { key: (user) => user, starts: "1/1h" },
  });
  await deploy(t, after);
  await t.app.tasks.retryMany({ name: "sync" });
  await t.skip("5m");
  expect(ran.toSorted()).toEqual(["a", "b"]);
  await t.skip("20m");
  expect(ran.toSorted()).toEqual(["a", "b", "c"]);
});

test("the requeue uses no start of the limit that a task has", async () => {
  const { ran, sync } = releases();
  const before = sync(HOURLY);
  await using t = await testApp({ ...IDLE, tasks: [before] });
  await before.delayMany([0, 1, 2]);
  await deploy(t, sync([HOURLY, { across: "db", running: 5 }]));
  await t.skip("1m");
  expect(ran).toEqual([0, 1]);
});

test("a task that is younger than the worker gains nothing", async () => {
  const { ran, sync } = releases();
  await using t = await testApp({ logger: false, tasks: [sync(HOURLY)] });
  await t.skip("1s");
  const newer = sync();
  await using _producer = await producerFor(t, newer);
  await newer.delayMany([0, 1, 2, 3]);
  await t.skip("1m");
  expect(ran).toHaveLength(4);
});

test.each<[string, LimitsOption<number>]>([
  ["removes", false],
  ["changes the key of", { ...HOURLY, key: (n) => `own-${n}` }],
  ["renames", { across: "api", starts: "100/1h" }],
])("a deploy that %s a limit leaves it on the tasks", async (_, limit) => {
  const { ran, sync } = releases();
  const before = sync({ ...HOURLY, key: () => "all" });
  await using t = await testApp({ ...IDLE, tasks: [before] });
  await before.delayMany([0, 1, 2, 3]);
  await deploy(t, sync(limit));
  await t.skip("1m");
  expect(ran).toEqual([0, 1]);
});

test("without a new limit, a worker computes no key and takes each task once", async () => {
  let [keys, checks] = [0, 0];
  const sync = defineTask({
    name: "sync",
    input: z.number().refine(() => ++checks > 0),
    run: () => {},
    limit: { key: () => `key-${keys++}`, running: 1 },
  });
  await using t = await testApp({ ...IDLE, tasks: [sync] });
  const { id } = await sync.delay(1);
  const stored = await t.app.store.get(`task/${id}#spec`);
  await deploy(t, sync);
  await t.skip("1m");
  expect({ keys, checks }).toEqual({ keys: 1, checks: 2 });
  expect(await t.app.store.get(`task/${id}#spec`)).toEqual(stored);
});

test.each([
  ["a rate limit", { across: "api", starts: "1/1m" }],
  ["an unfinished limit", { across: "api", unfinished: 5 }],
])("a task in a backoff keeps its permit when a deploy adds %s", async (_, added) => {
  const applied: number[] = [];
  const define = (limit: LimitsOption<number>) =>
    defineTask({
      name: "apply",
      limit,
      retry: { attempts: 2, backoff: () => 3_600_000 },
      run(n: number, { attempt }) {
        if (n === 0 && attempt === 1) throw new Error("503");
        applied.push(n);
      },
    });
  const before = define({ unfinished: 1 });
  await using t = await testApp({ logger: false, tasks: [before] });
  for (const n of [0, 1, 2]) await before.delay(n);
  await t.skip("1m");
  await deploy(t, define([{ unfinished: 1 }, added]));
  await t.skip("2h");
  expect(applied).toEqual([0, 1, 2]);
});

/** Starts three bookings that sleep for an hour, and deploys a limit. Returns the later steps. */
async function bookingsAfter(limit: LimitsOption<number>, isByName: boolean) {
  const done: string[] = [];
  async function run(_: number, ctx: TaskContext) {
    await ctx.step("hold", () => {}, { undo: () => void done.push("undo") });
    await ctx.sleep("wait", "1h");
    await ctx.step("release", () => void done.push("release"));
    await ctx.sleep("review", "30d");
  }
  const before = defineTask({ name: "book", run });
  await using t = await testApp({ logger: false, tasks: [before] });
  await using producer = await producerFor(t);
  for (const n of [0, 1, 2]) await (isByName ? producer.tasks.enqueue("book", n) : before.delay(n));
  await t.skip("1m");
  await deploy(t, defineTask({ name: "book", run, limit }));
  await t.skip("90m");
  return done;
}

function noKey(): string {
  throw new Error("no shop");
}

test.each([false, true])("workflows gain no unfinished limit; by name: %s", async (isByName) => {
  expect(await bookingsAfter({ unfinished: 1 }, isByName)).toEqual(Array(3).fill("release"));
});

test.each([false, true])("workflows gain other limits; by name: %s", async (isByName) => {
  const limit = [{ unfinished: 1 }, { across: "api", starts: "2/1d" }];
  expect(await bookingsAfter(limit, isByName)).toEqual(Array(2).fill("release"));
});

test.each([false, true])("a key that throws undoes nothing; by name: %s", async (isByName) => {
  const limit = { key: noKey, running: 1 };
  expect(await bookingsAfter(limit, isByName)).toEqual(Array(3).fill("release"));
});

test("tasks that have not begun gain an unfinished limit", async () => {
  const begun: number[] = [];
  async function run(n: number, ctx: TaskContext) {
    await ctx.step("begin", () => void begun.push(n));
    await ctx.sleep("wait", "1h");
  }
  const before = defineTask({ name: "migrate", run });
  await using t = await testApp({ ...IDLE, tasks: [before] });
  await before.delayMany([0, 1, 2]);
  await deploy(t, defineTask({ name: "migrate", run, limit: { unfinished: 1 } }));
  await t.skip("90m");
  expect(begun).toEqual([0, 1]);
});

const named = (...names: string[]) => names.map((across) => ({ across, running: 5 }));

test.each<[string, LimitsOption<number>, LimitsOption<number>]>([
  ["no shop", false, { ...HOURLY, key: noKey }],
  ["limit.cost must be", false, { ...HOURLY, cost: () => Number.NaN }],
  ["the whole budget", false, { ...HOURLY, cost: () => 3 }],
  ["more than 4", named("a", "b", "c"), [{ across: "d", ...HOURLY }, ...named("e")]],
])("tasks run as stored, with one warning: %s", async (reason, old, limit) => {
  const { ran, sync } = releases();
  const { warnings, logger } = warningLog();
  const before = sync(old);
  await using t = await testApp({ ...IDLE, logger, tasks: [before] });
  await before.delayMany([0, 1, 2]);
  await deploy(t, sync(limit));
  await t.skip("1m");
  expect(ran).toEqual([0, 1, 2]);
  expect(warnings).toEqual([expect.stringContaining(reason)]);
});

test("a task whose schema fails for the key runs as stored", async () => {
  const { warnings, logger } = warningLog();
  const before = releases().sync();
  await using t = await testApp({ ...IDLE, logger, tasks: [before] });
  const { id } = await before.delay(1);
  let checks = 0;
  const input = z.number().refine(() => ++checks > 1);
  await deploy(t, defineTask({ name: "sync", input, run() {}, limit: { ...HOURLY, key: String } }));
  await t.skip("1m");
  expect(await t.app.tasks.get(id)).toMatchObject({ state: "succeeded", attempt: 1 });
  expect(warnings).toEqual([expect.stringContaining(`Task ${id} runs without the limit sync`)]);
});

test.each<[string, LimitsOption<number>, number]>([
  ["gains a limit without a key", HOURLY, 4],
  ["runs without a limit that has a key", { ...HOURLY, key: () => "all" }, 6],
])("a chunk %s", async (_, limit, runs) => {
  const { ran, sync } = releases();
  const before = sync().derive({ queue: "late" });
  const all = defineTask({
    name: "all",
    run: async (_: undefined, ctx) =>
      void (await ctx.map(before, [0, 1, 2, 3, 4, 5], { chunk: 2 })),
  });
  await using t = await testApp({ logger: false, tasks: [all, before] });
  await t.app.queues.pause("late");
  await all.delay(undefined);
  await t.skip("1m");
  await deploy(t, sync(limit).derive({ queue: "late" }));
  await t.app.queues.resume("late");
  await t.skip("1m");
  expect(ran).toHaveLength(runs);
});

type Start = (t: TestApp, variant: BaseTask<number>, limit: LimitsOption) => Promise<unknown>;
const STARTS: Record<string, Start> = {
  "a call": (t, _, limit) => t.app.tasks.enqueue("sync", 1, { limit: limit as false }),
  "a variant": (_, variant) => variant.delay(1),
  "a variant as a child": (t) => t.app.tasks.enqueue("parent"),
  "a variant in a canvas": (_, variant) => group({ variant }).delay(1),
  "a variant in a schedule": async (t, variant) => {
    await t.app.schedules.create("yearly", { task: variant, input: 1, cron: "0 0 1 6 *" });
    await t.app.schedules.trigger("yearly");
  },
};

test.each(
  Object.keys(STARTS).flatMap((how) => [
    [how, false] as const,
    [how, { across: "own", running: 1 }] as const,
  ]),
)("the limit of %s stays: %o", async (how, limit) => {
  const { ran, sync } = releases();
  const base = sync(HOURLY).derive({ queue: "late" });
  const variant = base.derive({ limit });
  const parent = defineTask({ name: "parent", run: (_: undefined, ctx) => ctx.run(variant, 1) });
  await using t = await testApp({ logger: false, tasks: [base, parent] });
  await t.app.queues.pause("late");
  await t.app.limits.pause("sync");
  await STARTS[how]?.(t, variant, limit);
  await t.skip("1m");
  await deploy(t, base, parent);
  await t.app.queues.resume("late");
  await t.skip("1m");
  expect(ran).toEqual([1]);
});

test.each([
  ["running", { running: 1 }],
  ["unfinished", { unfinished: 1 }],
])("a run of a stored schedule gets today's key of its %s limit", async (_, number) => {
  const { ran, sync } = releases();
  const before = sync({ ...number, key: () => "old" });
  await using t = await testApp({ logger: false, tasks: [before] });
  await t.app.schedules.create("hourly", { task: before, input: 1, every: "1h" });
  await deploy(t, sync({ ...number, key: () => "new" }));
  await t.app.limits.pause("sync", { key: "new" });
  await t.skip("90m");
  expect(ran).toEqual([]);
  await t.app.limits.resume("sync", { key: "new" });
  await t.skip("1m");
  expect(ran).toEqual([1]);
});

test("a run that has begun keeps its key", async () => {
  const done: string[] = [];
  async function run(_: undefined, ctx: TaskContext) {
    await ctx.sleep("wait", "1h");
    done.push("woken");
  }
  const define = (key: string) =>
    defineTask({ name: "report", run, limit: { key: () => key, unfinished: 1 } });
  const before = define("old");
  await using t = await testApp({ logger: false, tasks: [before] });
  await t.app.schedules.create("yearly", { task: before, cron: "0 0 1 6 *" });
  await t.app.schedules.trigger("yearly");
  await t.skip("1m");
  await deploy(t, define("new"));
  await t.app.limits.pause("report", { key: "new" });
  await t.skip("2h");
  expect(done).toEqual(["woken"]);
});

/** Four tasks with a limit that is deleted from the code, and removed from the store. */
async function backlogBehind(limit: LimitsOption<number>) {
  const { ran, sync } = releases();
  const before = sync(limit);
  const t = await testApp({ ...IDLE, tasks: [before] });
  await before.delayMany([0, 1, 2, 3]);
  await deploy(t, sync());
  await t.skip("1m");
  await t.app.limits.remove("sync");
  return { t, ran, [Symbol.asyncDispose]: () => t.close() };
}

test("limits.set works on a removed limit only while tasks wait for it", async () => {
  await using backlog = await backlogBehind(HOURLY);
  const { t, ran } = backlog;
  const set = (options: object) => t.app.limits.set("sync", options);
  await expect(set({ running: 5 })).rejects.toMatchObject({ code: "LIMIT_CONFLICT" });
  expect(ran).toHaveLength(2);
  await set({ starts: "100/1h" });
  await t.skip("1m");
  expect(ran).toHaveLength(4);
  await t.app.limits.remove("sync");
  await expect(set({ starts: "100/1h" })).rejects.toMatchObject({ code: "LIMIT_NOT_FOUND" });
});

test("limits.set keeps the keys and costs of a removed limit", async () => {
  await using backlog = await backlogBehind({ starts: "10/1h", cost: 10, key: () => "acme" });
  const { t, ran } = backlog;
  await t.app.limits.set("sync", { key: "acme", starts: "30/1h" });
  await t.skip("1m");
  expect(ran).toHaveLength(3);
});
