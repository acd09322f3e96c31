/** What workers and Beats do when their store goes back in time. */
import { describe, expect, test } from "vitest";
import { type BaseTask, defineStream, defineTask } from "../../../src/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { LeaseId } from "../../../src/store/store.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import { type Restore, restorable } from "../../support/restorable.ts";
import { createWorld, type World } from "../../support/world.ts";

const WAYS: readonly (readonly [string, Restore])[] = [
  ["a quick failover", {}],
  ["a failover that outlasts the leases", { outageMs: 20_000 }],
  ["a restore that repeats revisions", { repeats: true }],
  ["a history that cannot be proven", { verdict: "unknown" }],
];

async function start(world: World, tasks: readonly BaseTask<never, unknown>[]) {
  const { decorate, mark, back } = restorable(world);
  const app = await world.app(tasks as never, { decorate });
  const worker = app.createWorker({ concurrency: 10, drain: 0 });
  const keysUnder = (prefix: string) =>
    world.storage.range(prefixRange(prefix), {}).entries.map(({ key }) => key);
  return { worker, mark, back, keysUnder };
}

/** A call of a handler that returns when the test opens it, or throws at its abort. */
function gate() {
  const { promise, resolve } = Promise.withResolvers<void>();
  const signals: AbortSignal[] = [];
  const pass = (signal: AbortSignal) =>
    new Promise<void>((passed, aborted) => {
      signals.push(signal);
      signal.addEventListener("abort", () => aborted(signal.reason));
      promise.then(passed);
    });
  return { signals, pass, open: resolve };
}

describe.each(WAYS)("after %s", (_, way) => {
  test("a workflow repeats its lost step instead of going on over it", async () => {
    await using world = createWorld();
    const [first, second] = [gate(), gate()];
    const calls: string[] = [];
    const transfer = defineTask({
      name: "transfer",
      async run(_: undefined, ctx) {
        await ctx.step("load", () => void calls.push("load"));
        await ctx.step("check", ({ signal }) => first.pass(signal));
        await ctx.step("debit", () => void calls.push("debit"));
        await ctx.step("tell", ({ signal }) => second.pass(signal));
        await ctx.step("credit", () => void calls.push("credit"));
      },
    });
    const { worker, mark, back } = await start(world, [transfer]);
    await world.drive(worker.start());
    const task = await world.drive(transfer.delay(undefined));
    await world.until(() => first.signals.length > 0);
    mark();
    first.open();
    await world.until(() => second.signals.length > 0);
    await back(way);
    second.open();
    await world.drive(task.result());
    expect(calls).toEqual(["load", "debit", "debit", "credit"]);
  });

  test("an enqueue that outlasts the restore does not give its task to the old life", async () => {
    await using world = createWorld();
    const runs: string[] = [];
    const charge = defineTask({
      name: "charge",
      atMostOnce: true,
      run: (which: string) => void runs.push(which),
    });
    // The old life's key outlasts the restore, so the guards of its take still hold.
    class SlowRevoke extends PassingStore {
      override async revoke(lease: LeaseId) {
        await world.clock.sleep(2_000);
        return this.below.revoke(lease);
      }
    }
    const { decorate, mark, back } = restorable(world);
    const app = await world.app([charge], { decorate: (store) => decorate(new SlowRevoke(store)) });
    await world.drive(app.createWorker({ drain: 0 }).start());
    const first = await world.drive(charge.delay("first"));
    await world.drive(first.result());
    const old = (await readTask(world.store, first.id))?.state?.worker;
    expect(old).toBeDefined();
    await world.clock.advance(100);
    mark();
    // The store is away at once, so the commit with the take is sent again after the restore.
    const restored = back({ ...way, outageMs: 200 });
    const enqueued = charge.delay("second");
    await Promise.race([restored, enqueued]);
    const task = await world.drive(enqueued);
    expect((await readTask(world.store, task.id))?.state?.worker).not.toBe(old);
    await world.drive(task.result());
    expect(runs).toEqual(["first", "second"]);
  });

  test("a task whose end is lost runs again without blame, though its batch has ended", {
    tags: "long",
  }, async () => {
    await using world = createWorld();
    const gates = { short: gate(), long: gate() };
    const job = defineTask({
      name: "job",
      run: (kind: "short" | "long", { signal }) => gates[kind].pass(signal),
    });
    const { worker, mark, back, keysUnder } = await start(world, [job]);
    const [short, long] = await world.drive(job.delayMany(["short", "long"]));
    await world.drive(worker.start());
    await world.until(() => gates.long.signals.length > 0);
    mark();
    gates.short.open();
    await world.clock.advance(1_000);
    await back(way);
    gates.long.open();
    await world.drive(Promise.all([short?.result(), long?.result()]));
    expect(gates.short.signals).toHaveLength(2);
    expect((await readTask(world.store, String(short?.id)))?.state?.lost ?? 0).toBe(0);
    await world.clock.advance(30_000);
    expect([...keysUnder("hand/"), ...keysUnder("lost/")]).toEqual([]);
  });

  test("a worker does not take a task whose old handler it still runs", async () => {
    await using world = createWorld();
    const ends: (() => void)[] = [];
    const migrate = defineTask({
      name: "migrate",
      atMostOnce: true,
      limit: { running: 1 },
      run: () => new Promise<void>((resolve) => ends.push(resolve)),
    });
    const { worker, mark, back } = await start(world, [migrate]);
    await world.drive(worker.start());
    const task = await world.drive(migrate.delay(undefined, { in: "1s" }));
    mark();
    await world.until(() => ends.length > 0);
    await back(way);
    await world.clock.advance(40_000);
    expect(ends).toHaveLength(1);
    ends[0]?.();
    await world.until(() => ends.length > 1);
    ends[1]?.();
    await world.drive(task.result());
  });

  test("nor does it if that handler has outlived its attempt", { tags: "long" }, async () => {
    await using world = createWorld();
    const ends: (() => void)[] = [];
    const migrate = defineTask({
      name: "migrate",
      timeout: "5s",
      limit: { running: 1 },
      run: () => new Promise<void>((resolve) => ends.push(resolve)),
    });
    const { worker, mark, back } = await start(world, [migrate]);
    await world.drive(worker.start());
    const task = await world.drive(migrate.delay(undefined, { in: "1s" }));
    mark();
    await world.drive(task.settle());
    await back(way);
    await world.clock.advance(40_000);
    expect(ends).toHaveLength(1);
    ends[0]?.();
    await world.until(() => ends.length > 1);
    ends[1]?.();
  });

  test("an atMostOnce handler whose start has survived goes on, and hides no other task", async () => {
    await using world = createWorld();
    const gates = { sda: gate(), sdb: gate() };
    const format = defineTask({
      name: "format",
      atMostOnce: true,
      run: (disk: "sda" | "sdb", ctx) => gates[disk].pass(ctx.signal),
    });
    const { worker, mark, back, keysUnder } = await start(world, [format]);
    const tasks = await world.drive(format.delayMany(["sda", "sdb"]));
    await world.drive(worker.start());
    await world.until(() => gates.sda.signals.length > 0 && gates.sdb.signals.length > 0);
    mark();
    gates.sdb.open();
    await world.clock.advance(1_000);
    const restored = back(way);
    // During an outage, its outcome is under way already.
    if (way.outageMs) gates.sda.open();
    await restored;
    gates.sda.open();
    expect(await world.drive(Promise.all(tasks.map((task) => task.settle())))).toMatchObject([
      { state: "succeeded" },
      { state: "failed", error: { code: "OUTCOME_UNKNOWN" } },
    ]);
    expect(gates.sda.signals.map(({ aborted }) => aborted)).toEqual([false]);
    expect(gates.sdb.signals).toHaveLength(1);
    await world.clock.advance(30_000);
    expect(keysUnder("hand/")).toEqual([]);
  });

  test("an atMostOnce handler whose stream has a gap does not succeed", async () => {
    await using world = createWorld();
    const text = defineStream<string>("text");
    const [first, second] = [gate(), gate()];
    const answer = defineTask({
      name: "answer",
      atMostOnce: true,
      async run(_: undefined, ctx) {
        await ctx.stream(text).write("Do ");
        await first.pass(ctx.signal);
        await ctx.stream(text).write("not ");
        await second.pass(ctx.signal);
        await ctx.stream(text).write("pay.");
      },
    });
    const { worker, mark, back } = await start(world, [answer]);
    await world.drive(worker.start());
    const task = await world.drive(answer.delay(undefined));
    await world.clock.advance(1_000);
    mark();
    first.open();
    await world.clock.advance(1_000);
    await back(way);
    second.open();
    const failed = { failure: { code: "OUTCOME_UNKNOWN" } };
    await expect(world.drive(task.result())).rejects.toMatchObject(failed);
  });

  test("permits that were given back in the lost history are freed", { tags: "long" }, async () => {
    await using world = createWorld();
    const held = gate();
    const job = defineTask({
      name: "job",
      limit: { running: 8 },
      run: (_: number, ctx) => held.pass(ctx.signal),
    });
    const { worker, mark, back, keysUnder } = await start(world, [job]);
    const tasks = await world.drive(job.delayMany([1, 2, 3, 4]));
    await world.drive(worker.start());
    await world.until(() => held.signals.length === 4);
    mark();
    held.open();
    await world.clock.advance(1_000);
    await back(way);
    await world.drive(Promise.all(tasks.map((task) => task.result())));
    await world.clock.advance(30_000);
    expect(keysUnder("permit/").filter((key) => key.includes("#"))).toEqual([]);
  });
});

test("an enqueue that waits out the failover is accepted beside a refused outcome", async () => {
  await using world = createWorld();
  const held = gate();
  const job = defineTask({ name: "job", run: (_: number, ctx) => held.pass(ctx.signal) });
  const { worker, mark, back } = await start(world, [job]);
  await world.drive(worker.start());
  await world.drive(job.delay(1));
  await world.until(() => held.signals.length > 0);
  mark();
  const restored = back({ outageMs: 2_000 });
  held.open();
  const enqueued = job.delay(2);
  await restored;
  await world.drive((await world.drive(enqueued)).result());
  await world.until(() => held.signals.length === 3);
});

test("the outcome of a surviving atMostOnce handler takes no task for the ended life", async () => {
  await using world = createWorld();
  const held = gate();
  const attempts: number[] = [];
  const format = defineTask({
    name: "format",
    atMostOnce: true,
    run: (_: undefined, ctx) => held.pass(ctx.signal).then(() => Promise.reject(new Error("no"))),
    onFailed: (_failed, ctx) => void attempts.push(ctx.attempt),
  });
  /** The ended life keeps its record for a while, which is all that a take needs. */
  class SlowToLeave extends PassingStore {
    override async revoke(lease: LeaseId) {
      await world.clock.sleep(5_000);
      return this.below.revoke(lease);
    }
  }
  const { decorate, mark, back } = restorable(world);
  const app = await world.app([format], { decorate: (store) => new SlowToLeave(decorate(store)) });
  const worker = app.createWorker({ drain: 0 });
  await world.drive(format.delay(undefined));
  await world.drive(worker.start());
  await world.clock.advance(1_000);
  mark();
  const lists = prefixRange(`hand/${worker.id}/`);
  // The outcome is under way during the outage, together with the take of the hook.
  const restored = back({ outageMs: 2_000 });
  held.open();
  await restored;
  await world.clock.advance(4_000);
  expect(world.storage.range(lists, {}).entries).toHaveLength(1);
  await world.clock.advance(30_000);
  expect(attempts).toEqual([1]);
});
