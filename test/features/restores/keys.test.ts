/** Work that etask creates again after a restore has its old idempotency key, and no other has. */
import { describe, expect, test } from "vitest";
import { encrypt } from "../../../src/codec/index.ts";
import { again, type BaseTask, defineTask, type TaskContext } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { upgradeLayout } from "../../../src/task/processes/layout-upgrade.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { useSecondLayout } from "../../support/first-layout.ts";
import { restorable } from "../../support/restorable.ts";
import { createWorld, type World } from "../../support/world.ts";

const CODEC = { codec: encrypt({ keys: [Buffer.alloc(32)] }) };

/** Tasks that note the keys with which each piece of work was called. */
function defineShop() {
  const calls = new Map<string, string[]>();
  const pay = (what: string, key: string) => {
    calls.set(what, [...(calls.get(what) ?? []), key]);
    return what;
  };
  const charge = defineTask({
    name: "charge",
    run: (what: string, ctx) => pay(what, ctx.idempotencyKey),
  });
  const follow = defineTask({
    name: "follow",
    run: (what: string, ctx) => pay(`after ${what}`, ctx.idempotencyKey),
  });
  const payAll = async (what: string, ctx: TaskContext) => {
    await ctx.step("own", () => pay(what, ctx.idempotencyKey));
    await ctx.step("pay", ({ id }) => pay(`step of ${what}`, id));
    await ctx.run(charge, `child of ${what}`);
  };
  const inner = defineTask({ name: "inner", run: (_: unknown, ctx) => payAll("inner", ctx) });
  const broken = defineTask({
    name: "broken",
    run: (_: string) => Promise.reject(new Error("no")),
    onFailed: ({ input }, ctx) => payAll(`hook of ${input}`, ctx),
  });
  /** How many different keys each piece of work had; all of them have run `times` times. */
  const keyCounts = (times: number) => {
    for (const [what, keys] of calls) expect(keys, what).toHaveLength(times);
    return Object.fromEntries([...calls].map(([what, keys]) => [what, new Set(keys).size]));
  };
  const tasks = [charge, follow, inner, broken];
  return { calls, keyCounts, charge, follow, inner, broken, tasks };
}

async function open(world: World, tasks: readonly BaseTask<never, unknown>[], options = {}) {
  const { decorate, mark, back } = restorable(world);
  const app = await world.app(tasks as never, { decorate, ...options });
  const start = () => app.createWorker({ concurrency: 10, drain: 0, awake: 0 }).start();
  /** Starts a worker, and lets it work for a while before and after a restore to this moment. */
  const runTwice = async (between = () => {}) => {
    mark();
    await start();
    await world.clock.advance("5s");
    between();
    await back();
    await world.clock.advance("5s");
  };
  return { app, start, mark, back, runTwice };
}

const records = ({ storage }: World) =>
  storage.range(prefixRange(""), {}).entries.map(({ value }) => Buffer.from(value).toString());

const INNER = ["inner", "step of inner", "child of inner"];
const each = (names: readonly string[], count: number) =>
  Object.fromEntries(names.map((name) => [name, count]));

describe.each([
  ["without a codec", {}],
  ["with a codec", CODEC],
])("%s", (_, options) => {
  test("children, maps, chunks, next steps and hooks keep their keys at any depth", async () => {
    await using world = createWorld();
    const { charge, follow, inner, broken, tasks, calls, keyCounts } = defineShop();
    const slow = defineTask({
      name: "slow",
      run: (_: undefined, ctx) => ctx.sleep("wait", "2s").then(() => "slow"),
    });
    const order = defineTask({
      name: "order",
      async run(_: undefined, ctx) {
        await ctx.run(inner, 1);
        await ctx.map(charge, ["input 0", "input 1"], { as: "each" });
        await ctx.map(charge, ["item 0", "item 1"], { as: "chunked", chunk: 2 });
        await ctx.run(follow, ctx.run(slow, undefined));
        await ctx.run(broken, "a child").catch(() => {});
      },
    });
    const { runTwice } = await open(world, [...tasks, slow, order], options);
    await order.delay(undefined);
    await broken.delay("a task");
    await broken.delay("an expired task", { expiresIn: "1s" });
    await world.clock.advance("2s");
    await runTwice();
    const hooks = ["a child", "a task", "an expired task"].flatMap((what) =>
      ["", "step of ", "child of "].map((part) => `${part}hook of ${what}`),
    );
    const names = [...INNER, "input 0", "input 1", "item 0", "item 1", "after slow", ...hooks];
    expect(keyCounts(2)).toEqual(each(names, 1));
    expect(new Set([...calls.values()].flat()).size).toBe(names.length);
  });

  test("a child that comes back with another input has new keys, as has all below it", {
    tags: "long",
  }, async () => {
    await using world = createWorld();
    const { inner, tasks, keyCounts } = defineShop();
    let price = 1;
    const order = defineTask({
      name: "order",
      run: async (_: undefined, ctx) => ctx.run(inner, await ctx.step("price", () => price)),
    });
    const { runTwice } = await open(world, [...tasks, order], options);
    await order.delay(undefined);
    await runTwice(() => {
      price = 2;
    });
    expect(keyCounts(2)).toEqual(each(INNER, 2));
  });
});

test("a tick keeps its keys", async () => {
  await using world = createWorld();
  const { inner, tasks, keyCounts } = defineShop();
  const { app, runTwice } = await open(world, tasks);
  const at = new Date(world.clock.now() + 1_000);
  await app.schedules.create("once", { task: inner, at, catchUp: "last" });
  await runTwice();
  expect(keyCounts(2)).toEqual(each(INNER, 1));
});

test("a new round, a forgotten step, another input and a reused id give new keys", async () => {
  await using world = createWorld();
  const { inner, tasks, keyCounts } = defineShop();
  const order = defineTask({
    name: "order",
    async run(round: number, ctx): Promise<unknown> {
      await ctx.run(inner, 1);
      if (round === 1) return again(2);
      throw new Error("no");
    },
  });
  const { app, start } = await open(world, [...tasks, order]);
  await start();
  for (const act of [
    () => order.delay(1, { id: "o" }),
    () => app.tasks.retry("o", { from: "inner", force: true }),
    () => app.tasks.retry("o", { input: 3, force: true }),
    () => app.tasks.remove("o").then(() => order.delay(1, { id: "o" })),
  ]) {
    await world.drive<unknown>(act());
    await world.clock.advance("3s");
  }
  expect(keyCounts(6)).toEqual(each(INNER, 6));
});

test("each failure of a task has a hook with keys of its own", async () => {
  await using world = createWorld();
  const { broken, tasks, keyCounts } = defineShop();
  const { app, start } = await open(world, tasks);
  await start();
  const { id } = await broken.delay("it");
  await world.clock.advance("5s");
  await world.drive(app.tasks.retry(id));
  await world.clock.advance("5s");
  expect(Object.values(keyCounts(2))).toEqual([2, 2, 2]);
});

test.each([
  ["keeps its keys if its schedule is made again", { salt: "a", input: 1 }, 1],
  ["has new keys if its schedule is made again with another input", { salt: "a", input: 2 }, 2],
  ["has other keys in another store", { salt: "b", input: 1 }, 2],
])("a tick %s", async (_, second, keys) => {
  const { inner, tasks, keyCounts } = defineShop();
  for (const [index, { salt, input }] of [{ salt: "a", input: 1 }, second].entries()) {
    await using world = createWorld(index + 1);
    const meta = put("meta", encodeRecord({ schema: 3, createdAt: 0, salt }));
    await world.store.commit([{ guards: [], writes: [meta] }]);
    const at = new Date(world.clock.now() + 1_000);
    await world.clock.advance(index * 100);
    const { app, start } = await open(world, tasks);
    await app.schedules.create("once", { task: inner, input, at });
    await start();
    await world.clock.advance("2s");
  }
  expect(keyCounts(2)).toEqual(each(INNER, keys));
});

test("nothing that is stored plain depends on an encrypted input", async () => {
  const stored = async (secret: string) => {
    await using world = createWorld();
    const { follow, inner, tasks } = defineShop();
    const slow = defineTask({
      name: "slow",
      run: (_: undefined, ctx) => ctx.sleep("wait", "1h").then(() => "slow"),
    });
    const order = defineTask({
      name: "order",
      async run(input: string, ctx) {
        await ctx.run(inner, input);
        await ctx.run(follow, ctx.run(slow, undefined));
      },
    });
    await (await open(world, [...tasks, slow, order], CODEC)).start();
    await order.delay(secret);
    await world.clock.advance("5s");
    const seeded = records(world).filter((record) => record.includes('"seed"'));
    return seeded.map((record) => record.replace(/"\$etask\.encoded":"[^"]*"/g, ""));
  };
  const first = await stored("1234");
  expect(first.filter((record) => record.includes('"next":'))).toHaveLength(1);
  expect(await stored("5678")).toEqual(first);
});

test("layout 2 has no seeds; after the upgrade, old tasks keep their keys", async () => {
  await using world = createWorld();
  await useSecondLayout(world.store);
  const { charge, tasks, calls, keyCounts } = defineShop();
  const own = new Set<string>();
  const waiting = defineTask({
    name: "waiting",
    async run(_: undefined, ctx) {
      own.add(ctx.idempotencyKey);
      // It outlasts the upgrade, which waits 30 s for other processes.
      await ctx.sleep("wait", "45s");
      await ctx.run(charge, "a later child");
    },
  });
  const order = defineTask({
    name: "order",
    run: (_: undefined, ctx) => ctx.run(waiting, undefined),
  });
  const { start, mark, back } = await open(world, [...tasks, waiting, order]);
  await start();
  await order.delay(undefined);
  await world.clock.advance("1s");
  expect(records(world).join()).not.toMatch(/seed|salt|parentInputs/);
  await world.drive(upgradeLayout(world.store, world));
  mark();
  await world.until(() => calls.size > 0);
  await back();
  await world.clock.advance("5s");
  expect(keyCounts(2)).toEqual({ "a later child": 1 });
  expect(own.size).toBe(1);
});
