/** When `ctx.idempotencyKey` and the `id` of a step stay, and when they are new. */
import { expect, test } from "vitest";
import { chain, group } from "../../../src/canvas/index.ts";
import { batched } from "../../../src/task/define/batch.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import type { Middleware } from "../../../src/task/define/middleware.ts";
import { again } from "../../../src/task/define/outcome.ts";
import type { UndoContext } from "../../../src/task/define/steps.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { runHandler } from "../../../src/testing/run-handler.ts";
import { createWorld } from "../../support/world.ts";
import { KEY_A, KEY_B, withKeys } from "../encryption/keys.ts";

const UUID = /^[\da-f]{8}-[\da-f]{4}-8[\da-f]{3}-8[\da-f]{3}-[\da-f]{12}$/;
const twice = { attempts: 2, backoff: "immediate" } as const;

/** The keys as letters in the order of their first use, such as `"aab"`. */
function pattern(keys: readonly string[]): string {
  for (const key of keys) expect(key).toMatch(UUID);
  const distinct = [...new Set(keys)];
  return keys.map((key) => String.fromCharCode(97 + distinct.indexOf(key))).join("");
}

/** A task that notes its key and always fails, in two attempts. */
function failing(keys: string[]) {
  return defineTask({
    name: "pay",
    retry: twice,
    run: (_input: unknown, ctx) => {
      keys.push(ctx.idempotencyKey);
      throw new Error("declined");
    },
  });
}

async function started(tasks: readonly RegisteredTask[], options = {}) {
  const world = createWorld();
  const app = await world.app(tasks, options);
  await app.createWorker().start();
  return Object.assign(world, { tasks: app.tasks });
}

test("keys: a task keeps its key until its input changes, and gets none back", async () => {
  const keys: string[] = [];
  const pay = failing(keys);
  await using world = await started([pay]);
  const handle = await pay.delay("A");
  for (const options of [{}, { input: "A" }, { input: "B" }, { input: "A" }]) {
    await world.drive(handle.settle());
    await handle.retry(options);
  }
  await world.drive(handle.settle());
  expect(pattern(keys)).toBe("aaaaaabbcc");
});

const STARTS = {
  child: (ctx: TaskContext, pay: ReturnType<typeof failing>) => ctx.run(pay, 5),
  map: (ctx: TaskContext, pay: ReturnType<typeof failing>) => ctx.map(pay, [5]),
  chunk: (ctx: TaskContext, pay: ReturnType<typeof failing>) => ctx.map(pay, [5], { chunk: 2 }),
  canvas: (ctx: TaskContext, pay: ReturnType<typeof failing>) => ctx.run(chain(pay, pay), 5),
};

test.each(Object.entries(STARTS))(
  "keys: a %s, through its workflow's runs",
  { tags: "long" },
  async (_, start) => {
    const keys: string[] = [];
    const pay = failing(keys);
    const order = defineTask({
      name: "order",
      run: async (_input: string, ctx) => {
        await ctx.step("first", () => 1);
        await start(ctx, pay);
      },
    });
    await using world = await started([order, pay]);
    const handle = await order.delay("A", { id: "order-1" });
    for (const options of [{}, { from: "first" }, {}, { input: "B" }, { input: "A" }]) {
      await world.drive(handle.settle());
      await world.drive(handle.retry({ ...options, force: true }));
    }
    await world.drive(handle.settle());
    await world.drive(world.tasks.remove("order-1"));
    await world.drive((await order.delay("A", { id: "order-1" })).settle());
    expect(pattern(keys)).toBe("aaaabbbbccddee");
  },
);

test("keys: a step gets none back with an earlier input of its workflow", async () => {
  const keys: string[] = [];
  const order = defineTask({
    name: "order",
    retry: twice,
    run: (_input: string, ctx) =>
      ctx.step("pay", ({ id }) => {
        keys.push(id);
        throw new Error("declined");
      }),
  });
  await using world = await started([order]);
  const handle = await order.delay("A");
  for (const options of [{}, { input: "B" }, { input: "A" }, { input: "B" }]) {
    await world.drive(handle.settle());
    await world.drive(handle.retry(options));
  }
  await world.drive(handle.settle());
  expect(pattern(keys)).toBe("aaaabbccdd");
});

test("keys: an edit between two attempts gives a new one each time", async () => {
  const keys: string[] = [];
  const pay = failing(keys).derive({ retry: { attempts: 4, backoff: "constant", delay: "1m" } });
  await using world = await started([pay]);
  const handle = await pay.delay("A");
  for (const [index, input] of ["A", "B", "A"].entries()) {
    await world.until(() => keys.length > index);
    await world.clock.advance(100);
    await handle.edit(input);
  }
  await world.drive(handle.settle());
  expect(pattern(keys)).toBe("aabc");
});

test("keys: when one input of a chunk is corrected, the others keep theirs", async () => {
  const keys: string[][] = [[], []];
  const pay = defineTask({
    name: "pay",
    run: ({ to }: { to: number; iban: string }, ctx) => {
      keys[to]?.push(ctx.idempotencyKey);
      if (to === 1) throw new FinalError("declined");
    },
  });
  const ibans = ["paid", "A"];
  const payroll = defineTask({
    name: "payroll",
    run: async (_: undefined, ctx) => {
      const inputs = ibans.map((iban, to) => ({ to, iban }));
      await ctx.map(pay, inputs, { chunk: 2 });
    },
  });
  await using world = await started([payroll, pay]);
  const handle = await payroll.delay(undefined);
  for (const iban of ["B", "B", "A"]) {
    await world.drive(handle.settle());
    ibans[1] = iban;
    await world.drive(handle.retry());
  }
  await world.drive(handle.settle());
  expect(keys.map(pattern)).toEqual(["aaa", "abbc"]);
});

test("keys: equal inputs of a map, a chunk, a group and a batch have one each", async () => {
  const one = defineTask({ name: "one", run: (_n: number, ctx) => ctx.idempotencyKey });
  const many = batched<number, string[]>({ name: "many" }, { size: 2 }, (_inputs, { tasks }) =>
    tasks.map((task) => task.idempotencyKey),
  );
  const all = defineTask({
    name: "all",
    run: async (_: undefined, ctx) => [
      ctx.idempotencyKey,
      ...(await (await ctx.map(one, [1, 1], { as: "map" })).toArray()),
      ...(await (await ctx.map(one, [1, 1, 1], { as: "chunks", chunk: 2 })).toArray()),
      ...Object.values(await ctx.run(group({ a: one, b: one }), 1)),
      ...(await (await ctx.map(many, [1, 1])).toArray()),
    ],
  });
  await using world = await started([all, one, many]);
  expect(pattern(await world.drive((await all.delay(undefined)).result()))).toBe("abcdefghij");
});

test("keys: each round has its own, also with the same input", async () => {
  const keys: string[] = [];
  const loop = defineTask({
    name: "loop",
    run: (input: number, ctx) => (keys.push(ctx.idempotencyKey) < 3 ? again(input) : "done"),
  });
  await using world = await started([loop]);
  await world.drive((await loop.delay(1)).result());
  expect(pattern(keys)).toBe("abc");
});

test("keys: a workflow keeps its own through an undo and a retry from a step", async () => {
  const keys: string[] = [];
  const order = defineTask({
    name: "order",
    run: async (_: undefined, ctx) => {
      await ctx.step("pay", () => keys.push(ctx.idempotencyKey), { undo: () => {} });
      throw new FinalError("no carrier");
    },
  });
  await using world = await started([order]);
  const handle = await order.delay(undefined);
  await world.drive(handle.settle());
  await world.drive((await handle.retry({ from: "pay" })).settle());
  expect(pattern(keys)).toBe("aa");
});

test("keys: an undo is told that of its step, with or without a result", async () => {
  const keys: string[] = [];
  const undo = (_result: unknown, step: UndoContext) => void keys.push(step.stepIdempotencyKey);
  const pay = failing(keys);
  const book = defineTask({ name: "book", run: (_: number, ctx) => keys.push(ctx.idempotencyKey) });
  const order = defineTask({
    name: "order",
    run: async (_: undefined, ctx) => {
      await ctx.step("reserve", ({ id }) => keys.push(id), { undo });
      await ctx.run(book, 1, { undo });
      await ctx.run(pay, 5, { undo, undoIfUnsure: true });
    },
  });
  await using world = await started([order, book, pay], withKeys(KEY_A));
  await world.drive((await order.delay(undefined)).settle());
  expect(pattern(keys)).toBe("abcccba");
});

test("keys: middleware sees the handler's, also when a definition is applied late", async () => {
  const keys: string[] = [];
  const pay = failing(keys).derive({ tags: ["late"] });
  const noting: Middleware = {
    run: (attempt, next) => {
      keys.push(attempt.idempotencyKey);
      return next();
    },
  };
  await using world = await started([pay], { middleware: [noting] });
  const producer = await world.app();
  await world.drive((await producer.tasks.enqueue("pay", 1)).settle());
  expect(pattern(keys)).toBe("aaaa");
});

test.each([10, 100_000])("keys: a new key of the codec changes none (%i bytes)", async (bytes) => {
  const keys: string[] = [];
  const pay = failing(keys);
  await using world = createWorld();
  const before = await world.app([pay], withKeys(KEY_A));
  const worker = before.createWorker();
  await worker.start();
  const handle = await pay.delay("x".repeat(bytes));
  await world.drive(handle.settle());
  await world.drive(worker.stop());
  const after = await world.app([failing(keys)], withKeys(KEY_B, KEY_A));
  await after.createWorker().start();
  await world.drive((await after.tasks.handle(handle.id).retry()).settle());
  expect(pattern(keys)).toBe("aaaa");
});

/** Changes its input between two reads of its own key, and between two tries of a step. */
const changing = defineTask({
  name: "changing",
  retry: twice,
  async run(input: { n: number }, ctx) {
    const keys = [ctx.idempotencyKey];
    await ctx.step("change", (step) => {
      keys.push(step.id);
      input.n += 1;
      keys.push(step.id, ctx.idempotencyKey);
      return keys;
    });
    return ctx.step("tell", () => keys);
  },
});

test("keys: a handler that changes its input changes none", async () => {
  await using world = await started([changing]);
  expect(pattern(await world.drive((await changing.delay({ n: 1 })).result()))).toBe("abba");
  expect(pattern(await runHandler(changing, { n: 1 }))).toBe("abba");
});

test("keys: runHandler takes one", async () => {
  const [key] = await runHandler(changing, { n: 1 }, { idempotencyKey: "given" });
  expect(key).toBe("given");
});
