import { expect, test } from "vitest";
import type { App } from "../../src/app.ts";
import { runDeadlines } from "../../src/beat/deadlines.ts";
import { runPromoter } from "../../src/beat/promoter.ts";
import { runRescueAudit } from "../../src/beat/rescue-audit.ts";
import { cancelOrphan } from "../../src/broker/moves/cancel.ts";
import { rescueWorker } from "../../src/broker/moves/rescue-worker.ts";
import { type Part, put } from "../../src/store/part.ts";
import { PassingStore } from "../../src/store/passing-store.ts";
import type { KeyRange } from "../../src/store/range.ts";
import type { RangeOptions, Revision } from "../../src/store/store.ts";
import { claimKey } from "../../src/task/claim-keys.ts";
import { currentRevision } from "../../src/task/current-revision.ts";
import { decodeState } from "../../src/task/decode.ts";
import { WORKERS_RANGE, workerOfKey } from "../../src/task/keyspace.ts";
import { defineSignal } from "../../src/task/steps.ts";
import { defineTask } from "../../src/task/task.ts";
import { dropSessions } from "../support/sessions.ts";
import { createWorld, type World } from "../support/world.ts";
import { createStaleStore } from "./stale-store.ts";

// What the simulation has found, each case made small and certain. The mutations put most of these
// bugs back as well.

const echo = defineTask({ name: "echo", run: (input: string) => input });
const LARGE = "x".repeat(5_000);

/** Runs one loop of the Beat beside `steps`. */
async function beside(
  world: World,
  loop: (signal: AbortSignal) => Promise<void>,
  steps: () => Promise<void>,
): Promise<void> {
  const ending = new AbortController();
  const ended = loop(ending.signal);
  await steps();
  ending.abort();
  await world.drive(ended);
}

/** A promoter sees tasks as of `revision` for a while: `t` waits all the same, and is promoted. */
async function promotedAfterStaleReads(world: World, app: App, revision: Revision): Promise<void> {
  const reads = createStaleStore(world.storage.open());
  reads.stale("task/", revision);
  await beside(
    world,
    (signal) => runPromoter({ ...world, store: reads.store }, signal),
    async () => {
      await world.until(() => reads.staleReads > 0);
      await world.clock.advance(2_000);
      expect((await app.backend.get("t"))?.state).toBe("scheduled");
      reads.fresh();
      await world.until(async () => (await app.backend.get("t"))?.state === "pending");
    },
  );
}

test("regressions: a promoter that reads an old state does not drop the entry of a task that waits", async () => {
  await using world = createWorld();
  const app = await world.app([echo], { beat: false });
  const { revision } = await app.enqueue("echo", "hello", { id: "t" });
  await app.broker.reschedule("t", { in: "5s" });
  await promotedAfterStaleReads(world, app, revision);
});

test("regressions: a promoter that does not see a new task does not fail it as damaged", async () => {
  await using world = createWorld();
  const app = await world.app([echo], { beat: false });
  const revision = await currentRevision(world.store);
  await app.enqueue("echo", LARGE, { id: "t", in: "5s" });
  await app.broker.reschedule("t", { in: "6s" });
  await promotedAfterStaleReads(world, app, revision);
});

test("regressions: an old read does not drop the deadline of a task that waits", async () => {
  await using world = createWorld();
  const app = await world.app([echo], { beat: false });
  const revision = await currentRevision(world.store);
  await app.enqueue("echo", "hello", { id: "t", expiresIn: "5s" });
  const reads = createStaleStore(world.storage.open());
  reads.stale("task/", revision);
  await beside(
    world,
    (signal) => runDeadlines({ ...world, store: reads.store }, signal),
    async () => {
      await world.until(() => reads.staleReads > 0);
      await world.clock.advance(2_000);
      reads.fresh();
      await world.until(async () => (await app.backend.get("t"))?.state === "expired");
    },
  );
});

test("regressions: a rescuer that reads an old state does not forget what a dead worker held", async () => {
  await using world = createWorld();
  const app = await world.app([echo], { beat: false });
  const { revision } = await app.enqueue("echo", "hello", { id: "t" });
  await world.drive(app.broker.dequeue("t"));
  const [entry] = (await world.store.range(WORKERS_RANGE)).entries;
  const who = { worker: workerOfKey(entry?.key ?? ""), by: "tester" };
  await dropSessions(world);
  const reads = createStaleStore(world.storage.open());
  reads.stale("task/", revision);
  const { signal } = new AbortController();
  const old = rescueWorker(reads.store, world, who, signal);
  await expect(world.drive(old)).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  expect((await app.backend.get("t"))?.state).toBe("running");
  reads.fresh();
  await world.drive(rescueWorker(reads.store, world, who, signal));
  expect((await app.backend.get("t"))?.state).toBe("pending");
});

test("regressions: a waiter that reads an old state after its watch has passed the end hears of it", async () => {
  await using world = createWorld();
  const reads = createStaleStore(world.storage.open());
  const app = await world.app([echo], { beat: false, decorate: () => reads.store });
  const { revision } = await app.enqueue("echo", "hello", { id: "t" });
  const other = await app.enqueue("echo", "hello", { id: "other" });
  const first = other.settle();
  const taken = await world.drive(app.broker.dequeue("t"));
  await world.drive(taken?.succeed("done") ?? Promise.resolve());
  reads.stale("task/", revision);
  const waiting = app.handle("t").settle();
  await world.until(() => reads.staleReads > 0);
  reads.fresh();
  expect(await world.drive(waiting)).toMatchObject({ state: "succeeded" });
  await world.drive(app.broker.cancel("other"));
  await world.drive(first);
});

test("regressions: whoever waits for a task that was just enqueued is not told that there is none", async () => {
  await using world = createWorld();
  const reads = createStaleStore(world.storage.open());
  const app = await world.app([echo], { beat: false, decorate: () => reads.store });
  const revision = await currentRevision(world.store);
  const handle = await app.enqueue("echo", "hello", { id: "t" });
  const other = await app.enqueue("echo", "hello", { id: "other" });
  const first = other.settle();
  await world.clock.advance(1_000);
  reads.stale("task/t#", revision);
  const waiting = handle.settle();
  await world.until(() => reads.staleReads > 0);
  reads.fresh();
  await world.drive(app.broker.cancel("t"));
  expect(await world.drive(waiting)).toEqual({ state: "cancelled" });
  await world.drive(app.broker.cancel("other"));
  await world.drive(first);
});

test("regressions: a worker that does not see the spec of a large task does not fail it as damaged", async () => {
  await using world = createWorld();
  const reads = createStaleStore(world.storage.open());
  const app = await world.app([echo], { beat: false, decorate: () => reads.store });
  const revision = await currentRevision(world.store);
  await app.enqueue("echo", LARGE, { id: "t" });
  reads.stale("task/t#spec", revision);
  await world.drive(app.createWorker().start());
  await world.until(() => reads.staleReads > 0);
  reads.fresh();
  await world.until(async () => (await app.backend.get("t"))?.state === "succeeded");
});

test("regressions: an old read of its holder does not give a unique key away twice", async () => {
  await using world = createWorld();
  const app = await world.app([echo], { beat: false });
  const revision = await currentRevision(world.store);
  const first = await app.enqueue("echo", "hello", { unique: "k" });
  const reads = createStaleStore(world.storage.open());
  const other = await world.app([echo], { beat: false, decorate: () => reads.store });
  reads.stale("task/", revision);
  const refused = other.enqueue("echo", "hello", { unique: "k" });
  await expect(world.drive(refused)).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  reads.fresh();
  const joined = await world.drive(other.enqueue("echo", "hello", { unique: "k" }));
  expect(joined).toMatchObject({ id: first.id, created: false });
});

test("regressions: wishes for a worker that vanished unseen are forgotten", async () => {
  await using world = createWorld();
  const key = "signal/0123456789abcdef/t";
  await world.store.commit([{ guards: [], writes: [put(key, new Uint8Array())] }]);
  await beside(
    world,
    (signal) => runRescueAudit({ ...world, store: world.storage.open(), leader: "tester" }, signal),
    () => world.until(async () => (await world.store.get(key)) === undefined),
  );
});

test("regressions: a large task that is cancelled before it starts gives its unique key back", async () => {
  await using world = createWorld();
  const reads = createStaleStore(world.storage.open());
  const app = await world.app([echo], { beat: false, decorate: () => reads.store });
  const revision = await currentRevision(world.store);
  await app.enqueue("echo", LARGE, { id: "t", unique: "k" });
  // It cannot be started while its spec is not to be seen.
  reads.stale("task/t#spec", revision);
  const worker = app.createWorker();
  await world.drive(worker.start());
  await world.until(() => reads.staleReads > 0);
  await world.drive(app.broker.cancel("t", { grace: 0 }));
  await world.clock.advance(100);
  reads.fresh();
  await world.until(async () => (await app.backend.get("t"))?.state === "cancelled");
  expect(await world.store.get(claimKey("unique", "echo", "k"))).toBeUndefined();
});

test("regressions: an old read of a shard hides no task from its worker", async () => {
  await using world = createWorld();
  const producer = await world.app([], { beat: false });
  const before = await currentRevision(world.store);
  const handle = await producer.enqueue("echo", "hello");
  const reads = createStaleStore(world.storage.open());
  const app = await world.app([echo], { decorate: () => reads.store });
  reads.stale("ready/", before);
  await app.createWorker().start();
  await world.clock.advance(100);
  expect(reads.staleReads).toBeGreaterThan(0);
  reads.fresh();
  await world.clock.advance(2_000);
  expect((await handle.state()).state).toBe("succeeded");
});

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
      if (keys.some((key) => /^task\/t\/.*#spec$/.test(key))) await world.clock.sleep(1_000);
      return this.below.commit(parts);
    }
  }
  const app = await world.app([flaky, flow], { decorate: (store) => new SlowStart(store) });
  await app.createWorker().start();
  await world.clock.advance(1_000);
  const handle = await flow.delay(undefined, { id: "t" });
  await expect(world.drive(handle.result())).rejects.toThrow("enough");
  await world.clock.advance(60_000);
  expect(calls).toBe(1);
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
    override async range(range: KeyRange, options?: RangeOptions) {
      if (range.start === "task/t#progress") await world.clock.sleep(100);
      return this.below.range(range, options);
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
  const { revision } = await app.enqueue("echo", "hello", { id: "t/step" });
  const reads = createStaleStore(world.storage.open());
  reads.stale("task/", before);
  await expect(cancelOrphan(reads.store, world, "t/step", revision)).rejects.toMatchObject({
    code: "STORE_UNAVAILABLE",
  });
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
        await other.handle("t").signal(go, "now");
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
