/** Steps that need what a task above them keeps, and tasks that wait for each other's permits. */
import { expect, test } from "vitest";
import { group } from "../../../src/canvas/index.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { type BaseTask, defineTask } from "../../../src/task/define/task.ts";
import { createWorld, type World } from "../../support/world.ts";
import { byTenant, type Order, permitsIn } from "./support.ts";

const limit = { across: "line", key: byTenant, unfinished: 1 };
const leaf = defineTask<Order, string>({ name: "leaf", limit, run: ({ tenant }) => tenant });

async function startApp(world: World, tasks: readonly BaseTask[]) {
  const app = await world.app(tasks);
  await app.createWorker({ concurrency: 10 }).start();
  return app;
}

test.each<[how: string, run: (order: Order, ctx: TaskContext) => Promise<unknown>]>([
  ["a step", (order, ctx) => ctx.run(leaf, order)],
  ["one of many", (order, ctx) => ctx.map(leaf, [order, order])],
  ["a part of a canvas", (order, ctx) => ctx.run(group({ leaf, same: leaf }), order)],
])("circles: %s cannot need what is kept two levels above", async (_how, run) => {
  await using world = createWorld();
  const middle = defineTask<Order, unknown>({ name: "middle", run });
  const top = defineTask<Order, unknown>({
    name: "top",
    limit,
    run: (order, ctx) => ctx.run(middle, order),
  });
  await startApp(world, [leaf, middle, top]);
  const handle = await top.delay({ tenant: "anna" }, { id: "t1" });
  const end = await world.drive(handle.settle());
  expect(JSON.stringify(end)).toMatch(
    /needs the limit line, which allows 1 .* key anna\. It is held by t1 until/,
  );
  expect(permitsIn(world)).toEqual([]);
});

test("circles: nor can a step that begins by itself, or the chunk of a map", async () => {
  await using world = createWorld();
  const first = defineTask({ name: "first", run: () => 1 });
  const one = { across: "one", unfinished: 1 };
  const next = defineTask<number, number>({ name: "next", limit: one, run: (n) => n });
  const joined = defineTask({
    name: "joined",
    run: (_: unknown, ctx) => ctx.run(next, ctx.run(first)),
  });
  const chunks = defineTask({
    name: "chunks",
    run: async (_: unknown, ctx) => (await ctx.map(next, [1, 2], { chunk: 2 })).count,
  });
  const top = defineTask<boolean, number>({
    name: "top",
    limit: one,
    run: (isChunk, ctx) => ctx.run(isChunk ? chunks : joined, undefined),
  });
  await startApp(world, [first, next, joined, chunks, top]);
  for (const isChunk of [false, true]) {
    const end = await world.drive((await top.delay(isChunk)).settle());
    expect(JSON.stringify(end)).toContain("needs the limit one");
  }
});

test("circles: a step runs where the limit has room for it, or is for another key", async () => {
  await using world = createWorld();
  const middle = defineTask<Order, string>({
    name: "middle",
    run: (order, ctx) => ctx.run(leaf, order),
  });
  const top = defineTask<Order, string>({
    name: "top",
    limit,
    run: ({ tenant }, ctx) => ctx.run(middle, { tenant: tenant === "anna" ? "ben" : tenant }),
  });
  const app = await startApp(world, [leaf, middle, top]);
  expect(await world.drive((await top.delay({ tenant: "anna" })).result())).toBe("ben");
  await world.drive(app.limits.set("line", { key: "carl", unfinished: 2 }));
  expect(await world.drive((await top.delay({ tenant: "carl" })).result())).toBe("carl");
});

test("circles: what was refused is a fact until somebody retries the task", async () => {
  await using world = createWorld();
  const told: string[] = [];
  const top = defineTask<Order, string>({
    name: "top",
    limit,
    run: async (order, ctx) => {
      // Requested first, because a step that answers a failure keeps it through a retry.
      const pause = ctx.sleep("a while", "1m");
      const one = await ctx.run(leaf, order).catch(() => "refused");
      const many = await ctx.map(leaf, [order], { as: "many" }).then(
        () => "done",
        () => "refused",
      );
      told.push(`${one} ${many}`);
      await pause;
      if (one === "refused") throw new Error("The limit is too low.");
      return `${one} ${many}`;
    },
  });
  const app = await startApp(world, [leaf, top]);
  const handle = await top.delay({ tenant: "anna" });
  await world.until(async () => (await handle.state()).state === "scheduled");
  await world.drive(app.limits.set("line", { key: "anna", unfinished: 2 }));
  expect(await world.drive(handle.settle())).toMatchObject({ state: "failed" });
  expect(told).toEqual(["refused refused", "refused refused"]);
  await world.drive(handle.retry());
  expect(await world.drive(handle.result())).toBe("anna done");
});

test("circles: of branches that have one permit each, the last that wants another one is refused", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const two = { across: "two", unfinished: 2 };
  const last = defineTask({ name: "last", limit: two, run: () => "done" });
  const branch = defineTask({
    name: "branch",
    limit: two,
    run: async (pause: string, ctx) => {
      await ctx.sleep("a while", pause as "1s");
      return ctx.run(last);
    },
  });
  const top = defineTask({
    name: "top",
    run: async (_: unknown, ctx) => {
      const branches = ["10s", "20s"].map((pause) => ctx.run(branch, pause, { as: pause }));
      const ends = await Promise.allSettled(branches);
      return ends.map((end) => (end.status === "fulfilled" ? end.value : String(end.reason)));
    },
  });
  await startApp(world, [last, branch, top]);
  const [first, second] = await world.drive((await top.delay(undefined)).result());
  expect(first).toBe("done");
  expect(second).toContain("The tasks holding it are waiting for each other");
});

test("why: branches that have all permits and wait for one more wait for each other", async () => {
  await using world = createWorld();
  const two = { across: "two", unfinished: 2 };
  const last = defineTask({ name: "last", limit: two, run: () => 1 });
  const branch = defineTask({
    name: "branch",
    limit: two,
    run: async (_: unknown, ctx) => {
      await ctx.sleep("until both have begun", "1s");
      return ctx.run(last);
    },
  });
  const top = defineTask({
    name: "top",
    run: (_: unknown, ctx) =>
      ctx.all([ctx.run(branch, 0, { as: "a" }), ctx.run(branch, 0, { as: "b" })]),
  });
  const app = await startApp(world, [last, branch, top]);
  const handle = await top.delay(undefined, { id: "t1" });
  const why = async (id: string) => (await world.drive(app.tasks.why(id))).reasons[0];
  await world.until(async () => (await app.tasks.list({ state: "pending" })).items.length === 2);
  // Their handlers have fallen asleep.
  await world.clock.advance(6_000);
  expect(await why("t1/a/last")).toMatchObject({
    text: expect.stringContaining("are waiting for this task"),
    remedy: "etask limits set two --unfinished 3",
  });
  await world.drive(app.limits.set("two", { unfinished: 3 }));
  expect(await world.drive(handle.result())).toEqual([1, 1]);
});

test("why: two workflows that wait for each other's permits; one that only waits", async () => {
  await using world = createWorld();
  const step = (name: string) =>
    defineTask({ name: `${name}-step`, limit: { across: name, unfinished: 1 }, run: () => 1 });
  const [left, right] = [step("left"), step("right")];
  const whole = (name: string, other: BaseTask<unknown, number>) =>
    defineTask({
      name,
      limit: { across: name, unfinished: 1 },
      run: async (_: unknown, ctx) => {
        await ctx.sleep("until both have begun", "1s");
        return ctx.run(other, undefined);
      },
    });
  const wholes = [whole("left", right), whole("right", left)];
  const app = await startApp(world, [left, right, ...wholes]);
  const textOf = async (id: string) => (await world.drive(app.tasks.why(id))).reasons[0].text;
  await wholes[0]?.delay(undefined, { id: "l" });
  await left.delay(undefined, { id: "waits" });
  await world.until(async () => (await app.tasks.list({ state: "pending" })).items.length === 1);
  expect(await textOf("waits")).not.toContain("Deadlock");
  await wholes[1]?.delay(undefined, { id: "r" });
  await world.until(async () => (await app.tasks.list({ state: "pending" })).items.length === 3);
  await world.clock.advance(6_000);
  expect(await textOf("l/right-step")).toContain("are waiting for this task");
});
