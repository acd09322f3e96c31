import { expect, test } from "vitest";
import { HistoryCheck } from "../../../sim/oracle/history-check.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { queueKey, taskKey } from "../../../src/task/keys/keyspace.ts";
import { noteEvents } from "../../support/events.ts";
import { defineHeldTask, defineQuickTask } from "../../support/tasks.ts";
import { TroubledStore, troubledApp } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const inputs = (count: number) => Array.from({ length: count }, (_, n) => ({ n }));

test("pause: nothing is taken while it holds, and all of it after the resume", async () => {
  await using world = createWorld();
  const quick = defineQuickTask("quick");
  const app = await world.app([quick]);
  await app.createWorker({ concurrency: 2 }).start();
  const handles = await quick.delayMany(inputs(40));
  await world.clock.advance(1);
  const change = await app.queues.pause("default", { reason: "disk is full", by: "ops" });
  expect(change).toMatchObject({ queue: "default", changed: true });
  await world.clock.advance(60_000);
  const { waiting, paused, running } = await app.queues.get("default");
  expect(paused).toMatchObject({ reason: "disk is full", by: "ops" });
  expect(running).toBe(0);
  await world.clock.advance(60_000);
  expect((await app.queues.get("default")).waiting).toBe(waiting);
  await app.queues.resume("default");
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  const check = new HistoryCheck();
  check.run(world.storage.log);
  expect(check.findings).toEqual([]);
});

test("pause: holds for a worker that has not heard of it; what it tried is taken later", async () => {
  await using world = createWorld();
  const quick = defineQuickTask("quick");
  const producer = await world.app([quick]);
  const { app, store } = await troubledApp(world, [defineQuickTask("quick")]);
  await app.createWorker({ concurrency: 100 }).start();
  await world.clock.advance(5_000);
  for (let round = 0; round < 5; round += 1) {
    store.late = "queue/";
    await producer.queues.pause("default");
    const handles = await quick.delayMany(inputs(20));
    await world.clock.advance(1_000);
    expect((await producer.queues.get("default")).waiting).toBe(20);
    store.late = undefined;
    await producer.queues.resume("default");
    const began = world.clock.now();
    const results = handles.map(({ id }) => producer.tasks.handle(id).result());
    await world.drive(Promise.all(results));
    expect(world.clock.now() - began).toBeLessThan(100);
  }
  const check = new HistoryCheck();
  check.run(world.storage.log);
  expect(check.findings).toEqual([]);
});

test("pause: a copy of a refused take that arrives after the resume takes nothing", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const quick = defineQuickTask("quick");
  const producer = await world.app([quick]);
  const { app, store } = await troubledApp(world, [defineQuickTask("quick")]);
  await app.createWorker().start();
  await world.clock.advance(5_000);
  store.late = "queue/";
  await producer.queues.pause("default");
  const handle = await quick.delay({ n: 1 });
  await world.clock.advance(1_000);
  const takes = store.commits.filter((parts) =>
    parts.some(({ writes }) => writes.some(({ key }) => key === taskKey(handle.id, "state"))),
  );
  expect(takes).toHaveLength(1);
  await producer.queues.resume("default");
  await world.clock.advance(15 * 60_000);
  for (const parts of takes) await world.store.commit(parts);
  expect((await producer.queues.get("default")).waiting).toBe(1);
  store.late = undefined;
  expect(await world.drive(handle.result())).toBeDefined();
});

test("pause: other queues go on, and so does what runs", async () => {
  await using world = createWorld();
  const held = defineHeldTask("held");
  const app = await world.app([held.task]);
  await app.createWorker({ concurrency: 5, queues: ["a", "b"] }).start();
  const running = await held.task.delay(undefined, { queue: "a" });
  await world.until(() => held.running() === 1);
  await app.queues.pause("a");
  await held.task.delay(undefined, { queue: "a" });
  await held.task.delay(undefined, { queue: "b" });
  await world.until(() => held.running() === 2);
  held.calls[0]?.end.resolve("done");
  expect(await world.drive(running.result())).toBe("done");
  expect(held.calls).toHaveLength(2);
});

test("pause: a consumer that takes by hand gets nothing either", async () => {
  await using world = createWorld();
  const app = await world.app();
  const { id } = await app.tasks.enqueue("quick");
  await app.queues.pause("default");
  expect(await app.broker.dequeue(id)).toBeUndefined();
  await app.queues.resume("default");
  const taken = await app.broker.dequeue(id);
  expect(taken?.id).toBe(id);
  await taken?.succeed();
});

test("pause and resume: twice changes nothing, and a queue without settings is not listed", async () => {
  await using world = createWorld();
  const app = await world.app();
  const first = await app.queues.pause("q");
  const again = await app.queues.pause("q");
  expect(again).toEqual({ queue: "q", revision: first.revision, changed: false });
  expect(await app.queues.resume("q")).toMatchObject({ changed: true });
  expect(await app.queues.resume("q")).toMatchObject({ changed: false });
  expect(await app.queues.list()).toEqual([]);
});

test("pause: who says more about a paused queue is heard, and it is paused since when it was", async () => {
  await using world = createWorld();
  const app = await world.app();
  await app.queues.pause("q", { reason: "a test", by: "anna" });
  const { paused } = await app.queues.get("q");
  await world.clock.advance(60_000);
  const said = { reason: "the disk is full", by: "ben" };
  expect(await app.queues.pause("q", said)).toMatchObject({ changed: true });
  expect(await app.queues.pause("q", said)).toMatchObject({ changed: false });
  expect(await app.queues.pause("q")).toMatchObject({ changed: false });
  expect((await app.queues.get("q")).paused).toEqual({ at: paused?.at, ...said });
});

test("drain: waits until nothing of the queue runs, and leaves it paused", async () => {
  await using world = createWorld();
  const held = defineHeldTask("held");
  const app = await world.app([held.task]);
  await app.createWorker({ concurrency: 5, queues: ["a", "b"] }).start();
  for (const queue of ["a", "a", "b"]) await held.task.delay(undefined, { queue });
  await world.until(() => held.running() === 3);
  await held.task.delay(undefined, { queue: "b" });
  const late = app.queues.drain("a", { timeout: "5s" });
  await expect(world.drive(late)).rejects.toMatchObject({ code: "WAIT_TIMEOUT" });
  let drained = false;
  const draining = app.queues.drain("a", { by: "ops" }).then(() => {
    drained = true;
  });
  for (const call of held.calls.filter(({ ctx }) => ctx.queue === "a")) {
    await world.clock.advance(5_000);
    expect(drained).toBe(false);
    call.end.resolve("done");
  }
  await world.drive(draining);
  expect((await app.queues.get("a")).paused).toBeDefined();
  expect((await app.queues.get("b")).running).toBeGreaterThan(0);
  const stopped = app.queues.drain("b", { signal: AbortSignal.abort(new Error("no")) });
  await expect(stopped).rejects.toThrow("no");
  expect((await app.queues.get("b")).paused).toBeUndefined();
});

test("configure: lays settings over what is there, null takes one back", async () => {
  await using world = createWorld();
  const app = await world.app();
  await app.queues.set("q", { retry: { attempts: 3 }, keep: { count: 10, bytes: 1_000 } });
  await app.queues.set("q", { concurrency: 2, keep: { bytes: null }, timeout: "5s" });
  expect((await app.queues.get("q")).settings).toMatchObject({
    retry: { attempts: 3, backoff: "exponential" },
    keep: { count: 10 },
    concurrency: 2,
    timeout: { softMs: 5_000, hardMs: 15_000 },
  });
  const nothing = { retry: null, keep: { count: null }, concurrency: null, timeout: null };
  await app.queues.set("q", nothing);
  expect((await app.queues.get("q")).settings).toEqual({});
  expect(await app.queues.list()).toEqual([]);
});

test("configure: what is not allowed is refused, and the store is unchanged", async () => {
  await using world = createWorld();
  const app = await world.app();
  const { revision } = world.storage;
  const wrong: object[] = [
    { order: "random" },
    { concurrency: 0 },
    { concurrency: 1.5 },
    { keep: { count: -1 } },
    { keep: { age: 1 } },
    { keep: 5 },
    { retry: { attempts: 0 } },
    { timeout: {} },
    { retention: "long" },
    { colour: "red" },
  ];
  for (const options of wrong) {
    const change = app.queues.set("q", options);
    await expect(change, JSON.stringify(options)).rejects.toMatchObject({
      code: "INVALID_OPTIONS",
    });
  }
  const badName = app.queues.pause("a/b");
  await expect(badName).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  const long = app.queues.pause("q", { reason: "x".repeat(501) });
  await expect(long).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  expect(world.storage.revision).toBe(revision);
});

test("configure: a worker learns of it within milliseconds, without a restart", async () => {
  await using world = createWorld();
  using changes = noteEvents("etask:queue:changed");
  const held = defineHeldTask("held");
  const app = await world.app([held.task]);
  await app.createWorker({ concurrency: 10 }).start();
  await app.queues.set("default", { concurrency: 2 });
  await held.task.delayMany(Array.from({ length: 10 }, () => undefined));
  await world.clock.advance(1_000);
  expect(held.running()).toBe(2);
  held.calls[0]?.end.resolve("done");
  await world.clock.advance(100);
  expect(held.running()).toBe(2);
  await app.queues.set("default", { concurrency: 5 });
  await world.clock.advance(10);
  expect(held.running()).toBe(5);
  await app.queues.set("default", { concurrency: null });
  await world.clock.advance(10);
  expect(held.running()).toBe(9);
  expect(held.runningMax()).toBe(9);
  expect(changes.seen).toHaveLength(3);
});

test("concurrency: a queue at its limit does not hold up another, nor one behind it", async () => {
  await using world = createWorld();
  const held = defineHeldTask("held");
  const app = await world.app([held.task]);
  await app.queues.set("slow", { concurrency: 1 });
  await app.createWorker({ concurrency: 4, queues: ["slow", "fast"] }).start();
  for (let n = 0; n < 5; n += 1) await held.task.delay(undefined, { queue: "slow", priority: 9 });
  for (let n = 0; n < 5; n += 1) await held.task.delay(undefined, { queue: "fast", priority: 1 });
  await world.clock.advance(1_000);
  const queues = held.calls.map(({ ctx }) => ctx.queue).sort();
  expect(queues).toEqual(["fast", "fast", "fast", "slow"]);
});

/** Notes when it is started, and then takes so many milliseconds, if any. */
function defineStep({ clock }: World, started: number[], msOf: (n: number) => number) {
  return defineTask({
    name: "step",
    run: async ({ n }: { n: number }) => {
      started.push(n);
      const ms = msOf(n);
      if (ms > 0) await clock.sleep(ms);
    },
  });
}

test("order: strict starts tasks in order, whatever the number of workers; so it is at once", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const started: number[] = [];
  const make = () => defineStep(world, started, () => world.random.next() * 20);
  const task = make();
  const producer = await world.app([task]);
  for (let index = 0; index < 3; index += 1) {
    await (await world.app([make()])).createWorker({ concurrency: 2 }).start();
  }
  await world.clock.advance(1_000);
  await producer.queues.set("default", { order: "strict" });
  await world.clock.advance(10);
  const handles = await task.delayMany(inputs(300));
  await world.drive(Promise.all(handles.map(({ id }) => producer.tasks.handle(id).result())));
  const takes = takesIn(world);
  expect(takes.flatMap(({ ids }) => ids)).toEqual(handles.map(({ id }) => id));
  expect(new Set(takes.map(({ worker }) => worker)).size).toBe(3);
  expect(started).toHaveLength(300);
});

test("order: in a strict queue no worker takes tasks for which it has no place yet", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const quick = 60;
  const started: number[] = [];
  const make = () => defineStep(world, started, (n) => (n < quick ? 0 : 50));
  const task = make();
  const producer = await world.app([task]);
  await producer.queues.set("default", { order: "strict" });
  const workers = 2;
  for (let index = 0; index < workers; index += 1) {
    const app = await world.app([make()], {
      decorate: (inner) => {
        const store = new TroubledStore(inner);
        const commit = store.commit.bind(store);
        // Answers take a while, so there is a reason to take more tasks than there are places.
        store.commit = (parts) =>
          commit(parts).then((results) => world.clock.sleep(4).then(() => results));
        return store;
      },
    });
    await world.drive(app.createWorker({ concurrency: 1 }).start());
  }
  const handles = await task.delayMany(inputs(quick + 30));
  await world.drive(Promise.all(handles.map(({ id }) => producer.tasks.handle(id).result())));
  const late = started.filter((n, index) => started.slice(0, index).some((m) => m >= n + workers));
  expect(late).toEqual([]);
});

/** Which tasks were taken together, by whom, in order of revisions. */
function takesIn({ storage }: World): { worker: string; ids: string[] }[] {
  return storage.log.flatMap(({ events }) => {
    const taken = events.filter(
      (event) => event.type === "put" && event.key.endsWith("#state") && isRunning(event.entry),
    );
    const worker = taken[0]?.type === "put" ? workerIn(taken[0].entry) : "";
    const ids = taken.map(({ key }) => key.slice("task/".length, -"#state".length)).sort();
    return ids.length === 0 ? [] : [{ worker, ids }];
  });
}

const stateIn = ({ value }: { value: Uint8Array }) => JSON.parse(Buffer.from(value).toString());
const isRunning = (entry: { value: Uint8Array }) => stateIn(entry).state === "running";
const workerIn = (entry: { value: Uint8Array }): string => stateIn(entry).worker;

test("a kind that no worker knows waits, visible, until one comes that does", async () => {
  await using world = createWorld();
  using unknown = noteEvents("etask:task:kind-unknown");
  const app = await world.app([defineQuickTask("known")]);
  await app.createWorker().start();
  const { id } = await app.tasks.enqueue("new-kind", { n: 7 });
  await world.until(() => unknown.seen.length > 0);
  await world.clock.advance(60_000);
  expect(await app.backend.get(id)).toMatchObject({ state: "pending", attempt: 0 });
  expect((await app.queues.get("default")).waiting).toBe(1);
  await (await world.app([defineQuickTask("new-kind")])).createWorker().start();
  expect(await world.drive(app.tasks.handle(id).result())).toBe(7);
});

test("settings: a damaged record is reported, holds up nothing, and is mended by the next change", async () => {
  await using world = createWorld();
  using malformed = noteEvents("etask:record:malformed");
  const quick = defineQuickTask("quick");
  const app = await world.app([quick]);
  const value = Buffer.from("{");
  await world.store.commit([
    { guards: [], writes: [{ op: "put", key: queueKey("default"), value }] },
  ]);
  await app.createWorker().start();
  const handle = await quick.delay({ n: 1 });
  expect(await world.drive(handle.result())).toBe(1);
  expect(malformed.seen.length).toBeGreaterThan(0);
  await app.queues.pause("default");
  expect((await app.queues.get("default")).paused).toBeDefined();
});
