import { expect, test } from "vitest";
import { cancelOrphan } from "../../../src/broker/moves/cancel.ts";
import { type Part, put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange } from "../../../src/store/range.ts";
import type { RangeOptions, WatchOptions } from "../../../src/store/store.ts";
import { snooze } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { decodeState } from "../../../src/task/records/decode.ts";
import { noteEvents } from "../../support/events.ts";
import { dropSessions } from "../../support/sessions.ts";
import { createWorld } from "../../support/world.ts";
import { createStaleStore } from "./stale-store.ts";

// What the simulation has found in workflows, each case made small and certain.

test("regressions: a task that starts while its workflow ends is not tried again", async () => {
  await using world = createWorld();
  let calls = 0;
  const flaky = defineTask({
    name: "flaky",
    retry: { attempts: 5, delay: "1s" },
    run: (_: number) => {
      calls += 1;
      throw new Error("not yet");
    },
  });
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => {
      const fails = world.clock.sleep(500).then(() => Promise.reject(new Error("enough")));
      const beside = ctx.step("beside", () => world.clock.sleep(200));
      await Promise.all([ctx.map(flaky, [1]), beside, fails]);
    },
  });
  class SlowStart extends PassingStore {
    override async commit(parts: readonly Part[]) {
      const keys = parts.flatMap(({ writes }) => writes.map(({ key }) => key));
      const results = await this.below.commit(parts);
      if (keys.some((key) => /^task\/t\/.*#spec$/.test(key))) await world.clock.sleep(1_000);
      return results;
    }
  }
  const app = await world.app([flaky, flow], { decorate: (store) => new SlowStart(store) });
  await app.createWorker().start();
  await world.clock.advance(1_000);
  const handle = await flow.delay(undefined, { id: "t" });
  await expect(world.drive(handle.result())).rejects.toThrow("enough");
  await world.clock.advance(60_000);
  expect(calls).toBeLessThanOrEqual(1);
  expect((await app.tasks.get("t/flaky.00000"))?.state).toBe("cancelled");
});

test("regressions: a workflow of a lost lease does not spin after its worker has stopped", async () => {
  await using world = createWorld();
  let turns = 0;
  const nextTurn = (action: () => void) => {
    turns += 1;
    // Ends a loop that would keep the clock from moving.
    if (turns < 5_000) world.clock.nextTurn(action);
  };
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => ctx.step("deaf", () => new Promise<void>(() => {})),
  });
  const clock = new Proxy(world.clock, {
    get: (target, name) =>
      name === "nextTurn" ? nextTurn : Reflect.get(target, name)?.bind(target),
  });
  const app = await world.app([flow], { clock, beat: false });
  const worker = app.createWorker({ concurrency: 1 });
  await worker.start();
  await flow.delay(undefined);
  await world.clock.advance(1_000);
  const before = worker.id;
  await dropSessions(world);
  await world.until(() => worker.id !== before);
  await world.drive(worker.stop());
  turns = 0;
  await world.clock.advance(1_000);
  expect(turns).toBeLessThan(10);
});

test("regressions: a replay does not fall asleep before a late branch has asked for its step", async () => {
  await using world = createWorld();
  const work = defineTask({
    name: "work",
    queue: "work",
    run: (ms: number) => world.clock.sleep(ms),
  });
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => {
      const late = world.clock.sleep(50).then(() => ctx.run(work, 2_000, { as: "late" }));
      await Promise.all([late, ctx.run(work, 30_000)]);
    },
  });
  const app = await world.app([work, flow]);
  const patient = app.createWorker({ awake: "200ms" });
  await Promise.all([patient.start(), app.createWorker({ queues: ["work"] }).start()]);
  const handle = await flow.delay(undefined, { id: "t" });
  await world.clock.advance(1_000);
  await world.drive(patient.stop());
  await app.createWorker({ awake: 0 }).start();
  await world.drive(handle.result());
  const states = world.storage.log
    .flatMap(({ events }) => events)
    .flatMap((event) => (event.type === "put" && event.key === "task/t#state" ? event.entry : []));
  // Only a branch that was left behind makes the next call stay awake for longer.
  expect(states.filter(({ value }) => decodeState(value).awakeMs !== undefined)).toEqual([]);
});

test("regressions: a step that is asked for while its task falls asleep wakes it", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => {
      await ctx.sleep("first", "1s");
      const late = world.clock.sleep(50).then(() => ctx.step("late", () => ran.push("late")));
      await Promise.all([late, ctx.sleep("long", "1h")]);
    },
  });
  class SlowProgress extends PassingStore {
    override async get(key: string) {
      if (key === "task/t#progress") await world.clock.sleep(100);
      return this.below.get(key);
    }
  }
  const app = await world.app([flow], { decorate: (store) => new SlowProgress(store) });
  await app.createWorker({ awake: 0 }).start();
  await flow.delay(undefined, { id: "t" });
  await world.clock.advance(10_000);
  expect(ran).toEqual(["late"]);
});

test("regressions: a workflow that ends before it has read its steps leaves none to start", async () => {
  await using world = createWorld();
  const child = defineTask({ name: "child", queue: "later", run: () => {} });
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => Promise.all([ctx.run(child), ctx.sleep("wake", "1s")]),
  });
  class SlowJournal extends PassingStore {
    override async range(range: KeyRange, options?: RangeOptions) {
      if (range.start.startsWith("step/t#")) await world.clock.sleep(3_000);
      return this.below.range(range, options);
    }
  }
  const app = await world.app([child, flow], { decorate: (store) => new SlowJournal(store) });
  await app.createWorker({ awake: 0 }).start();
  const handle = await flow.delay(undefined, { id: "t" });
  await world.clock.advance(2_000);
  await handle.cancel({ grace: 0 });
  await world.clock.advance(20_000);
  expect((await app.tasks.get("t/child"))?.state).toBe("cancelled");
});

test("regressions: a read from before a step existed does not count as its end", async () => {
  await using world = createWorld();
  const before = await currentRevision(world.store);
  const app = await world.app([], { beat: false });
  await app.tasks.enqueue("echo", "hello", { id: "t/step" });
  const reads = createStaleStore(world.storage.open());
  await currentRevision(reads.store);
  reads.stale("task/", before);
  await expect(cancelOrphan(reads.store, world, "t/step")).rejects.toMatchObject({
    code: "STORE_UNAVAILABLE",
  });
});

test.each([
  ["a signal", "mail/t#"],
  ["the end of a child", "task/t/child#"],
])("regressions: an old read does not let a timer overtake %s", async (what, prefix) => {
  await using world = createWorld();
  const go = defineSignal<string>("go");
  const sendsAt = world.clock.now() + 990;
  const untilSent = () => world.clock.sleep(sendsAt - world.clock.now());
  const child = defineTask({ name: "child", run: () => untilSent().then(() => "in time") });
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) =>
      what === "a signal"
        ? ctx.waitFor(go, { timeout: "1s" })
        : Promise.race([ctx.run(child, undefined, { queue: "other" }), ctx.sleep("limit", "1s")]),
  });
  class LateWatches extends PassingStore {
    override async *watch(range: KeyRange, options: WatchOptions) {
      for await (const batch of this.below.watch(range, options)) {
        if (world.clock.now() >= sendsAt) await world.clock.sleep(100);
        yield batch;
      }
    }
  }
  const reads = createStaleStore(new LateWatches(world.storage.open()));
  const app = await world.app([flow, child], { beat: false, decorate: () => reads.store });
  const other = await world.app([child], { beat: false });
  await world.drive(app.createWorker({ queues: ["default"], awake: "5s" }).start());
  await world.drive(other.createWorker({ queues: ["other"] }).start());
  await app.tasks.enqueue("flow", undefined, { id: "t" });
  await world.clock.advance(sendsAt - 1 - world.clock.now());
  reads.stale(prefix, await currentRevision(world.store), 1);
  await world.clock.advance(1);
  if (what === "a signal") await other.tasks.handle("t").signal(go, "in time");
  await world.clock.advance(1_000);
  expect(reads.staleReads).toBe(1);
  expect(await other.tasks.get("t")).toMatchObject({ result: "in time" });
});

test("regressions: a task with expiresIn goes on if a signal comes just as it first sleeps", async () => {
  await using world = createWorld();
  const go = defineSignal<string>("go");
  const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => ctx.waitFor(go) });
  const other = await world.app([], { beat: false });
  let isSent = false;
  class SignalsFirst extends PassingStore {
    override async commit(parts: readonly Part[]) {
      const keys = parts.flatMap(({ writes }) => writes.map(({ key }) => key));
      if (!isSent && keys.includes("step/t#go")) {
        isSent = true;
        await other.tasks.handle("t").signal(go, "now");
      }
      return this.below.commit(parts);
    }
  }
  const app = await world.app([flow], { decorate: (store) => new SignalsFirst(store) });
  await app.createWorker({ awake: 0 }).start();
  const handle = await flow.delay(undefined, { id: "t", expiresIn: "1h" });
  await world.clock.advance(5_000);
  expect(await handle.state()).toMatchObject({ state: "succeeded", result: "now" });
});

test("regressions: an attempt that has lost its task hears no failure for inputs that are used up", async () => {
  await using world = createWorld();
  const caught: unknown[] = [];
  const wait = defineTask({ name: "wait", run: (ms: number) => world.clock.sleep(ms) });
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => {
      await ctx.map(wait, [1_000, 1_000], { open: 1 }).catch((error) => caught.push(error));
    },
  });
  let isLost = false;
  class SlowInputs extends PassingStore {
    override async range(range: KeyRange, options?: RangeOptions) {
      if (!isLost && range.start.startsWith("mail/t#/")) {
        isLost = true;
        await dropSessions(world);
        await world.clock.sleep(60_000);
      }
      return this.below.range(range, options);
    }
  }
  const app = await world.app([wait, flow], { decorate: (store) => new SlowInputs(store) });
  await app.createWorker({ awake: 0 }).start();
  await world.drive((await flow.delay(undefined, { id: "t" })).result());
  await world.clock.advance(90_000);
  expect([isLost, caught]).toEqual([true, []]);
});

test("regressions: a replay that fails early reports no step as renamed", async () => {
  await using world = createWorld();
  using renamed = noteEvents("etask:task:step-passed-by");
  let calls = 0;
  const flow = defineTask({
    name: "flow",
    retry: { attempts: 5, delay: "1s" },
    run: (_: undefined, ctx) =>
      Promise.all([
        world.clock.sleep(300).then(() => ctx.step("late", () => 1)),
        ctx.step("slow", () => (calls < 2 ? world.clock.sleep(600).then(() => snooze("1m")) : 1)),
        ctx.step("flaky", async () => {
          calls += 1;
          if (calls === 1) await new Promise(() => {});
          if (calls === 2) throw new Error("not yet");
        }),
      ]),
  });
  const app = await world.app([flow]);
  await app.createWorker().start();
  const handle = await flow.delay(undefined);
  await world.clock.advance(1_000);
  await dropSessions(world);
  await world.drive(handle.result());
  expect(calls).toBe(3);
  expect(renamed.seen).toEqual([]);
});

test("regressions: an attempt that has lost its task does not hear that its step is cancelled", async () => {
  await using world = createWorld();
  const undone: string[] = [];
  const slow = defineTask({ name: "slow", queue: "none", run: () => {} });
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) =>
      ctx.run(slow, undefined).catch(() => ctx.step("undo", () => undone.push("undo"))),
  });
  const app = await world.app([flow, slow]);
  await app.createWorker({ awake: "1h", drain: 0 }).start();
  await flow.delay(undefined, { id: "f" });
  await world.clock.advance(1_000);
  // Another attempt has taken over and ended the task, and this worker has not noticed.
  const state = JSON.stringify({ v: 1, state: "succeeded", attempt: 2, at: world.clock.now() });
  await world.store.commit([{ guards: [], writes: [put("task/f#state", Buffer.from(state))] }]);
  await world.drive(app.tasks.cancel("f/slow"));
  await world.clock.advance(10_000);
  expect(undone).toEqual([]);
});
