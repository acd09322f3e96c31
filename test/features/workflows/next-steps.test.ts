import { expect, test } from "vitest";
import { chain, group } from "../../../src/canvas/index.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { holdStore } from "../../support/held-store.ts";
import { OvertakenStore } from "../../support/overtaken-store.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

const increase = defineTask({ name: "increase", run: (n: number) => n + 1 });
const sum = defineTask({
  name: "sum",
  run: (parts: { readonly a: number; readonly b: number }) => parts.a + parts.b,
});

/** Runs a handler with steps and counts how often it is called. */
async function calls(run: (input: unknown, ctx: TaskContext) => Promise<unknown>) {
  const world = createWorld();
  let count = 0;
  const task = defineTask<unknown, unknown>({
    name: "task",
    run: (input, ctx) => {
      count += 1;
      return run(input, ctx);
    },
  });
  const app = await world.app([task, increase, sum]);
  await app.createWorker({ concurrency: 4, awake: 0 }).start();
  const handle = await task.delay(undefined, { id: "t" });
  const end = await world.drive(handle.settle());
  return { world, app, handle, end, calls: () => count };
}

test("next steps: what is given the result of another one begins without its task", async () => {
  const {
    world,
    end,
    calls: count,
  } = await calls((_, ctx) => {
    let result = ctx.run(increase, 0, { as: "0" });
    for (let n = 1; n < 10; n += 1) result = ctx.run(increase, result, { as: String(n) });
    return result;
  });
  await using _ = world;
  expect(end).toMatchObject({ state: "succeeded", result: 10 });
  expect(count()).toBe(2);
});

test("next steps: one waits for several others, whichever of them ends last", async () => {
  const {
    world,
    end,
    calls: count,
  } = await calls((_, ctx) => {
    const first = ctx.run(increase, 0, { as: "first" });
    const both = ctx.all({
      a: ctx.run(increase, first, { as: "a" }),
      b: ctx.run(increase, first, { as: "b" }),
    });
    return ctx.run(sum, both);
  });
  await using _ = world;
  expect(end).toMatchObject({ state: "succeeded", result: 4 });
  expect(count()).toBe(2);
});

test.each([
  ["a", "b"],
  ["b", "a"],
] as const)(
  "next steps: one begins if %s and %s end at once on two workers",
  async (slow, fast) => {
    await using world = createWorld();
    const parts = {
      a: defineHeldTask("a", { queue: "a" }),
      b: defineHeldTask("b", { queue: "b" }),
    };
    const join = defineTask({ name: "join", run: (results: unknown) => results });
    const flow = defineTask({
      name: "flow",
      run: (_: undefined, ctx) =>
        ctx.run(
          join,
          ctx.all([ctx.run(parts.a.task, undefined), ctx.run(parts.b.task, undefined)]),
        ),
    });
    const held = holdStore(OvertakenStore);
    const tasks = [flow, join, parts.a.task, parts.b.task];
    const app = await world.app(tasks, { decorate: held.decorate });
    for (const queue of ["default", "a", "b"]) {
      await app.createWorker({ queues: [queue], awake: 0 }).start();
    }
    await flow.delay(undefined, { id: "t" });
    await world.clock.advance(1_000);
    held.store.before(`task/t/${slow}#state`, () => {
      parts[fast].calls[0]?.end.resolve(fast);
      return app.tasks.handle(`t/${fast}`).settle();
    });
    parts[slow].calls[0]?.end.resolve(slow);
    await world.clock.advance(3_000);
    expect(held.store.wasOvertaken).toBe(true);
    expect(await app.tasks.get("t")).toMatchObject({ state: "succeeded", result: ["a", "b"] });
  },
);

test("next steps: a failure on the way is thrown, and a retry goes on from there", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  let broken = true;
  const part = (name: string) =>
    defineTask({
      name,
      run: (given: string) => {
        ran.push(name);
        if (broken && name === "b") throw new FinalError("no b yet");
        return `${given}${name}`;
      },
    });
  const [a, b, c, d] = [part("a"), part("b"), part("c"), part("d")] as const;
  const app = await world.app([a, b, c, d]);
  await app.createWorker().start();
  const handle = await chain(a, b, c, d).delay("", { id: "w" });
  const end = await world.drive(handle.settle());
  expect(end).toMatchObject({ state: "failed", error: { message: expect.stringMatching("no b") } });
  expect(await app.tasks.get("w/3.c")).toBeUndefined();
  broken = false;
  expect(await world.drive((await handle.retry()).result())).toBe("abcd");
  expect(ran).toEqual(["a", "b", "b", "c", "d"]);
});

test("next steps: a large result goes the long way", async () => {
  await using world = createWorld();
  const large = defineTask({ name: "large", run: (n: number) => "x".repeat(n) });
  const length = defineTask({ name: "length", run: (text: string) => text.length });
  const app = await world.app([large, length, increase]);
  await app.createWorker().start();
  const handle = await chain(large, length, increase).delay(100_000);
  expect(await world.drive(handle.result())).toBe(100_001);
});

test("next steps: nobody's promise is no input", async () => {
  const { world, end } = await calls((_, ctx) => ctx.run(increase, Promise.resolve(1)));
  await using _ = world;
  expect(end).toMatchObject({ error: { message: expect.stringMatching(/Await it/) } });
});

test("next steps: a canvas of tasks is played by two calls", async () => {
  await using world = createWorld();
  let calls = 0;
  const app = await world.app([increase, sum], {
    middleware: [
      {
        run: (attempt, next) => {
          if (attempt.name === "etask.canvas") calls += 1;
          return next();
        },
      },
    ],
  });
  await app.createWorker({ concurrency: 4 }).start();
  const diamond = chain(increase, group({ a: chain(increase, increase), b: increase }), sum);
  expect(await world.drive((await diamond.delay(0)).result())).toBe(5);
  expect(calls).toBe(2);
});
