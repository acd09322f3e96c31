/** Every way of running a task again follows the same rules for the tasks of the last run. */
import { expect, test } from "vitest";
import { again, defineSignal, defineTask, FinalError } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const go = defineSignal("go");
const UNDO_MS = 40_000;

const WAYS = [
  "retry",
  "retry from",
  "retry with input",
  "resolve",
  "again",
  "restart by the caller",
  "restart by the worker",
  "restart by the Beat",
] as const;
type Way = (typeof WAYS)[number];

/**
 * The first run of `w` leaves three payouts waiting, and a grandchild whose undo takes 40 s.
 * Then the task runs again, at once and while no Beat leads.
 */
async function runAgain(world: World, way: Way, totalTimeout?: string) {
  const log: string[] = [];
  const pay = defineTask({ name: "pay", queue: "bank", run: (who: string) => void log.push(who) });
  const vm = defineTask({
    name: "vm",
    run: async (run: string, ctx) => {
      const undo = async () => {
        await world.clock.sleep(UNDO_MS);
        log.push("deleted");
      };
      if (log.includes("deleted")) return;
      await ctx.step("create", () => run, { undo });
      await ctx.sleep("boot", "30d");
    },
  });
  const site = defineTask({ name: "site", run: (run: string, ctx) => ctx.run(vm, run) });
  let isFirst = true;
  const fails = way.startsWith("retry") || way === "resolve";
  const whole = defineTask({
    name: "whole",
    limit: { unfinished: 1 },
    ...(totalTimeout && { totalTimeout }),
    run: async (input: string, ctx) => {
      if (!isFirst) log.push("new run");
      if (way === "restart by the worker") await ctx.waitFor(go);
      const run = await ctx.step("list", () => (isFirst ? "old" : "new"));
      const payees = [1, 2, 3].map((n) => `${run} ${n}`);
      const work = [ctx.map(pay, payees), ctx.run(site, run)];
      const check = async () => {
        await ctx.sleep("settle", "1s");
        await ctx.step("check", async () => {
          if (!isFirst) return;
          if (way.startsWith("restart") && way !== "restart by the caller") await signal();
          await beat.stop();
          isFirst = false;
          throw new FinalError("The rate is stale.");
        });
      };
      try {
        await Promise.all([...work, check()]);
      } catch (error) {
        if (fails) throw error;
        if (way === "again") return again(input);
      }
      return run;
    },
  });
  const signal = (): Promise<unknown> => whole.signalOrStart("b", go, undefined, { id: "w" });
  const app = await world.app([whole, pay, site, vm], { beat: false });
  const beat = app.createBeat();
  beat.start();
  await app.createWorker({ queues: ["default"], concurrency: 4 }).start();
  await whole.delay("a", { id: "w" });
  if (way === "restart by the worker") await app.tasks.signal("w", go);
  await world.until(() => !isFirst);
  const ends = way !== "again" && way !== "restart by the worker";
  if (ends) await world.drive(app.tasks.wait("w", { timeout: "5m" }));
  if (way === "retry") await world.drive(app.tasks.retry("w"));
  if (way === "retry from") await world.drive(app.tasks.retry("w", { from: "list", force: true }));
  if (way === "retry with input")
    await world.drive(app.tasks.retry("w", { input: "b", force: true }));
  if (way === "resolve") await world.drive(app.tasks.resolve("w", { step: "check", result: 1 }));
  if (way === "restart by the caller") await world.drive(signal());
  await app.createWorker({ queues: ["bank"] }).start();
  await world.clock.advance(100);
  app.createBeat().start();
  await world.clock.advance(UNDO_MS / 2);
  return { app, log };
}

test.each(WAYS)("%s: the new run waits for old tasks and their undos", async (way) => {
  await using world = createWorld();
  const { app, log } = await runAgain(world, way);
  expect(log).toEqual([]);
  expect(await app.tasks.get("w")).toMatchObject({ state: "scheduled", dueAt: undefined });
  const permits = await world.store.range(prefixRange("permit/whole/"));
  expect(permits.entries).toHaveLength(way === "again" || way === "restart by the worker" ? 1 : 0);
  const [why] = (await world.drive(app.tasks.why("w"))).reasons;
  expect(why.code).toBe("earlier-steps");
  expect(why.text).toContain("w/site/vm is undoing its steps");
  expect(await world.drive(app.tasks.wait("w", { timeout: "5m" }))).toMatchObject({
    state: "succeeded",
  });
  const run = way === "retry" || way === "resolve" ? "old" : "new";
  expect(log.slice(0, 2)).toEqual(["deleted", "new run"]);
  expect(log.filter((line) => /\d/.test(line)).sort()).toEqual([1, 2, 3].map((n) => `${run} ${n}`));
  expect(await world.store.get("over/w")).toBeUndefined();
});

test.each(["retry", "again"] as const)(
  "%s: totalTimeout and the wait",
  { tags: "long" },
  async (way) => {
    await using world = createWorld();
    const { app } = await runAgain(world, way, "15s");
    const state = way === "again" ? "failed" : "succeeded";
    expect(await world.drive(app.tasks.wait("w", { timeout: "5m" }))).toMatchObject({ state });
  },
);

test("again: the new run waits for a grandchild that outlasts its parent", async () => {
  await using world = createWorld();
  const log: string[] = [];
  const undo = async () => {
    await world.clock.sleep(UNDO_MS);
    log.push("deleted");
  };
  const vm = defineTask({
    name: "vm",
    run: async (_: null, ctx) => {
      await ctx.step("create", () => 1, { undo });
      await ctx.sleep("boot", "30d");
    },
  });
  const site = defineTask({
    name: "site",
    run: async (_: null, ctx) => {
      await Promise.race([ctx.run(vm, null), ctx.sleep("patience", "1s")]);
    },
  });
  const loop = defineTask({
    name: "loop",
    run: async (round: number, ctx) => {
      if (round === 2) return void log.push("new run");
      await ctx.run(site, null);
      log.push("site ended");
      return again(2);
    },
  });
  const app = await world.app([loop, site, vm]);
  await app.createWorker({ concurrency: 4 }).start();
  await loop.delay(1, { id: "w" });
  await world.drive(app.tasks.wait("w", { timeout: "5m" }));
  expect(log).toEqual(["site ended", "deleted", "new run"]);
});

test("an edit does not let a deferred run start, and its time applies afterwards", async () => {
  await using world = createWorld();
  const { app, log } = await runAgain(world, "retry with input");
  await world.drive(app.tasks.edit("w", { in: 0, priority: 9, input: "c" }));
  await world.clock.advance(12_000);
  expect(log).toEqual([]);
  const at = new Date(world.clock.now() + 2 * UNDO_MS);
  await world.drive(app.tasks.edit("w", { at }));
  await world.clock.advance(UNDO_MS);
  expect(log).toEqual(["deleted"]);
  expect(await app.tasks.get("w")).toMatchObject({ dueAt: at, waitsFor: undefined, input: "c" });
  expect(await world.drive(app.tasks.wait("w", { timeout: "5m" }))).toMatchObject({
    result: "new",
  });
});

test("a deferred run can be cancelled, and retried once more", { tags: "long" }, async () => {
  await using world = createWorld();
  const { app, log } = await runAgain(world, "retry from");
  expect(await world.drive(app.tasks.cancel("w"))).toMatchObject({ outcome: "cancelled" });
  await world.drive(app.tasks.retry("w"));
  await world.clock.advance(12_000);
  expect(log).toEqual([]);
  expect(await world.drive(app.tasks.wait("w", { timeout: "5m" }))).toMatchObject({
    result: "new",
  });
});

test("a deferred run starts although an older release has deleted its over key", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { app } = await runAgain(world, "retry from");
  await world.store.commit([{ guards: [], writes: [{ op: "delete", key: "over/w" }] }]);
  expect(await world.drive(app.tasks.wait("w", { timeout: "5m" }))).toMatchObject({
    result: "new",
  });
});

test("a loop that leaves a child behind continues without any Beat", async () => {
  await using world = createWorld();
  const idle = defineTask({ name: "idle", queue: "unserved", run: () => {} });
  const loop = defineTask({
    name: "loop",
    run: async (round: number, ctx) => {
      const fail = () => Promise.reject(new FinalError("no"));
      await Promise.all([ctx.run(idle), ctx.step("fail", fail)]).catch(() => {});
      return round < 3 ? again(round + 1) : round;
    },
  });
  const app = await world.app([loop, idle], { beat: false });
  await app.createWorker({ queues: ["default"] }).start();
  expect(await world.drive((await loop.delay(1)).result())).toBe(3);
});

test("a retry is one commit, so a refused one changes nothing", async () => {
  await using world = createWorld();
  const order = defineTask({
    name: "order",
    run: async (_: string, ctx) => {
      await ctx.step("charge", () => 1);
      throw new FinalError("No carrier.");
    },
  });
  const app = await world.app([order]);
  const worker = app.createWorker();
  await worker.start();
  await world.drive((await order.delay("a", { id: "w" })).settle());
  await world.drive(worker.stop());
  const store = new TroubledStore(world.storage.open());
  const caller = await world.app([order], { decorate: () => store });
  store.commits.length = 0;
  await world.drive(caller.tasks.retry("w", { input: "b", force: true }));
  expect(store.commits).toHaveLength(1);
  expect(await world.store.get("step/w#charge")).toBeDefined();
});

test("a failed undo outlives the run that has started it, at any depth", async () => {
  await using world = createWorld();
  const inner = defineTask({
    name: "inner",
    run: async (_: unknown, ctx) => {
      const undo = () => Promise.reject(new FinalError("The refund fails."));
      await ctx.step("charge", () => 1, { undo });
      throw new FinalError("No carrier.");
    },
  });
  const middle = defineTask({ name: "middle", run: (_: unknown, ctx) => ctx.run(inner, 0) });
  const outer = defineTask({
    name: "outer",
    run: (input: string, ctx) => (input === "a" ? ctx.run(middle, 0) : ctx.step("one", () => 1)),
  });
  const app = await world.app([outer, middle, inner]);
  await app.createWorker().start();
  const handle = await outer.delay("a", { id: "w" });
  await world.drive(handle.settle());
  const retried = await handle.retry({ input: "b", force: true });
  expect(retried.warnings).toEqual([
    expect.stringContaining("w/middle/inner could not be undone"),
    expect.stringContaining('repeats "middle/inner/charge"'),
  ]);
  expect(await world.drive(retried.result())).toBe(1);
  const { items: letters } = await app.tasks.failed();
  expect(letters.map(({ id }) => id)).toEqual(["w/middle/inner"]);
});
