import { expect, test } from "vitest";
import { sweepEntries } from "../../../src/broker/sweep-entries.ts";
import { put } from "../../../src/store/part.ts";
import { again } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { removingKey } from "../../../src/task/keys/step-keys.ts";
import { diagnose } from "../../support/diagnose.ts";
import { noteEvents } from "../../support/events.ts";
import { extent } from "../../support/extent.ts";
import { laggingStore } from "../../support/lagging-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const add = defineSignal<number>("add");
const other = defineSignal<number>("other");
const id = "c";

/** An entity that ends when it is idle, after `ending`. */
function defineCart(ending: () => unknown = () => {}) {
  const stored: number[] = [];
  const cart = defineTask({
    name: "cart",
    async run(user: string, ctx) {
      const item = await ctx.waitFor(add, { timeout: 20 });
      if (item === undefined) {
        await ending();
        return user;
      }
      await ctx.step("store", () => stored.push(item));
      return again(user);
    },
  });
  return { cart, stored };
}

/** A cart whose first run is about to end, as `end` says. */
async function endingCart(world: World, options = {}) {
  const [reached, end] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let runs = 0;
  const { cart, stored } = defineCart(() => {
    reached.resolve();
    runs += 1;
    return runs === 1 ? end.promise : undefined;
  });
  const app = await world.app([cart]);
  await app.createWorker().start();
  const task = await cart.delay("first", { id, ...options });
  await world.drive(reached.promise);
  return { app, cart, stored, task, end };
}

async function findings({ store, clock }: World) {
  return (await diagnose(store, clock)).filter(({ check }) => check === "signals");
}

test("starts, delivers and restarts, and accepts a signal id once across runs", async () => {
  using restarts = noteEvents("etask:task:restarted");
  await using world = createWorld();
  const { cart, stored } = defineCart();
  let calls = 0;
  const app = await world.app([cart], {
    middleware: [{ enqueue: (_, next) => next({ call: `${++calls}` }) }],
  });
  const first = await cart.signalOrStart("a", add, 1, { id, signalId: "e1" });
  const second = await cart.signalOrStart("b", add, 2, { id });
  await app.createWorker().start();
  expect(await world.drive(second.result())).toBe("a");
  const repeated = await cart.signalOrStart("c", add, 1, { id, signalId: "e1" });
  const next = await cart.signalOrStart("d", add, 3, { id });
  await next.signal(add, 1, { id: "e1" });
  expect(await world.drive(next.result())).toBe("d");
  expect([first, second, repeated, next].map((t) => t.created)).toEqual([true, false, false, true]);
  expect(stored).toEqual([1, 2, 3]);
  expect((await next.state()).headers).toEqual({ call: "4" });
  expect(restarts.seen).toMatchObject([{ id, by: "caller" }]);
});

test("a success over the signal starts again, with its input and a new total timeout", async () => {
  using restarts = noteEvents("etask:task:restarted");
  await using world = createWorld();
  const { cart, stored, task, end } = await endingCart(world, {
    retention: 0,
    totalTimeout: 1_000,
  });
  await world.clock.advance(970);
  await cart.signalOrStart("second", add, 1, { id });
  end.resolve();
  expect(await world.drive(task.result())).toBe("second");
  expect(stored).toEqual([1]);
  expect(restarts.seen).toMatchObject([{ id, by: "worker" }]);
});

test("a failed run keeps its signals as a finding, and is not overwritten", async () => {
  await using world = createWorld();
  const { cart, stored, task, end } = await endingCart(world);
  await cart.signalOrStart("second", add, 1, { id });
  end.reject(new Error("no"));
  expect((await world.drive(task.settle())).state).toBe("failed");
  expect(await findings(world)).toMatchObject([{ task: id }]);
  await world.clock.advance(5_000);
  const refused = cart.signalOrStart("third", add, 2, { id });
  await expect(refused).rejects.toMatchObject({ code: "TASK_ENDED" });
  await task.retry();
  expect(await world.drive(task.result())).toBe("second");
  expect(stored).toEqual([1]);
  expect(await findings(world)).toEqual([]);
});

test("a run that reads no signal ends once, and is kept like a failure", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  let runs = 0;
  const deaf = defineTask({ name: "deaf", run: () => ++runs });
  const app = await world.app([deaf]);
  await app.createWorker({ statistics: false }).start();
  const retention = { succeeded: 0, failed: "7m" } as const;
  await deaf.signalOrStart(undefined, other, 1, { id, retention });
  await world.clock.advance(360_000);
  expect(runs).toBe(1);
  expect((await findings(world))[0]?.message).toContain("1 unread signal: other");
  await world.clock.advance(300_000);
  const { entries } = await world.store.range({ start: "a", end: "z" });
  expect(entries.filter(({ key }) => /^(mail|unread|deadline|task\/c)/.test(key))).toEqual([]);
});

test("a signal that nobody waits for causes one more run, not a loop", async () => {
  await using world = createWorld();
  const { cart, task, end } = await endingCart(world);
  await cart.signalOrStart("second", other, 1, { id });
  end.resolve();
  await world.clock.advance(10_000);
  expect(await task.state()).toMatchObject({ state: "succeeded", round: 2 });
  expect(await findings(world)).toHaveLength(1);
});

test("the Beat restarts a run that ended without looking for signals", async () => {
  using restarts = noteEvents("etask:task:restarted");
  await using world = createWorld();
  const job = defineTask({
    name: "job",
    run: (waits: boolean, ctx) => (waits ? ctx.waitFor(add) : 0),
  });
  const app = await world.app([job]);
  const task = await job.delay(false, { id });
  await job.signalOrStart(true, add, 7, { id });
  await app.createWorker().start();
  await world.clock.advance(10_000);
  expect(await task.state()).toMatchObject({ state: "succeeded", result: 7 });
  expect(restarts.seen).toMatchObject([{ id, by: "beat" }]);
});

test("retention does not remove a workflow that the Beat has yet to restart", async () => {
  await using world = createWorld();
  const read: unknown[] = [];
  const job = defineTask({
    name: "job",
    async run(waits: boolean, ctx) {
      await ctx.step("first", () => 0);
      if (waits) read.push(await ctx.waitFor(add));
    },
  });
  const app = await world.app([job], { beat: false });
  const task = await job.delay(false, { id, retention: 0 });
  await job.signalOrStart(true, add, 7, { id });
  await app.createWorker().start();
  await world.drive(task.result());
  const { entries } = await world.store.range({ start: "expire/", end: "expire0" });
  expect(entries).toHaveLength(1);
  await world.drive(sweepEntries(world.store, world, entries, new AbortController().signal));
  app.createBeat().start();
  await world.clock.advance(10_000);
  expect(read).toEqual([7]);
});

test.each(["obeys", "returns"])("a run that %s after a cancel loses no signal", async (how) => {
  await using world = createWorld();
  const { cart, stored, task, end } = await endingCart(world);
  await cart.signalOrStart("a", add, 1, { id });
  await task.cancel();
  const send = () => cart.signalOrStart("b", add, 2, { id });
  await expect(send()).rejects.toMatchObject({ code: "TASK_CANCELLING" });
  if (how === "returns") end.resolve();
  const { state } = await world.drive(task.settle());
  expect(state).toBe(how === "returns" ? "succeeded" : "cancelled");
  end.resolve();
  await world.drive((await send()).result());
  expect(stored).toEqual([1, 2]);
});

test("a task whose removal has begun is replaced", async () => {
  await using world = createWorld();
  const { cart, stored, task, end } = await endingCart(world);
  end.resolve();
  await world.drive(task.result());
  await world.store.commit([{ guards: [], writes: [put(removingKey(id), new Uint8Array())] }]);
  expect(await world.drive((await cart.signalOrStart("b", add, 1, { id })).result())).toBe("b");
  expect(stored).toEqual([1]);
});

test("an end over a plain signal is logged and explained", async () => {
  await using world = createWorld();
  using log = noteEvents("etask:task:signals-unread");
  const { app, task, end } = await endingCart(world);
  await task.signal(add, 1);
  end.resolve();
  expect(await world.drive(log.wait())).toEqual([{ id, count: 1, signals: ["add"] }]);
  const { reasons } = await app.tasks.why(id);
  expect(reasons.map(({ code }) => code)).toEqual(["succeeded", "signals-unread"]);
  expect(await findings(world)).toEqual([]);
});

test("refuses what it cannot deliver", async () => {
  await using world = createWorld();
  const { cart } = defineCart();
  const rare = cart.derive({ name: "rare", throttle: { key: "k", per: "1m" } });
  await world.app([cart, rare]);
  await rare.delay("a", { id: "taken" });
  await cart.delay("a", { unique: "k" });
  const send = (options: object) => cart.signalOrStart("a", add, 1, options as never);
  await expect(send({})).rejects.toThrow("needs the id");
  await expect(send({ id, tx: {} })).rejects.toThrow("tx");
  await expect(send({ id, signalId: "" })).rejects.toThrow("1 to 200 characters");
  await expect(send({ id: "taken" })).rejects.toMatchObject({ code: "ID_TAKEN" });
  await expect(send({ id, unique: "k" })).rejects.toMatchObject({ code: "TASK_NOT_UNIQUE" });
  await expect(rare.signalOrStart("a", add, 1, { id })).rejects.toThrow("Remove throttle");
});

const SEEDS = Array.from({ length: extent(4, 40) }, (_, seed) => seed);
const OPTIONS = [{}, { unique: "k" }, { limit: { unfinished: 1 } }, { limit: { running: 1 } }];

test.each(SEEDS)("seed %i: signals that race with ends arrive once, in order", async (seed) => {
  await using world = createWorld(seed);
  const { cart, stored } = defineCart();
  const app = await world.app([cart], { decorate: laggingStore(world, { ms: 6, lost: 0.1 }) });
  await world.drive(app.createWorker().start());
  const sent = [0, 100].map((first) => Array.from({ length: 12 }, (_, n) => first + n));
  const senders = sent.map(async (items) => {
    for (const item of items) {
      await world.clock.sleep(Math.floor(world.random.next() * 600));
      await cart.signalOrStart("a", add, item, { id, ...OPTIONS[seed % OPTIONS.length] });
    }
  });
  await world.drive(Promise.all(senders));
  await world.drive(cart.handle(id).result());
  expect([stored.filter((n) => n < 100), stored.filter((n) => n >= 100)]).toEqual(sent);
});
