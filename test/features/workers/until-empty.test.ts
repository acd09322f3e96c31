import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { defineSignal, defineTask, type WorkerOptions } from "../../../src/index.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { troubledApp, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

/** Runs a worker until its queues are empty, and adds the virtual time that this took. */
async function workOff(world: World, app: App, options?: WorkerOptions) {
  const start = world.clock.now();
  const report = await world.drive(app.createWorker(options).runUntilEmpty());
  return { ...report, ms: world.clock.now() - start };
}

function defineNoted(name: string, options: object = {}) {
  const ran: unknown[] = [];
  const task = defineTask({ name, ...options, run: (input: unknown) => void ran.push(input) });
  return { task, ran };
}

test("until empty: without tasks it exits at once, with its Beat", async () => {
  await using world = createWorld();
  const app = await world.app([defineNoted("a").task]);
  const report = await workOff(world, app);
  expect(report).toMatchObject({ reason: "empty", left: [] });
  expect(report.ms).toBeLessThan(1_000);
  expect(await world.store.get("beat/leader")).toBeUndefined();
});

test.each([[["default", "mail"]], ["*" as const]])(
  "until empty: a backlog in %j",
  async (queues) => {
    await using world = createWorld();
    const { task, ran } = defineNoted("a");
    const app = await world.app([task]);
    const inputs = Array.from({ length: 300 }, (_, n) => n);
    await world.drive(task.delayMany(inputs, (n) => ({ queue: n === 0 ? "default" : "mail" })));
    expect(await workOff(world, app, { queues })).toMatchObject({ reason: "empty", left: [] });
    expect(ran).toHaveLength(300);
  },
);

test("until empty: it stays for what is due within 5 s, and reports the rest", async () => {
  await using world = createWorld();
  const { task, ran } = defineNoted("a");
  const failing = defineTask({
    name: "failing",
    retry: { attempts: 3, backoff: "constant", delay: "3s" },
    run: () => Promise.reject(new Error("no")),
  });
  const app = await world.app([task, failing]);
  await task.delay("soon", { in: "4s" });
  await task.delay("late", { in: "20s" });
  const handle = await failing.delay(undefined);
  const { reason, left } = await workOff(world, app);
  expect(ran).toEqual(["soon"]);
  expect(await handle.state()).toMatchObject({ state: "failed", attempt: 3 });
  expect(reason).toBe("empty");
  expect(left).toMatchObject([{ queue: "default", waiting: 0, scheduled: 1, failed: 1 }]);
});

test("until empty: a parent resumes, but a long sleep or a signal is not awaited", async () => {
  await using world = createWorld();
  const child = defineTask({ name: "child", run: (_: undefined, ctx) => ctx.sleep("nap", "4s") });
  const parent = defineTask({
    name: "parent",
    async run(then: "end" | "sleep" | "wait", ctx) {
      await ctx.run(child, undefined);
      if (then === "sleep") await ctx.sleep("long", "1h");
      if (then === "wait") await ctx.waitFor(defineSignal("go"));
    },
  });
  const app = await world.app([parent, child]);
  const [ending] = await parent.delayMany(["end", "sleep", "wait"]);
  const { left, ms } = await workOff(world, app, { awake: 0 });
  expect(await ending?.state()).toMatchObject({ state: "succeeded" });
  expect(left).toMatchObject([{ scheduled: 2, waiting: 0, running: 0 }]);
  expect(ms).toBeLessThan(11_000);
});

test("until empty: a sleeping workflow's other branch gets 5 s to request its step", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      const branch = world.clock.sleep(4_000).then(() => ctx.step("a", () => void ran.push("a")));
      await Promise.all([branch, ctx.sleep("long", "1h")]);
    },
  });
  const app = await world.app([flow]);
  await flow.delay(undefined);
  const { left } = await workOff(world, app, { awake: 0 });
  expect([ran, left]).toMatchObject([["a"], [{ scheduled: 1, waiting: 0 }]]);
});

test("until empty: its own handler finishes, however long it takes", async () => {
  await using world = createWorld();
  const slow = defineTask({ name: "slow", run: () => world.clock.sleep(600_000) });
  const app = await world.app([slow]);
  const handle = await slow.delay();
  await workOff(world, app, { drain: 0 });
  expect(await handle.state()).toMatchObject({ state: "succeeded", attempt: 1 });
});

test("until empty: a task that arrives around the exit is finished or left untouched", async () => {
  const states = new Set<string>();
  for (let reads = 0; reads < 60; reads += 1) {
    await using world = createWorld();
    const { task, ran } = defineNoted("a");
    const slow = task.derive({ run: () => world.clock.sleep(60_000).then(() => ran.push(1)) });
    const { app, store } = await troubledApp(world, [slow]);
    const worker = app.createWorker({ drain: 0 });
    await worker.start();
    await world.clock.advance(1_000);
    const range = store.range.bind(store);
    let count = 0;
    store.range = async (...args) => {
      const page = await range(...args);
      if (count++ === reads) void app.tasks.enqueue("a", 1, { id: "late" });
      return page;
    };
    await world.drive(worker.runUntilEmpty());
    await world.clock.settle();
    if (count <= reads) break;
    count = Number.POSITIVE_INFINITY;
    const { state } = await app.tasks.handle("late").state();
    states.add(state);
    if (state === "pending")
      expect(writtenKeys(store.commits.flat())).not.toContain("task/late#state");
  }
  expect([...states].sort()).toEqual(["pending", "succeeded"]);
});

test("until empty: it does not wait for other workers, or for what it cannot take", async () => {
  await using world = createWorld();
  const { task, ran } = defineNoted("a");
  const held = defineHeldTask("held");
  const other = await world.app([held.task]);
  await other.createWorker({ concurrency: 1, drain: 0 }).start();
  await held.task.delay();
  await world.until(() => held.calls.length === 1);
  // More than a page of tasks that it does not know come before its own.
  await world.drive(held.task.delayMany(Array.from({ length: 450 }, () => undefined)));
  const app = await world.app([task]);
  await app.queues.pause("paused");
  await task.delay("own");
  await task.delay("paused", { queue: "paused" });
  await task.delay("foreign", { queue: "foreign" });
  await task.delay("foreign", { queue: "foreign", in: "4s" });
  await task.delay("idle", { when: "idle" });
  const { left, ms } = await workOff(world, app, { queues: ["default", "paused"], idle: false });
  expect(ran).toEqual(["own"]);
  expect(left).toMatchObject([
    { queue: "default", waiting: 451, running: 1 },
    { queue: "paused", waiting: 1 },
  ]);
  expect(ms).toBeLessThan(3_000);
});

test.each([
  [{ starts: "1/3s" }, 4],
  [{ starts: "2/1m" }, 2],
  [{ running: 1, key: String }, 4],
  [{ starts: "2/1m", cost: () => 1 }, 2],
])("until empty: the limit %j gets 5 s", async (limit, count) => {
  await using world = createWorld();
  const { task, ran } = defineNoted("a", { limit });
  const app = await world.app([task]);
  await task.delayMany([1, 2, 3, 4]);
  const { reason, left, ms } = await workOff(world, app);
  expect([reason, ran.length, left?.[0]?.waiting ?? 0]).toEqual(["empty", count, 4 - count]);
  expect(ms).toBeLessThan(12_000);
});

test.each([true, false])("until empty: an idle task, if the host is idle: %s", async (isIdle) => {
  await using world = createWorld();
  const { task, ran } = defineNoted("a", { when: "idle" });
  const app = await world.app([task]);
  await task.delay(1);
  const { reason } = await workOff(world, app, { idle: { probe: () => isIdle } });
  expect([reason, ran]).toEqual(["empty", isIdle ? [1] : []]);
});

test.each([
  ["last", "skip", 1],
  ["none", "skip", 0],
  ["1d", "bufferAll", 3],
] as const)("until empty: missed runs, with catchUp %s", async (catchUp, overlap, runs) => {
  await using world = createWorld();
  const { task, ran } = defineNoted("a");
  const app = await world.app([task]);
  const start = new Date(world.clock.now() + 1_000);
  await app.schedules.create("hourly", { task, input: 1, every: "1h", start, catchUp, overlap });
  await world.clock.advance(2.5 * 3_600_000);
  expect(await workOff(world, app)).toMatchObject({ reason: "empty", left: [] });
  expect(ran).toHaveLength(runs);
});

test("until empty: with bufferOne, a retry that is left costs no later run", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  const task = defineTask({
    name: "a",
    retry: { attempts: 2, delay: "1m" },
    run(_: number, { tick, attempt }) {
      ran.push(`${tick?.getTime()}/${attempt}`);
      if (ran.length === 1) throw new Error("no");
    },
  });
  const app = await world.app([task]);
  const first = world.clock.now() + 1_000;
  const start = new Date(first);
  await app.schedules.create("s", { task, input: 1, every: "1h", start, overlap: "bufferOne" });
  await workOff(world, app);
  await world.clock.advance(3_600_000);
  await workOff(world, app);
  expect(ran).toEqual([`${first}/1`, `${first}/2`, `${first + 3_600_000}/1`]);
});

test("until empty: a frequent schedule does not keep it alive, even beside blocked work", async () => {
  await using world = createWorld();
  const { task, ran } = defineNoted("a");
  const limited = defineNoted("limited", { limit: { starts: "1/1h" } }).task;
  const sleeper = defineTask({ name: "sleeper", run: (_: number, ctx) => ctx.sleep("s", "1h") });
  const app = await world.app([task, limited, sleeper]);
  await limited.delayMany([1, 2]);
  await sleeper.delay(1);
  await app.schedules.create("often", { task, input: 1, every: "1s" });
  expect((await workOff(world, app)).ms).toBeLessThan(20_000);
  expect(ran.length).toBeGreaterThanOrEqual(5);
});

test("until empty: blocked work that others keep changing does not keep it alive", async () => {
  await using world = createWorld();
  const { task } = defineNoted("a", { limit: { starts: "1/1h" } });
  const app = await world.app([task]);
  await task.delayMany([1, 2]);
  let isDone = false;
  const done = app.createWorker().runUntilEmpty();
  void done.then(() => (isDone = true));
  for (let second = 0; second < 8; second += 1) {
    await world.drive(task.delay(second));
    await world.clock.advance(1_000);
  }
  expect(isDone).toBe(true);
});

test("until empty: a blocked key does not end the wait for one that makes progress", async () => {
  await using world = createWorld();
  const { task, ran } = defineNoted("a", { limit: { starts: "1/3s", key: String } });
  const app = await world.app([task]);
  await task.delayMany(["a", "b", "b", "b", "b", "b", "c"]);
  await app.limits.pause("a", { key: "a" });
  await app.limits.pause("a", { key: "c" });
  expect((await workOff(world, app)).left).toMatchObject([{ waiting: 2 }]);
  expect(ran).toHaveLength(5);
});

test("until empty: a schedule and a deadline count if they are due within 5 s", async () => {
  await using world = createWorld();
  const { task, ran } = defineNoted("a");
  const sleeper = defineTask({ name: "sleeper", run: (_: number, ctx) => ctx.sleep("s", "1h") });
  const app = await world.app([task, sleeper]);
  await app.schedules.create("once", { task, input: 1, at: new Date(world.clock.now() + 4_500) });
  await workOff(world, app);
  expect(ran).toEqual([1]);
  const handle = await sleeper.delay(1, { totalTimeout: "9s" });
  await workOff(world, app, { awake: 0 });
  expect(await handle.state()).toMatchObject({ state: "failed" });
});

test.each([
  [5_000, 1],
  [600_000, 0],
])("until empty: a handler of %d ms gets 5 s after its hard timeout", async (ms, count) => {
  await using world = createWorld();
  const ended: number[] = [];
  const run = () => world.clock.sleep(ms).then(() => void ended.push(ms));
  const task = defineTask({ name: "a", timeout: { soft: "1s", hard: "2s" }, run });
  const app = await world.app([task]);
  await task.delay();
  expect((await workOff(world, app)).left).toMatchObject([{ failed: 1 }]);
  expect(ended).toHaveLength(count);
});

test("until empty: it waits for a Beat in another process, which expires a task", async () => {
  await using world = createWorld();
  const ran: unknown[] = [];
  const onFailed = (failed: unknown) => void ran.push(failed);
  const task = defineTask({ name: "a", onFailed, run: () => {} });
  const app = await world.app([task], { beat: false });
  await task.delay(undefined, { expiresIn: "1s" });
  await world.clock.advance(2_000);
  const done = app.createWorker().runUntilEmpty();
  await world.clock.advance(10_000);
  (await world.app()).createBeat().start();
  expect((await world.drive(done)).reason).toBe("empty");
  expect(ran).toHaveLength(1);
});

test.each(["task", "schedule"])("until empty: it says if no Beat starts a due %s", async (what) => {
  await using world = createWorld();
  const { task, ran } = defineNoted("a");
  const app = await world.app([task], { beat: false });
  if (what === "task") await task.delay("due", { in: "1s" });
  else await app.schedules.create("often", { task, input: "due", every: "1s" });
  await task.delay("ready");
  await world.clock.advance(2_000);
  const { reason, ms } = await workOff(world, app);
  expect([reason, ran]).toEqual(["no-beat", ["ready"]]);
  expect(ms).toBeLessThan(21_000);
});

test("until empty: it runs the task of a worker that has died earlier", async () => {
  await using world = createWorld();
  const held = defineHeldTask("a");
  const dead = await troubledApp(world, [held.task]);
  await dead.app.createWorker({ drain: 0 }).start();
  await held.task.delay();
  await world.until(() => held.calls.length === 1);
  dead.store.away = true;
  await world.clock.advance(60_000);
  const { task, ran } = defineNoted("a");
  expect(await workOff(world, await world.app([task]))).toMatchObject({ left: [] });
  expect(ran).toHaveLength(1);
});

test.each(["10s", "60s"] as const)(
  "until empty: it fails the atMostOnce task of a dead worker whose lease was %s",
  async (leaseTtl) => {
    await using world = createWorld();
    const held = defineHeldTask("a", { atMostOnce: true });
    const dead = await troubledApp(world, [held.task]);
    await dead.app.createWorker({ drain: 0, leaseTtl }).start();
    const { id } = await held.task.delay();
    await world.until(() => held.calls.length === 1);
    dead.store.away = true;
    await world.clock.advance(120_000);
    const { task, ran } = defineNoted("a", { atMostOnce: true });
    const app = await world.app([task]);
    const report = await workOff(world, app);
    expect(report).toMatchObject({ reason: "empty", left: [{ running: 0, failed: 1 }] });
    expect((await app.tasks.get(id))?.error?.code).toBe("OUTCOME_UNKNOWN");
    expect(ran).toEqual([]);
  },
);

test("until empty: it does not wait for an atMostOnce task that was claimed back", async () => {
  await using world = createWorld();
  const held = defineHeldTask("a", { atMostOnce: true });
  const other = await troubledApp(world, [held.task]);
  await other.app.createWorker({ drain: 0 }).start();
  const handle = await held.task.delay();
  await world.until(() => held.calls.length === 1);
  other.store.away = true;
  await world.clock.advance(30_000);
  other.store.away = false;
  await world.clock.advance(2_000);
  const { reason, left, ms } = await workOff(world, await world.app([defineNoted("a").task]));
  expect({ reason, left }).toMatchObject({ reason: "empty", left: [{ running: 1 }] });
  expect(ms).toBeLessThan(7_000);
  held.calls[0]?.end.resolve(1);
  expect(await world.drive(handle.result())).toBe(1);
});

test("until empty: an unreachable store is an error, and a brief outage is none", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("a");
  const { app, store } = await troubledApp(world, [task]);
  const workThrough = async (outageMs: number) => {
    const count = calls.length;
    await task.delay();
    const done = app.createWorker().runUntilEmpty();
    done.catch(() => {});
    await world.until(() => calls.length > count);
    store.away = true;
    calls.at(-1)?.end.resolve(1);
    await world.clock.advance(outageMs);
    store.away = false;
    return world.drive(done);
  };
  expect(await workThrough(5_000)).toEqual({ reason: "empty", left: [] });
  await expect(workThrough(30_000)).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  store.away = true;
  await expect(workOff(world, app)).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  store.away = false;
});

test("until empty: a store that refuses every take is not called empty", async () => {
  await using world = createWorld();
  const { task } = defineNoted("a");
  const { app, store } = await troubledApp(world, [task]);
  await task.delay(1, { id: "one" });
  const error = new StoreUnavailableError("No space.", "no");
  store.trouble = (parts) =>
    writtenKeys(parts).includes("task/one#state") ? { at: "before", error } : undefined;
  const done = app.createWorker().runUntilEmpty();
  const report = await world.drive(done).finally(() => (store.trouble = undefined));
  expect(report).toMatchObject({ reason: "stalled", left: [{ waiting: 1 }] });
});

test("until empty: a stop ends it like any worker, and unknown options are refused", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("a");
  const app = await world.app([task]);
  const handle = await task.delay();
  const stop = new AbortController();
  const worker = app.createWorker({ drain: 0 });
  await expect(worker.runUntilEmpty({ wait: 1 } as never)).rejects.toThrow(/wait.*signal/);
  const done = worker.runUntilEmpty({ signal: stop.signal });
  await world.until(() => calls.length === 1);
  stop.abort();
  expect(await world.drive(done)).toEqual({ reason: "stopped", left: undefined });
  expect(await handle.state()).toMatchObject({ state: "pending" });
});
