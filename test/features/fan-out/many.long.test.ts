import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

const double = defineTask({ name: "double", run: (n: number) => n * 2 });

test("many: one task for each input, and results in their order", async () => {
  await using world = createWorld();
  let calls = 0;
  const sum = defineTask({
    name: "sum",
    run: async (count: number, ctx) => {
      calls += 1;
      const doubled = await ctx.map(double, Array(count).keys());
      let total = 0;
      for await (const one of doubled) total += one;
      return { total, count: doubled.count, failed: doubled.failed };
    },
  });
  const app = await world.app([sum, double]);
  await app.createWorker({ concurrency: 20 }).start();
  const results = await world.drive((await sum.delay(2_000)).result());
  expect(results).toEqual({ total: 3_998_000, count: 2_000, failed: 0 });
  expect(calls).toBeLessThan(20);
  expect(await world.drive((await sum.delay(0)).result())).toMatchObject({ total: 0, count: 0 });
});

test("many: a handler may return the results as they are, and the list arrives", async () => {
  await using world = createWorld();
  const all = defineTask({ name: "all", run: (n: number, ctx) => ctx.map(double, [n, n + 1]) });
  const later = defineTask({
    name: "later",
    run: async (n: number, ctx) => {
      await ctx.run(double, n);
      return ctx.map(double, [n], { as: "one" });
    },
  });
  const chunks = defineTask({
    name: "chunks",
    run: (n: number, ctx) => ctx.map(all, [n, n], { chunk: 2 }),
  });
  const within = defineTask({
    name: "within",
    run: async (n: number, ctx) => ({ all: await ctx.map(double, [n]) }),
  });
  const app = await world.app([double, all, later, chunks, within]);
  await app.createWorker().start();
  const doubled: number[] = await world.drive((await all.delay(1)).result());
  expect(doubled).toEqual([2, 4]);
  expect(await world.drive((await later.delay(1)).result())).toEqual([2]);
  expect(await world.drive((await chunks.delay(1)).result())).toEqual([doubled, doubled]);
  await expect(world.drive((await within.delay(1)).result())).rejects.toThrow("toArray()");
});

test("many: only so many are open, and failures can be collected", async () => {
  await using world = createWorld();
  let running = 0;
  let most = 0;
  const picky = defineTask({
    name: "picky",
    run: async (n: number) => {
      running += 1;
      most = Math.max(most, running);
      await world.clock.sleep(10);
      running -= 1;
      if (n % 10 === 3) throw new Error(`not ${n}`);
      return n;
    },
  });
  const all = defineTask({
    name: "all",
    run: async (_input, ctx) => {
      const made = await ctx.map(picky, Array(40).keys(), { open: 5, failures: "collect" });
      const failures: string[] = [];
      for await (const { id, cause } of made.failures()) failures.push(`${id} ${cause}`);
      return { results: await made.toArray(), failures };
    },
  });
  const app = await world.app([all, picky]);
  await app.createWorker({ concurrency: 20 }).start();
  const { results, failures } = await world.drive(
    (await all.delay(undefined, { id: "a" })).result(),
  );
  expect(results).toHaveLength(36);
  expect(failures[0]).toBe("a/picky.00003 Error: not 3");
  expect(failures).toHaveLength(4);
  expect(most).toBeLessThanOrEqual(5);
});

test.each([
  [2, "5s"],
  [2, 0],
  [10_000, "5s"],
] as const)(
  "many: after a failure none starts, and the step fails when the others have ended (open %i, awake %s)",
  async (open, awake) => {
    await using world = createWorld();
    const [began, ended]: [number[], number[]] = [[], []];
    const slow = defineTask({
      name: "slow",
      queue: "slow",
      run: async (n: number, ctx) => {
        began.push(n);
        await world.clock.sleep(n === 1 ? 1_000 : 60_000, ctx.signal);
        if (n === 1) throw new Error("no");
        ended.push(n);
      },
    });
    const all = defineTask({
      name: "all",
      run: async (_input, ctx) => ctx.map(slow, Array(8).keys(), { open }),
    });
    const app = await world.app([all, slow]);
    await app.createWorker({ awake }).start();
    await app.createWorker({ queues: ["slow"], concurrency: 2 }).start();
    const end = await world.drive((await all.delay(undefined, { id: "a" })).settle());
    expect(end).toMatchObject({ state: "failed", error: { message: expect.stringMatching("no") } });
    expect(ended).toEqual(began.filter((n) => n !== 1));
    // A task that exists already may get the free slot before the workflow hears of the failure.
    expect(began.length).toBeLessThanOrEqual(open === 2 ? 2 : 3);
    expect(ended).toContain(0);
  },
);

test.each([
  [2, "5s"],
  [2, 0],
  [20, "5s"],
  [20, 0],
] as const)(
  "many: any end makes room for the next task (open %i, awake %s)",
  async (open, awake) => {
    await using world = createWorld();
    let done = 0;
    const node = defineTask({
      name: "node",
      run: async (n: number, ctx) => {
        // All but one of the first ones are slow.
        await world.clock.sleep(n < open - 1 ? 3_000_000 : 10_000, ctx.signal);
        done += 1;
      },
    });
    const rollout = defineTask({
      name: "rollout",
      run: (_: undefined, ctx) => ctx.map(node, Array(open + 9).keys(), { open }),
    });
    const app = await world.app([node, rollout]);
    await app.createWorker({ concurrency: 30, awake, drain: 0 }).start();
    await rollout.delay(undefined);
    await world.clock.advance(101_000);
    expect(done).toBe(10);
  },
);

test("many: the results of a chunk may be larger together than one result", async () => {
  await using world = createWorld();
  const text = defineTask({
    name: "text",
    run: async (size: number) => {
      // So long that what is done is remembered on the way.
      await world.clock.sleep(300);
      return "x".repeat(size);
    },
  });
  const task = defineTask({
    name: "texts",
    run: async (size: number, ctx) => {
      const made = await ctx.map(text, Array(20).fill(size), { chunk: 20 });
      return made.count;
    },
  });
  const app = await world.app([task, text]);
  await app.createWorker().start();
  expect(await world.drive((await task.delay(10_000)).result())).toBe(20);
  expect(await world.drive((await task.delay(100_000)).result())).toBe(20);
});

test("many: a chunk may have more steps than fit a page", async () => {
  await using world = createWorld();
  const stepped = defineTask({
    name: "stepped",
    run: async (n: number, ctx) => {
      const one = await ctx.step("one", () => n);
      await ctx.step("two", () => one);
      return ctx.step("three", () => one);
    },
  });
  const all = defineTask({
    name: "all",
    run: async (_: unknown, ctx) => {
      const made = await ctx.map(stepped, Array(400).keys(), { chunk: 400 });
      await ctx.sleep("a while", "1s");
      return made.count;
    },
  });
  const app = await world.app([all, stepped]);
  await app.createWorker().start();
  expect(await world.drive((await all.delay(undefined, { id: "a" })).result())).toBe(400);
  const tree = await app.tasks.tree("a");
  expect(tree?.steps[0]?.tasks[0]?.steps.some(({ name }) => name === "chunk")).toBe(false);
});

test("many: a tree shows the results of the tasks that it shows, however large all are", async () => {
  await using world = createWorld();
  const text = defineTask({ name: "text", run: (n: number) => String(n % 10).repeat(20_000) });
  const all = defineTask({
    name: "all",
    run: async (_: unknown, ctx) => (await ctx.map(text, Array(40).keys(), {})).count,
  });
  const app = await world.app([all, text]);
  await app.createWorker().start();
  await world.drive((await all.delay(undefined, { id: "a" })).result());
  const [step] = (await world.drive(app.tasks.tree("a")))?.steps ?? [];
  expect(step?.counts).toEqual({ succeeded: 40 });
  const shown = step?.tasks.map(({ task }) => [task.input, String(task.result).length]);
  expect(shown).toEqual(Array.from({ length: 10 }, (_, n) => [n, 20_000]));
});

test.each(["1h", 0] as const)("many: a retry keeps to open, with awake %s", async (awake) => {
  await using world = createWorld();
  const reboots = { isBroken: true, running: 0, most: 0 };
  const reboot = defineTask({
    name: "reboot",
    async run(node: number) {
      if (reboots.isBroken) throw new Error("down");
      reboots.most = Math.max(reboots.most, ++reboots.running);
      await world.clock.sleep(1_000 + 100 * node);
      reboots.running -= 1;
      return node;
    },
  });
  const rollout = defineTask({
    name: "rollout",
    async run(_: undefined, ctx) {
      const results = await ctx.map(reboot, [1, 2, 3, 4, 5], { open: 2, failures: "collect" });
      if (results.failed > 0) throw new Error("Some nodes have failed.");
      return results;
    },
  });
  await (await world.app([reboot, rollout])).createWorker({ awake, concurrency: 10 }).start();
  const task = await rollout.delay(undefined);
  await world.drive(task.settle());
  reboots.isBroken = false;
  await task.retry();
  expect(await world.drive(task.result())).toEqual([1, 2, 3, 4, 5]);
  expect(reboots.most).toBe(2);
});
