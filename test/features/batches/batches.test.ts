import { expect, test } from "vitest";
import { type BatchContext, batched } from "../../../src/task/define/batch.ts";
import { retryAt, snooze } from "../../../src/task/define/outcome.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { defineHeldBatch } from "../../support/batches.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

const upTo = (count: number) => Array.from({ length: count }, (_, index) => index);

test("batches: one call for many tasks, each with its own result", async () => {
  await using world = createWorld();
  const calls: number[][] = [];
  const task = batched({ name: "row" }, { size: 100 }, (rows: number[]) => {
    calls.push(rows);
    return rows.map((row) => ({ id: row * 10 }));
  });
  const app = await world.app([task]);
  const handles = await task.delayMany(upTo(250));
  await app.createWorker({ concurrency: 1 }).start();
  const results = await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(results).toEqual(upTo(250).map((row) => ({ id: row * 10 })));
  expect(calls.map(({ length }) => length)).toEqual([100, 100, 50]);
  expect(calls.flat()).toEqual(upTo(250));
});

test("batches: what has come is run when the first has waited long enough", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldBatch({ size: 10, wait: "1s" });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 2 }).start();
  await task.delay(1);
  await world.clock.advance(600);
  await task.delay(2);
  await world.clock.advance(390);
  expect(calls).toEqual([]);
  await world.clock.advance(100);
  expect(calls).toMatchObject([{ inputs: [1, 2] }]);
  expect(calls[0]?.ctx.tasks).toMatchObject([
    { name: "row", attempt: 1, headers: {}, queue: "default" },
    { name: "row", attempt: 1, headers: {}, queue: "default" },
  ]);
  calls[0]?.end.resolve(["a", "b"]);
});

test("batches: one has one place, and no more tasks are taken than fit on all places", async () => {
  await using world = createWorld();
  const { task, calls, sizes } = defineHeldBatch({ size: 20 });
  const other = defineHeldTask("other", { queue: "others" });
  const app = await world.app([task, other.task]);
  const handles = await task.delayMany(upTo(100));
  const worker = app.createWorker({ concurrency: 3, queues: ["default", "others"] });
  await worker.start();
  await world.until(() => calls.length === 3);
  await other.task.delay();
  await world.clock.advance(10_000);
  expect(sizes()).toEqual([20, 20, 20]);
  expect([worker.running, other.calls.length]).toEqual([60, 0]);
  calls[0]?.end.resolve(upTo(20));
  await world.until(() => other.calls.length === 1);
  for (const { end } of calls) end.resolve(upTo(20));
  await world.until(() => calls.length === 5);
  for (const { end } of calls) end.resolve(upTo(20));
  other.calls[0]?.end.resolve(1);
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  await world.until(() => worker.running === 0);
  expect(sizes()).toEqual([20, 20, 20, 20, 20]);
});

test("batches: the limit of a queue counts one as one", async () => {
  await using world = createWorld();
  const { task, calls, sizes } = defineHeldBatch({ size: 10 });
  const app = await world.app([task]);
  await app.queues.set("default", { concurrency: 1 });
  await task.delayMany(upTo(25));
  await app.createWorker({ concurrency: 5 }).start();
  for (const count of [1, 2, 3]) {
    await world.until(() => calls.length === count);
    await world.clock.advance(1_000);
    expect(calls).toHaveLength(count);
    calls.at(-1)?.end.resolve(calls.at(-1)?.inputs as number[]);
  }
  expect(sizes()).toEqual([10, 10, 5]);
});

test("batches: one does not wait for tasks that its own permits keep out", async () => {
  await using world = createWorld();
  const sizes: number[] = [];
  const task = batched(
    { name: "row", limit: { key: (customer: string) => customer, running: 2 } },
    { size: 10, wait: "1m" },
    (rows: string[]) => {
      sizes.push(rows.length);
      return rows;
    },
  );
  const app = await world.app([task]);
  const handles = await task.delayMany(["a", "a", "a", "a", "a", "b"]);
  await app.createWorker({ concurrency: 1 }).start();
  const all = Promise.all(handles.slice(0, 4).map((handle) => handle.result()));
  const startedAt = world.clock.now();
  await world.drive(all);
  expect(world.clock.now() - startedAt).toBeLessThan(1_000);
  expect(sizes).toEqual([3, 2]);
  // Nobody waits for what the last one has.
  await world.clock.advance(30_000);
  expect(sizes).toEqual([3, 2]);
  await world.drive(task.delayMany(["a", "a"]));
  await world.until(() => sizes.length === 3);
  expect(world.clock.now() - startedAt).toBeLessThan(32_000);
});

test("batches: one that gathers takes nothing from a queue that is paused", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldBatch({ size: 3, wait: "10s" });
  const app = await world.app([task]);
  const worker = app.createWorker({ concurrency: 2 });
  await worker.start();
  await task.delay(1);
  await world.until(() => worker.running === 1);
  await app.queues.pause("default");
  await task.delayMany([2, 3, 4]);
  await world.until(() => calls.length === 1);
  expect(calls[0]?.inputs).toEqual([1]);
  await app.queues.resume("default");
  await world.until(() => calls.length === 2);
  expect(calls[1]?.inputs).toEqual([2, 3, 4]);
  calls[0]?.end.resolve([1]);
  calls[1]?.end.resolve([2, 3, 4]);
});

test("batches: each output is what a handler of that task alone would have ended with", async () => {
  await using world = createWorld();
  const seen: number[][] = [];
  const task = batched(
    { name: "row", retry: { attempts: 3, delay: "10s", jitter: "none" } },
    { size: 6 },
    (rows: number[], ctx) => {
      seen.push(rows);
      const again = ctx.tasks.map(({ attempt }) => attempt > 1);
      return rows.map((row, index) => {
        if (row === 1) return new FinalError("never");
        if (again[index] || row === 0) return `row ${row}`;
        if (row === 2) return new Error("not yet");
        if (row === 3) return retryAt("1m", "later");
        return row === 4 ? snooze("5m", "a lock") : Promise.reject(new Error("rejected"));
      });
    },
  );
  const app = await world.app([task]);
  const handles = await task.delayMany(upTo(6));
  await app.createWorker().start();
  await world.until(async () => (await handles[4]?.state())?.state === "scheduled");
  const states = await Promise.all(handles.map((handle) => handle.state()));
  expect(states).toMatchObject([
    { state: "succeeded", result: "row 0" },
    { state: "failed", attempt: 1, error: { message: "never" } },
    { state: "scheduled", attempt: 1 },
    { state: "scheduled", attempt: 1 },
    { state: "scheduled", attempt: 0, waitsFor: "a lock" },
    { state: "scheduled", attempt: 1 },
  ]);
  await world.until(async () => (await handles[3]?.state())?.state === "succeeded");
  // Two that failed together are together again.
  expect(seen.slice(1)).toEqual([[2, 5], [3]]);
});

test.each([
  ["a list that is too short", () => [1], /row.*2 inputs.*2 outputs.*a list of 1/],
  ["no list", () => undefined as never, /row.*2 inputs.*2 outputs.*undefined/],
])("batches: %s fails all at once", async (_what, handler, message) => {
  await using world = createWorld();
  const task = batched<number, number[]>(
    { name: "row", retry: { attempts: 3 } },
    { size: 2 },
    handler,
  );
  const app = await world.app([task]);
  const handles = await task.delayMany([1, 2]);
  await app.createWorker().start();
  for (const handle of handles) {
    await world.drive(handle.settle());
    const error = { message: expect.stringMatching(message) as string };
    expect(await handle.state()).toMatchObject({ state: "failed", attempt: 1, error });
  }
});

test("batches: a throw is that of each, tried again by its own policy", async () => {
  await using world = createWorld();
  const calls: number[][] = [];
  const task = batched(
    { name: "row", retry: { attempts: 2, delay: "1s" } },
    { size: 3 },
    (rows: number[]) => {
      calls.push(rows);
      if (calls.length === 1) throw new Error("the database is away");
      return rows;
    },
  ).derive({
    mapError: (error, ctx) => new Error(`${ctx.id}: ${(error as Error).message}`),
  });
  const app = await world.app([task]);
  const ends = [task.delay(0, { id: "a" }), task.delay(1, { id: "b", retry: { attempts: 1 } })];
  const [a, b] = await Promise.all(ends);
  await app.createWorker().start();
  expect(await world.drive((a as NonNullable<typeof a>).result())).toBe(0);
  expect(await b?.state()).toMatchObject({
    state: "failed",
    error: { message: "b: the database is away" },
  });
  expect(calls).toEqual([[0, 1], [0]]);
});

test("batches: a task whose input does not fit is not in the call", async () => {
  await using world = createWorld();
  const seen: number[][] = [];
  const row = defineTask({ name: "row", run: (input: number) => input });
  const task = batched(row, { size: 3 }, (rows) => {
    seen.push(rows);
    return rows;
  }).derive({
    run: (base, input: number, ctx) => {
      if (input === 2) throw new FinalError("two");
      return base(input * 2, ctx);
    },
  });
  const app = await world.app([task]);
  const handles = await task.delayMany([1, 2, 3]);
  await app.createWorker().start();
  const ends = await world.drive(Promise.all(handles.map((handle) => handle.settle())));
  expect(ends).toMatchObject([{ result: 2 }, { state: "failed" }, { result: 6 }]);
  expect(seen).toEqual([[2, 6]]);
});

test("batches: what lets only a few attempts pass at a time holds nobody up for ever", async () => {
  await using world = createWorld();
  const sizes: number[] = [];
  const task = batched({ name: "row" }, { size: 4 }, (rows: number[]) => {
    sizes.push(rows.length);
    return rows;
  });
  let inside = 0;
  const left: (() => void)[] = [];
  const app = await world.app([task], {
    middleware: [
      {
        run: async (_attempt, next) => {
          if (inside === 2) await new Promise<void>((resolve) => left.push(resolve));
          inside += 1;
          await next();
          inside -= 1;
          left.shift()?.();
        },
      },
    ],
  });
  const handles = await task.delayMany([1, 2, 3, 4]);
  await app.createWorker({ concurrency: 1 }).start();
  const results = await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(results).toEqual([1, 2, 3, 4]);
  expect(sizes[0]).toBe(2);
});

test.each([
  ["the batch", (ctx: BatchContext) => ctx],
  ["one of its tasks", (ctx: BatchContext) => ctx.tasks[0]],
])("batches: a step of %s is an error", async (_what, of) => {
  await using world = createWorld();
  const task = batched<number, unknown[]>(
    { name: "row", retry: { attempts: 3 } },
    { size: 1 },
    async (_, ctx) => [
      await (of(ctx) as unknown as { step(name: string, work: () => void): unknown }).step(
        "one",
        () => {},
      ),
    ],
  );
  const app = await world.app([task]);
  await app.createWorker().start();
  const handle = await task.delay(1);
  await world.drive(handle.settle());
  const error = {
    code: "STEP_MISUSED",
    message: expect.stringMatching("cannot use steps") as string,
  };
  expect(await handle.state()).toMatchObject({ state: "failed", attempt: 1, error });
});

test("batches: as a step of a workflow, for each input or in chunks", async () => {
  await using world = createWorld();
  const sizes: number[] = [];
  const row = batched({ name: "row" }, { size: 5 }, (rows: number[]) => {
    sizes.push(rows.length);
    return rows;
  });
  const flow = defineTask({
    name: "flow",
    run: async (chunk: number, ctx) => {
      const rows = await ctx.map(row, upTo(10), { chunk });
      return await rows.toArray();
    },
  });
  const app = await world.app([row, flow]);
  await app.createWorker().start();
  expect(await world.drive((await flow.delay(1)).result())).toEqual(upTo(10));
  expect(sizes).toEqual([5, 5]);
  expect(await world.drive((await flow.delay(10)).result())).toEqual(upTo(10));
});

test("batches: a worker takes no more than it has places for, so that others get their share", async () => {
  await using world = createWorld();
  const apps = [defineHeldBatch({ size: 50 }), defineHeldBatch({ size: 50 })];
  for (const { task } of apps) {
    const app = await world.app([task]);
    await app.createWorker({ concurrency: 1 }).start();
  }
  await apps[1]?.task.delayMany(upTo(200));
  await world.until(() => apps.every(({ calls }) => calls.length === 1));
  await world.clock.advance(5_000);
  expect(apps.map(({ sizes }) => sizes())).toEqual([[50], [50]]);
  for (const { calls } of apps) calls[0]?.end.resolve(upTo(50));
  await world.until(() => apps.every(({ calls }) => calls.length === 2));
  for (const { calls } of apps) calls[1]?.end.resolve(upTo(50));
});
