import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { type Part, put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import type { MapOptions } from "../../../src/task/define/steps.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { ADMISSION_KEY } from "../../../src/task/keys/keyspace.ts";
import { stepKey } from "../../../src/task/keys/step-keys.ts";
import { WITH_STEPS } from "../../../src/task/records/task-format.ts";
import { decodeStep } from "../../../src/task/steps/step-record.ts";
import { createWorld, type World } from "../../support/world.ts";

const keysOf = async ({ store }: World, prefix: string) =>
  (await store.range(prefixRange(prefix))).entries.map(({ key }) => key);

const idsBelow = async (app: App, id: string) =>
  (await app.tasks.list({ prefix: `${id}/` })).items.map((task) => task.id);

/** Rows of which a query finds those that are still to be done. */
function table(world: World, count: number) {
  const done: number[] = [];
  let queries = 0;
  return {
    done,
    queries: () => queries,
    async *open() {
      queries += 1;
      const found = Array.from({ length: count }, (_, row) => row);
      for (const row of found.filter((row) => !done.includes(row))) yield row;
    },
    work: defineTask({
      name: "work",
      run: async (row: number) => {
        await world.clock.sleep(1_000);
        done.push(row);
        return row;
      },
    }),
  };
}

test.each<[string, MapOptions]>([
  ["all at once", {}],
  ["five at a time", { open: 5 }],
  ["in chunks, two at a time", { chunk: 3, open: 2 }],
])("map inputs: a query that finds less each time loses no row, %s", async (_, options) => {
  await using world = createWorld();
  const rows = table(world, 40);
  const flow = defineTask({
    name: "flow",
    run: async (_input: undefined, ctx) => (await ctx.map(rows.work, rows.open(), options)).count,
  });
  const app = await world.app([flow, rows.work]);
  await app.createWorker({ concurrency: 4 }).start();
  expect(await world.drive((await flow.delay(undefined, { id: "f" })).result())).toBe(40);
  expect(rows.done.toSorted((a, b) => a - b)).toEqual([...Array(40).keys()]);
  expect(rows.queries()).toBe(1);
  expect(await keysOf(world, "mail/")).toEqual([]);
});

test("map inputs: another list or chunk in a later call of the handler changes nothing", async () => {
  await using world = createWorld();
  const rows = table(world, 0);
  let calls = 0;
  const flow = defineTask({
    name: "flow",
    run: async (_input: undefined, ctx) => {
      calls += 1;
      const list = calls === 1 ? [...Array(20).keys()] : ["x", "y"];
      const chunk = calls === 1 ? { chunk: 2 } : {};
      const made = await ctx.map(rows.work, list as number[], { open: 3, ...chunk });
      return made.toArray();
    },
  });
  const app = await world.app([flow, rows.work]);
  await app.createWorker({ concurrency: 4, awake: 0 }).start();
  const result = await world.drive((await flow.delay(undefined)).result());
  expect(result).toEqual([...Array(20).keys()]);
  expect(calls).toBeGreaterThan(2);
});

test.each<[string, () => Iterable<number>, MapOptions]>([
  ["a list", () => [...Array(10_001).keys()], {}],
  ["a generator", () => Array(10_001).keys(), {}],
  ["chunks", () => [...Array(20_001).keys()], { chunk: 2 }],
])("map inputs: of more than 10,000 out of %s none runs", async (_, inputs, options) => {
  await using world = createWorld();
  const rows = table(world, 0);
  const flow = defineTask({
    name: "flow",
    run: async (_input: undefined, ctx) => void (await ctx.map(rows.work, inputs(), options)),
  });
  const app = await world.app([flow, rows.work]);
  await app.createWorker().start();
  const end = await world.drive((await flow.delay(undefined, { id: "f" })).settle());
  expect(end).toMatchObject({ error: { message: expect.stringMatching(/10000 tasks.*chunk/) } });
  expect(await idsBelow(app, "f")).toEqual([]);
});

test("map inputs: more than 64 MiB are refused with what to do, before anything runs", async () => {
  await using world = createWorld();
  const rows = table(world, 0);
  const flow = defineTask({
    name: "flow",
    run: async (_input: undefined, ctx) => {
      const large = (function* () {
        for (let n = 0; n < 400; n += 1) yield "x".repeat(200_000);
      })();
      await ctx.map(rows.work, large as Iterable<never>);
    },
  });
  const app = await world.app([flow, rows.work]);
  await app.createWorker().start();
  const handle = await flow.delay(undefined, { id: "f" });
  const message = /step work.*67108864 bytes.*335 tasks.*references/;
  expect(await world.drive(handle.settle())).toMatchObject({
    error: { message: expect.stringMatching(message) },
  });
  expect(await idsBelow(app, "f")).toEqual([]);
  await app.tasks.remove("f");
  expect(await keysOf(world, "mail/")).toEqual([]);
});

test("map inputs: what is more than a part is read back, and goes as its tasks begin", async () => {
  await using world = createWorld();
  const size = defineTask({ name: "size", run: (text: string) => text.length });
  const flow = defineTask({
    name: "flow",
    run: async (_input: undefined, ctx) => {
      const texts = Array.from({ length: 900 }, (_, n) => "x".repeat(4_000 + n));
      const sizes = await (await ctx.map(size, texts, { open: 300 })).toArray();
      return sizes.every((one, n) => one === 4_000 + n) && sizes.length;
    },
  });
  const pages = new Set<string>();
  class Noting extends PassingStore {
    override commit(parts: readonly Part[]) {
      const written = parts.flatMap(({ writes }) => writes.map(({ key }) => key));
      for (const key of written.filter((key) => key.startsWith("mail/"))) pages.add(key);
      return super.commit(parts);
    }
  }
  const decorate = (store: Store) => new Noting(store);
  const app = await world.app([flow, size], { decorate });
  await app.createWorker({ concurrency: 100 }).start();
  expect(await world.drive((await flow.delay(undefined, { id: "f" })).result())).toBe(900);
  expect(pages.size).toBeGreaterThan(20);
  expect(await keysOf(world, "mail/")).toEqual([]);
});

test("map inputs: a source that fails is read anew by the task's policy, and begins nothing", async () => {
  await using world = createWorld();
  const rows = table(world, 0);
  const caught: unknown[] = [];
  let reads = 0;
  async function* source() {
    reads += 1;
    for (let n = 0; n < 20; n += 1) {
      // Enough for some of it to be written before.
      if (n === 15 && reads < 3) throw new Error("The cursor is gone.");
      yield reads === 3 && n > 5 ? "short" : "x".repeat(100_000);
    }
  }
  const flow = defineTask({
    name: "flow",
    retry: { attempts: 3, delay: "1s" },
    run: async (_input: undefined, ctx) => {
      try {
        return (await ctx.map(rows.work, source() as AsyncIterable<never>)).count;
      } catch (error) {
        caught.push(error);
        throw error;
      }
    },
  });
  const app = await world.app([flow, rows.work]);
  await app.createWorker().start();
  const handle = await flow.delay(undefined, { id: "f" });
  await world.until(() => reads === 2);
  expect(await idsBelow(app, "f")).toEqual([]);
  expect(await world.drive(handle.result())).toBe(20);
  expect({ reads, caught }).toEqual({ reads: 3, caught: [] });
  expect(await keysOf(world, "mail/")).toEqual([]);
});

test("map inputs: a source that fails for good is a fact until a retry by hand", async () => {
  await using world = createWorld();
  const rows = table(world, 0);
  let broken = true;
  async function* source() {
    yield 1;
    if (broken) throw new FinalError("No such table.");
    yield 2;
  }
  const flow = defineTask({
    name: "flow",
    run: async (_input: undefined, ctx) => {
      const made = await ctx.map(rows.work, source()).catch((error: Error) => error);
      await ctx.sleep("a while", "1m");
      if (made instanceof Error) throw new FinalError("Nothing was done.", { cause: made });
      return made.count;
    },
  });
  const app = await world.app([flow, rows.work]);
  await app.createWorker().start();
  const handle = await flow.delay(undefined, { id: "f" });
  await world.until(async () => (await handle.state()).state === "scheduled");
  // Called anew it must decide as before.
  broken = false;
  expect(await world.drive(handle.settle())).toMatchObject({
    error: { message: "Nothing was done." },
  });
  expect(rows.done).toEqual([]);
  expect(await world.drive((await handle.retry({ force: true })).result())).toBe(2);
});

type End = (app: App, world: World) => unknown;

test.each<[string, object, End, string]>([
  ["a cancel", {}, (app) => app.tasks.cancel("f"), "cancelled"],
  ["a time limit", { timeout: { soft: "20s", hard: "30s" } }, () => {}, "failed"],
  ["the end of its time as a whole", { totalTimeout: "20s" }, () => {}, "failed"],
])("map inputs: %s ends a source that takes for ever, and closes it", async (...given) => {
  const [, options, end, state] = given;
  await using world = createWorld();
  const rows = table(world, 0);
  let closed = 0;
  let read = 0;
  const source = {
    [Symbol.asyncIterator]: () => ({
      next: () => {
        read += 1;
        return read === 1 ? Promise.resolve({ value: 1, done: false }) : new Promise(() => {});
      },
      return: async () => {
        closed += 1;
        return { value: undefined, done: true };
      },
    }),
  };
  const flow = defineTask({
    name: "flow",
    ...options,
    run: async (_input: undefined, ctx) =>
      void (await ctx.map(rows.work, source as unknown as AsyncIterable<number>)),
  });
  const app = await world.app([flow, rows.work]);
  const worker = app.createWorker({ concurrency: 1 });
  await worker.start();
  const handle = await flow.delay(undefined, { id: "f" });
  await world.until(() => read === 2);
  await end(app, world);
  expect(await world.drive(handle.settle())).toMatchObject({ state });
  expect(await idsBelow(app, "f")).toEqual([]);
  expect(closed).toBe(1);
  // Its place is free again.
  expect(await world.drive((await rows.work.delay(5)).result())).toBe(5);
});

test("map inputs: after an early failure a retry by hand goes on with what was decided", async () => {
  await using world = createWorld();
  const rows = table(world, 12);
  let broken = true;
  const picky = rows.work.derive({
    name: "picky",
    run: async (work, row: number, ctx) => {
      if (broken && row === 3) throw new FinalError("Not this one.");
      return work(row, ctx);
    },
  });
  const flow = defineTask({
    name: "flow",
    run: async (_input: undefined, ctx) =>
      (await ctx.map(picky, rows.open(), { open: 2 })).toArray(),
  });
  const app = await world.app([flow, picky]);
  await app.createWorker({ concurrency: 2 }).start();
  const handle = await flow.delay(undefined, { id: "f" });
  expect(await world.drive(handle.settle())).toMatchObject({ state: "failed" });
  await world.clock.advance(60_000);
  broken = false;
  const result = await world.drive((await handle.retry()).result());
  expect(result).toEqual([...Array(12).keys()]);
  expect(rows.done.toSorted((a, b) => a - b)).toEqual([...Array(12).keys()]);
});

/** A flow of five rows at a time, in the middle. */
async function underWay(world: World, list: (ctx: TaskContext) => Iterable<number>) {
  const rows = table(world, 30);
  const flow = defineTask({
    name: "flow",
    run: async (_input: undefined, ctx) =>
      (await ctx.map(rows.work, list(ctx as TaskContext), { open: 5 })).toArray(),
  });
  const app = await world.app([flow, rows.work]);
  const worker = app.createWorker({ concurrency: 5 });
  await worker.start();
  const handle = await flow.delay(undefined, { id: "f" });
  await world.until(() => rows.done.length >= 8);
  await world.drive(worker.stop());
  const key = stepKey("f", "work");
  const entry = await world.store.get(key);
  const record = decodeStep(entry?.value as Uint8Array);
  return { rows, app, handle, key, record };
}

test("map inputs: one that a version began which decides nothing goes on by its list", async () => {
  await using world = createWorld();
  const { rows, app, handle, key, record } = await underWay(world, () => Array(30).keys());
  // As that version writes it.
  const { kind, at, fence, begun } = record;
  const old = put(key, WITH_STEPS.encode({ kind, at, fence, begun }));
  await world.store.commit([{ guards: [], writes: [old] }]);
  await app.createWorker({ concurrency: 5 }).start();
  expect(await world.drive(handle.result())).toEqual([...Array(30).keys()]);
  expect(rows.done).toHaveLength(30);
  expect(await keysOf(world, "mail/")).toEqual([]);
});

test("map inputs: they may be what other steps come to", async () => {
  await using world = createWorld();
  const half = defineTask({ name: "half", run: (n: number) => n / 2 });
  const flow = defineTask({
    name: "flow",
    run: async (_: unknown, ctx) => {
      const first = [8, 4].map((n) => ctx.run(half, n, { as: `first-${n}` }));
      const second = await ctx.map(half, first as unknown as number[], { as: "second" });
      await ctx.sleep("a while", "1m");
      return second.toArray();
    },
  });
  const app = await world.app([flow, half]);
  await app.createWorker().start();
  expect(await world.drive((await flow.delay(undefined)).result())).toEqual([2, 1]);
});

test("map inputs: all get their tasks while the store accepts no new ones", async () => {
  await using world = createWorld();
  const rows = table(world, 6);
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => {
      const made = await ctx.map(rows.work, rows.open(), { chunk: 2, open: 2 });
      return made.count;
    },
  });
  const app = await world.app([flow, rows.work], { beat: false });
  const task = await flow.delay(undefined);
  await world.store.commit([{ guards: [], writes: [put(ADMISSION_KEY, Buffer.from("{}"))] }]);
  await app.createWorker().start();
  expect(await world.drive(task.result())).toBe(6);
  expect(rows.done.toSorted((a, b) => a - b)).toEqual([...Array(6).keys()]);
});

test.each(["1h", 0] as const)(
  "map inputs: an open map takes a retry's list, awake %s",
  async (awake) => {
    await using world = createWorld();
    let list = ["a", "b", "c", "d"];
    const work = defineTask({
      name: "work",
      run: (item: string, ctx) => world.clock.sleep(10_000, ctx.signal).then(() => item),
    });
    const flow = defineTask({
      name: "flow",
      async run(_: undefined, ctx) {
        const check = async () => {
          await ctx.sleep("pause", "15s");
          await ctx.step("check", () => (list[1] === "b" ? Promise.reject(new Error("wrong")) : 1));
        };
        const [results] = await Promise.all([ctx.map(work, list, { open: 1 }), check()]);
        return results;
      },
    });
    await (await world.app([work, flow])).createWorker({ awake }).start();
    const task = await flow.delay(undefined);
    expect(await world.drive(task.settle())).toMatchObject({ state: "failed" });
    await world.clock.advance("1m");
    list = ["a", "d", "b", "c"];
    await task.retry();
    expect(await world.drive(task.result())).toEqual(list);
  },
);
