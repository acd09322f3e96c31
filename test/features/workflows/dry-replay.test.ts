/** `app.tasks.replay` */
import { AsyncLocalStorage } from "node:async_hooks";
import { expect, test } from "vitest";
import { z } from "zod";
import { chain } from "../../../src/canvas/index.ts";
import { encrypt } from "../../../src/codec/index.ts";
import {
  type App,
  type AppOptions,
  createApp,
  defineSignal,
  defineTask,
  FinalError,
  type Middleware,
  type TaskContext,
} from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { PastStore } from "../../../src/store/past-store.ts";
import type { Store } from "../../../src/store/store.ts";
import { HistoryLostError, StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { TaskReads } from "../../support/task-reads.ts";
import { createWorld } from "../../support/world.ts";

type Handler = (ctx: TaskContext, input: unknown) => unknown;

const CLEAN = { checked: 1, affected: 0, groups: [], unchecked: [] };
const go = defineSignal<number, number>("go");
const double = defineTask({ name: "double", run: (n: number) => 2 * n });
const never = () => new Promise<never>(() => {});
const orderOf = (run: Handler, options: object = {}) =>
  defineTask({ name: "order", ...options, run: (input: unknown, ctx) => run(ctx, input) });

/** The ranges in which workflows are found, before any is replayed. */
const LISTS = /^(hand|ready|due)\//;

/** Counts the calls of the store, and lets a test act before each read. */
class CountingStore extends PassingStore {
  writes = 0;
  reads = 0;
  entries = 0;
  beforeRead: (isPinned: boolean) => unknown = () => {};

  override commit(...given: Parameters<Store["commit"]>) {
    this.writes += 1;
    return super.commit(...given);
  }

  override async range(...[range, options]: Parameters<Store["range"]>) {
    await this.beforeRead(options?.revision !== undefined && !LISTS.test(range.start));
    const page = await super.range(range, options);
    this.reads += 1;
    this.entries += page.entries.length;
    return page;
  }
}

/** Workflows that the old code has run as far as it can. */
async function deployed(old: Handler, count = 1, options: Partial<AppOptions> = {}) {
  const world = createWorld();
  const live = await world.app([orderOf(old), double], options);
  const worker = live.createWorker({ awake: 0, concurrency: 50 });
  await world.drive(worker.start());
  const items = Array.from({ length: count }, (_, n) => ({ id: `o-${n}`, input: "anna" }));
  await world.drive(live.tasks.enqueueMany("order", items));
  await world.clock.advance("5s");
  const store = new CountingStore(world.storage.open());
  const appOf = (run: Handler, task: object = {}, own: Partial<AppOptions> = {}) =>
    world.app([orderOf(run, task), double], { ...options, ...own, store });
  const replayOn = async (app: App, ...given: Parameters<App["tasks"]["replay"]>) => {
    store.writes = 0;
    const report = await world.drive(app.tasks.replay(...given));
    expect(store.writes).toBe(0);
    return report;
  };
  const replay = async (...given: Parameters<typeof appOf>) => replayOn(await appOf(...given));
  const close = world[Symbol.asyncDispose];
  return { world, live, worker, store, appOf, replayOn, replay, [Symbol.asyncDispose]: close };
}

/** Runs these steps, and then waits for a signal. */
function steps(names: string, calls: string[] = []): Handler {
  return async (ctx) => {
    for (const name of names.split(" ")) await ctx.step(name, () => calls.push(name));
    await ctx.waitFor(go);
  };
}

const ORDER = steps("charge ship");
const throwing = (error: Error) => () => Promise.reject(error);

test("replay: groups divergences, says what they would do, and starts no step", async () => {
  await using old = await deployed(ORDER, 12);
  const calls: string[] = [];
  const renamed = steps("pay ship", calls);
  expect(await old.replay(steps("charge ship", calls))).toEqual({ ...CLEAN, checked: 12 });
  const report = await old.replay(renamed);
  const group = { name: "order", problem: "diverges", requested: "pay", recorded: "charge" };
  expect(report).toMatchObject({
    affected: 12,
    groups: [{ ...group, effect: "pause", count: 12 }],
  });
  expect(report.groups[0]?.ids).toHaveLength(10);
  expect(calls).toEqual([]);
});

test.each<[string, Handler, object, string, string]>([
  ["an early return", () => {}, {}, "diverges", "pause"],
  ["a bug", throwing(new TypeError("bug")), {}, "throws", "pause"],
  ["a FinalError", throwing(new FinalError("no")), {}, "throws", "fail"],
  ["a stricter schema", ORDER, { input: z.number() }, "throws", "pause"],
  ["isolation", ORDER, { isolate: "thread" }, "throws", "fail"],
  ["another kind of step", (ctx) => ctx.run(double, 1, { as: "charge" }), {}, "diverges", "pause"],
  ["a handler that hangs", never, {}, "hangs", "wait"],
])("replay: reports %s", async (_, run, task, problem, effect) => {
  await using old = await deployed(ORDER, 2);
  expect((await old.replay(run, task)).groups).toMatchObject([{ problem, effect, count: 2 }]);
});

test("replay: divergences wait for late I/O together, and beyond the timeout", async () => {
  await using old = await deployed(ORDER, 40);
  const app = await old.appOf(steps("charge send"));
  const began = old.world.clock.now();
  const { groups } = await old.replayOn(app, {}, { timeout: 100 });
  expect(groups).toMatchObject([{ problem: "diverges", recorded: "ship", count: 40 }]);
  expect(old.world.clock.now() - began).toBeLessThan(3_000);
});

test("replay: ctx.since is safe to deploy, and its rollback pauses without the option", async () => {
  const guarded: Handler = (ctx) => steps(ctx.since("pay") ? "pay ship" : "charge ship")(ctx, 0);
  await using before = await deployed(ORDER);
  expect(await before.replay(guarded)).toEqual(CLEAN);
  await using after = await deployed(guarded);
  expect((await after.replay(ORDER)).groups).toMatchObject([
    { problem: "diverges", effect: "pause" },
  ]);
});

test("replay: selects unfinished workflows by the filter, and reports missing types", async () => {
  await using old = await deployed(ORDER, 3);
  const { world, live } = old;
  await world.drive(live.tasks.signal("o-0", go, 1));
  await world.drive(live.tasks.enqueue("order", "not begun", { in: "1d" }));
  await world.drive(live.tasks.enqueue("order", "ben", { id: "tagged", tags: ["acme"] }));
  await world.clock.advance("1s");
  const app = await world.app([double]);
  expect((await old.replayOn(app)).groups).toMatchObject([
    { problem: "unknown-task", ids: ["o-1", "o-2", "tagged"] },
  ]);
  expect(await old.replayOn(app, { tag: "acme" })).toMatchObject({ checked: 1 });
  expect(await old.replayOn(app, { prefix: "o-" })).toMatchObject({ checked: 2 });
  expect(await old.replayOn(app, { name: "double" })).toMatchObject({ checked: 0 });
  await expect(app.tasks.replay({ state: "failed" })).rejects.toThrow("state must be scheduled");
  await expect(app.tasks.replay({}, { timeout: 0 })).rejects.toThrow("timeout");
});

test("replay: reads no plain task that waits or has ended, and no other name", async () => {
  await using old = await deployed(ORDER, 2);
  const { world, live } = old;
  await world.drive(live.tasks.enqueueMany("double", [{ input: 1 }, { input: 2 }]));
  await world.drive(live.tasks.enqueue("double", 3, { id: "later", in: "1d" }));
  await world.drive(live.tasks.enqueue("double", 4, { queue: "unserved" }));
  await world.clock.advance("1m");
  const store = new TaskReads(world.storage.open());
  const app = await world.app([orderOf(ORDER), double], { store });
  const idsRead = async (filter: object) => [
    ...new Set((await store.during(() => world.drive(app.tasks.replay(filter)))).ids),
  ];
  expect(await idsRead({})).toEqual(["o-0", "o-1"]);
  expect(await idsRead({ name: "double" })).toEqual([]);
});

test("replay: discards what a handler writes outside of steps, through any app", async () => {
  await using old = await deployed(ORDER);
  const { world, live, store } = old;
  await world.drive(live.tasks.enqueue("double", 4, { id: "known" }));
  await world.clock.advance("1s");
  await world.drive(old.worker.stop());
  const mail = defineTask({ name: "mail", limit: { running: 1 }, run: () => {} });
  const unopened = createApp({ store, tasks: [mail], clock: world.clock, logger: false });
  const seen: unknown[] = [];
  const app = await old.appOf(async (ctx) => {
    await double.delay(1);
    await mail.delay();
    await ctx.app.tasks.enqueueMany("double", [{ input: 1 }, { input: 2 }]);
    await live.tasks.signal(ctx.id, go, 1);
    await live.queues.pause("default");
    await ctx.store.commit([{ guards: [], writes: [put("mine", Buffer.from("1"))] }]);
    await ctx.stream("text").write("hello");
    ctx.progress(50);
    ctx.log("hello");
    seen.push(await (await double.delay(4, { id: "known" })).result());
    await ORDER(ctx, 0);
  });
  const revision = async () => (await live.tasks.list()).revision;
  const before = await revision();
  expect(await old.replayOn(app)).toEqual(CLEAN);
  expect([seen, await revision()]).toEqual([[8], before]);
  await using opened = await unopened;
  expect(await opened.tasks.get((await world.drive(mail.delay())).id)).toBeDefined();
});

test("replay: other code writes meanwhile, and a handler that outlives it does not", async () => {
  await using old = await deployed(ORDER);
  const [gate, late] = [Promise.withResolvers<void>(), Promise.withResolvers<unknown>()];
  const app = await old.appOf(async () => {
    await gate.promise;
    await double.delay(1, { id: "late" }).then(late.resolve, late.resolve);
  });
  const replaying = app.tasks.replay();
  await old.world.clock.advance("1s");
  expect(await old.world.drive(double.delay(2).then((handle) => handle.result()))).toBe(4);
  expect(await old.world.drive(replaying)).toMatchObject({ groups: [{ problem: "hangs" }] });
  gate.resolve();
  expect(await old.world.drive(late.promise)).toMatchObject({ code: "STORE_CLOSED" });
  expect(await app.tasks.get("late")).toBeUndefined();
});

test("replay: a handler gets what a worker gives it, from every kind of step", async () => {
  const tenant = new AsyncLocalStorage<string>();
  const middleware: Middleware[] = [{ run: (_, next) => tenant.run("acme", next, { a: "b" }) }];
  const codec = encrypt({ keys: [Buffer.alloc(32, 1)] });
  let seen: unknown[] = [];
  const run: Handler = async (ctx, input) => {
    const large = await ctx.step("large", () => "x".repeat(300_000), { largeResult: true });
    const mapped = await (await ctx.map(double, [1, 2, 3], { as: "map", chunk: 2 })).toArray();
    const chained = await ctx.run(chain(double, double), 1, { as: "chain" });
    const failed = await ctx.step("bad", throwing(new FinalError("no"))).catch(String);
    const { name } = await ctx.race({
      slow: async () => {
        await ctx.step("hold", () => 1, { undo: () => {} });
        await ctx.run(double, 1, { queue: "nobody" });
      },
      fast: () => ctx.sleep("nap", "1s"),
    });
    const facts = [ctx.headers, ctx.attempt, ctx.idempotencyKey, ctx.now(), tenant.getStore()];
    seen = [input, large.length, mapped, chained, failed, name, facts];
    await ORDER(ctx, input);
  };
  await using old = await deployed(run, 1, { codec, middleware });
  const inWorker = seen.splice(0);
  expect(inWorker.slice(0, 4)).toEqual(["anna", 300_000, [2, 4, 6], 4]);
  expect(await old.replay(run)).toEqual(CLEAN);
  expect(seen).toEqual(inWorker);
  await old.replay(run, { input: z.string().transform((text) => text.length) });
  expect(seen[0]).toBe(4);
  const keyless = await old.world.app([orderOf(run)]);
  expect((await old.replayOn(keyless)).groups).toMatchObject([{ problem: "unreadable" }]);
});

test("replay: unchanged code is clean at every revision of a workflow's life", async () => {
  await using world = createWorld();
  const calls: string[] = [];
  const order = orderOf(async (ctx) => {
    const undo = () => calls.push("refund");
    await ctx.step("charge", () => calls.push("charge"), { undo });
    await ctx.waitFor(go);
    ctx.answer(go, 1);
    await ctx.all([ctx.map(double, [1, 2]), ctx.run(chain(double, double), 1, { as: "chain" })]);
    await world.clock.sleep(100);
    await ctx.race({
      slow: () => ctx.run(double, 1, { as: "slow", queue: "nobody", undo }),
      fast: () => ctx.sleep("nap", "1s"),
    });
    await ctx.step("ship", throwing(new FinalError("no stock")));
  });
  const live = await world.app([order, double], { beat: { compaction: false } });
  const worker = live.createWorker({ awake: 0 });
  await world.drive(worker.start());
  const handle = await world.drive(order.delay("anna"));
  await world.drive(handle.ask(go, 1));
  await world.drive(handle.signal(go, 2));
  await world.drive(handle.settle());
  await world.drive(handle.retry({ from: "charge" }));
  await world.drive(handle.settle());
  await world.drive(worker.stop());
  expect(calls.splice(0)).toEqual(["charge", "refund", "charge", "refund"]);
  const { revision: last } = await live.tasks.list();
  let checked = 0;
  for (let { revision } = handle; revision <= last; revision += 1) {
    const store = new PastStore(world.store, async () => revision);
    await using app = await world.app([order, double], { store });
    const report = await world.drive(app.tasks.replay());
    expect(report.groups, `at revision ${revision}`).toEqual([]);
    checked += report.checked;
  }
  expect(checked).toBeGreaterThan(40);
  expect(calls).toEqual([]);
});

test("replay: a workflow that is being undone must get to its undos, and runs none", async () => {
  const calls: string[] = [];
  const saga: Handler = async (ctx) => {
    await ctx.step("charge", () => 1, { undo: () => calls.push("refund") });
    await ctx.waitFor(go);
  };
  await using old = await deployed(saga);
  await old.world.drive(old.worker.stop());
  await old.world.drive(old.live.tasks.cancel("o-0"));
  expect(await old.replay(saga)).toEqual(CLEAN);
  expect((await old.replay(steps("check charge"))).groups).toMatchObject([
    { problem: "diverges", effect: "pause" },
  ]);
  expect((await old.replay(steps("charge"))).groups).toMatchObject([
    { effect: "fail", message: expect.stringContaining("with an undo") },
  ]);
  expect(calls).toEqual([]);
});

test("replay: the code after the last step of a running workflow does not run", async () => {
  const [gate, calls] = [Promise.withResolvers<void>(), [] as string[]];
  const run: Handler = async (ctx) => {
    await ctx.step("charge", () => 1);
    calls.push("mail");
    await gate.promise;
  };
  await using old = await deployed(run);
  expect(await old.replayOn(old.live, { state: "running" })).toEqual(CLEAN);
  gate.resolve();
  expect(await old.world.drive(old.live.tasks.handle("o-0").settle())).toMatchObject({
    state: "succeeded",
  });
  expect(calls).toEqual(["mail"]);
});

test("replay: a workflow is judged as it was read, even if it is removed meanwhile", async () => {
  await using old = await deployed(ORDER);
  const { tasks } = old.live;
  old.store.beforeRead = async (isPinned) => {
    if (!isPinned || !(await tasks.get("o-0"))) return;
    await tasks.signal("o-0", go, 1);
    await tasks.handle("o-0").result();
    await tasks.remove("o-0");
  };
  expect((await old.replay(steps("pay"))).groups).toMatchObject([{ recorded: "charge" }]);
  expect(await old.replay(steps("pay"))).toMatchObject({ checked: 0 });
});

test("replay: reads again after a compaction, and rejects if the store fails", async () => {
  await using old = await deployed(ORDER);
  const errors: Error[] = [new HistoryLostError("compacted", 1)];
  old.store.beforeRead = (isPinned) => {
    if (isPinned && errors.length > 0) throw errors.pop();
  };
  expect(await old.replay(ORDER)).toEqual(CLEAN);
  errors.push(new StoreUnavailableError("away", "no"));
  await expect(old.replay(ORDER)).rejects.toThrow("away");
});

test("replay: finds child workflows, asleep or queued, also after a compaction", async () => {
  await using world = createWorld();
  const order = orderOf(ORDER);
  const parent = defineTask({ name: "parent", run: (_: null, ctx) => ctx.run(order, null) });
  let compactions = 0;
  class Compacted extends PassingStore {
    override async range(...[range, options]: Parameters<Store["range"]>) {
      if (options?.revision && compactions-- > 0) throw new HistoryLostError("compacted", 1);
      return super.range(range, options);
    }
  }
  const app = await world.app([parent, order], { decorate: (below) => new Compacted(below) });
  const worker = app.createWorker({ awake: 0 });
  await world.drive(worker.start());
  for (const id of ["a", "b"]) await parent.delay(null, { id });
  await world.clock.advance("2m");
  await world.drive(worker.stop());
  await world.drive(app.tasks.signal("a/order", go, 1));
  for (const count of [0, 1]) {
    compactions = count;
    expect(await world.drive(app.tasks.replay({ name: "order" }))).toMatchObject({ checked: 2 });
    expect(await world.drive(app.tasks.replay())).toMatchObject({ checked: 4 });
  }
});

test("replay: a signal ends it while a handler hangs", async () => {
  await using old = await deployed(ORDER);
  const stop = new AbortController();
  const app = await old.appOf(() => {
    stop.abort(new Error("enough"));
    return never();
  });
  await expect(app.tasks.replay({}, { signal: stop.signal })).rejects.toThrow("enough");
});

test("replay: reads grow linearly, and what it holds is bounded", { tags: "long" }, async () => {
  const costOf = async (count: number) => {
    await using old = await deployed(ORDER, count);
    let [begun, done, most] = [0, 0, 0];
    const app = await old.appOf(() => {
      begun += 1;
      most = Math.max(most, begun - done);
      throw new FinalError("x".repeat(begun));
    });
    const report = await old.replayOn(app, {}, { onProgress: ({ checked }) => (done = checked) });
    expect([report.affected, done, report.groups.length]).toEqual([count, count, 100]);
    expect(most).toBeLessThanOrEqual(8);
    return { reads: old.store.reads / count, entries: old.store.entries / count };
  };
  const [few, many] = [await costOf(120), await costOf(600)];
  expect(Math.max(few.reads, many.reads)).toBeLessThan(4.1);
  expect(many.entries).toBeLessThan(1.2 * few.entries);
});

test("replay: names the types whose steps follow I/O of their own", async () => {
  const querying: Handler = async (ctx) => {
    await ctx.step("load", () => {});
    await ctx.app.services.clock.sleep(10);
    await ORDER(ctx, 0);
  };
  await using old = await deployed(querying);
  expect(await old.replay(querying)).toEqual({
    ...CLEAN,
    unchecked: [{ name: "order", count: 1 }],
  });
});

test("replay: reports a skipped wait", async () => {
  await using old = await deployed(steps("charge"));
  const early: Handler = (ctx) => ctx.step("charge", () => {});
  expect((await old.replay(early)).groups).toMatchObject([{ recorded: "go" }]);
});

test("replay: reports a renamed callback", async () => {
  const asking =
    (name: string): Handler =>
    async (ctx) =>
      (await ctx.callback(name)).result();
  await using old = await deployed(asking("ok"));
  expect((await old.replay(asking("approval"))).groups).toMatchObject([{ recorded: "ok" }]);
});
