/** Tasks of a batch that are to stop: one of them, or all. */
import { expect, test } from "vitest";
import { type BatchCall, defineHeldBatch } from "../../support/batches.ts";
import { noteEvents } from "../../support/events.ts";
import { dropSessions } from "../../support/sessions.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { ROOMY } from "../idle/support.ts";

const upTo = (count: number) => Array.from({ length: count }, (_, index) => index);

test("batches: a task that is cancelled while it gathers ends at once", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldBatch({ size: 3, wait: "1m" });
  const app = await world.app([task]);
  const worker = app.createWorker({ concurrency: 1 });
  await worker.start();
  const handles = await task.delayMany([1, 2]);
  await world.until(() => worker.running === 2);
  await handles[0]?.cancel();
  await world.until(async () => (await handles[0]?.state())?.state === "cancelled");
  expect(calls).toEqual([]);
  // Its place in the batch is free again.
  await task.delayMany([3, 4]);
  await world.until(() => calls.length === 1);
  expect(calls[0]?.inputs).toEqual([2, 3, 4]);
  expect(world.clock.monotonic()).toBeLessThan(50_000);
  calls[0]?.end.resolve([2, 3, 4]);
});

test("batches: when all are cancelled that it gathers, its place is free", async () => {
  await using world = createWorld();
  const { task } = defineHeldBatch({ size: 3, wait: "10m" });
  const other = defineHeldTask("other");
  const app = await world.app([task, other.task]);
  const worker = app.createWorker({ concurrency: 1 });
  await worker.start();
  const handle = await task.delay(1);
  await world.until(() => worker.running === 1);
  await other.task.delay();
  await handle.cancel();
  await world.until(() => other.calls.length === 1);
  expect(world.clock.monotonic()).toBeLessThan(50_000);
  other.calls[0]?.end.resolve(1);
});

test("batches: a task that is cancelled during the call is told alone", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldBatch({ size: 3 });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 1 }).start();
  const [a, b, c] = await task.delayMany([1, 2, 3]);
  await world.until(() => calls.length === 1);
  const { ctx, end } = calls[0] as BatchCall;
  using zombies = noteEvents("etask:task:zombie");
  await a?.cancel();
  await b?.cancel({ grace: "1s" });
  await world.until(() => ctx.tasks[1]?.signal.aborted === true);
  await world.until(async () => (await b?.state())?.state === "cancelled");
  expect(ctx.tasks.map(({ signal }) => signal.aborted)).toEqual([true, true, false]);
  expect([ctx.signal.aborted, zombies.seen]).toEqual([false, []]);
  end.resolve([new Error("stopped"), 2, 3]);
  expect(await world.drive((c as NonNullable<typeof c>).result())).toBe(3);
  expect(await a?.state()).toMatchObject({ state: "cancelled" });
  expect(await b?.state()).toMatchObject({ state: "cancelled" });
});

test("batches: its signal aborts when the time of all is over; a deaf handler is one zombie", async () => {
  await using world = createWorld();
  const timeout = { soft: "5s", hard: "6s" };
  const { task, calls } = defineHeldBatch({ size: 3, wait: "10s" }, { timeout });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 1 }).start();
  const handles = await task.delayMany([1, 2]);
  await world.until(() => calls.length === 1);
  using zombies = noteEvents("etask:task:zombie");
  const { ctx, end } = calls[0] as BatchCall;
  await world.clock.advance(4_900);
  expect(ctx.signal.aborted).toBe(false);
  await world.clock.advance(200);
  expect(ctx.signal.reason).toMatchObject({ reason: "timeout" });
  await world.clock.advance(2_000);
  for (const handle of handles) {
    expect(await handle.state()).toMatchObject({ state: "failed", reason: "timeout" });
  }
  expect(zombies.seen).toHaveLength(1);
  // Its place is free for the next one.
  await task.delayMany([3, 4, 5]);
  await world.until(() => calls.length === 2);
  end.resolve([1, 2]);
  calls[1]?.end.resolve([3, 4, 5]);
});

test("batches: when the worker stops, what gathers goes back at once, not counted", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldBatch({ size: 3, wait: "10m" });
  const app = await world.app([task]);
  const worker = app.createWorker({ concurrency: 2, drain: "1m" });
  await worker.start();
  const handles = await task.delayMany(upTo(5));
  await world.until(() => calls.length === 1 && worker.running === 5);
  const stop = worker.stop();
  await world.until(async () => (await handles[4]?.state())?.state === "pending");
  expect(world.clock.monotonic()).toBeLessThan(50_000);
  const { ctx, end } = calls[0] as BatchCall;
  expect(ctx.signal.aborted).toBe(false);
  end.resolve([0, 1, 2]);
  await world.drive(stop);
  const states = await Promise.all(handles.map((handle) => handle.state()));
  expect(states.map(({ state, attempt }) => [state, attempt])).toEqual([
    ...Array(3).fill(["succeeded", 1]),
    ...Array(2).fill(["pending", 0]),
  ]);
});

test("batches: a lost lease stops all, and the next life runs them again", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldBatch({ size: 2, wait: "1m" });
  const app = await world.app([task]);
  const worker = app.createWorker({ concurrency: 2, leaseTtl: "5s" });
  await worker.start();
  const handles = await task.delayMany([1, 2, 3]);
  await world.until(() => calls.length === 1 && worker.running === 3);
  await dropSessions(world);
  await world.until(() => calls[0]?.ctx.signal.aborted === true);
  expect(calls[0]?.ctx.signal.reason).toMatchObject({ reason: "lease-lost" });
  calls[0]?.end.resolve(["late", "late"]);
  await world.until(() => calls.length === 3);
  for (const { inputs, end } of calls) end.resolve([...inputs]);
  const results = await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(results).toEqual([1, 2, 3]);
});

test("batches: idle ones make room as a whole", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldBatch({ size: 3 }, { when: "idle", preempt: true });
  const other = defineHeldTask("other");
  const app = await world.app([task, other.task]);
  await app.createWorker({ concurrency: 1, idle: ROOMY }).start();
  await task.delayMany([1, 2, 3]);
  await world.until(() => calls.length === 1);
  await other.task.delay();
  await world.until(() => calls[0]?.ctx.signal.aborted === true);
  expect(calls[0]?.ctx.signal.reason).toMatchObject({ reason: "preempted" });
  calls[0]?.end.reject(new Error("stopped"));
  await world.until(() => other.calls.length === 1);
  other.calls[0]?.end.resolve(1);
});

test("batches: what may have ended two workers does not wait for others", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldBatch({ size: 10, wait: "10m" });
  const producer = await world.app([task]);
  await producer.tasks.enqueue("row", 1);
  for (const _ of ["first", "second"]) {
    const stores: TroubledStore[] = [];
    const decorate = (inner: ConstructorParameters<typeof TroubledStore>[0]) => {
      stores.push(new TroubledStore(inner));
      return stores.at(-1) as TroubledStore;
    };
    const worker = (await world.app([task], { beat: false, decorate })).createWorker();
    await world.drive(worker.start());
    await world.until(() => worker.running === 1);
    for (const store of stores) store.away = true;
    await dropSessions(world, worker.id);
  }
  const startedAt = world.clock.monotonic();
  await producer.createWorker().start();
  await world.until(() => calls.length === 1);
  expect(world.clock.monotonic() - startedAt).toBeLessThan(120_000);
  calls[0]?.end.resolve([1]);
});
