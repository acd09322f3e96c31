import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { again } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld, type World } from "../../support/world.ts";

const tick = defineSignal<number>("tick");
const double = defineTask({ name: "double", run: (n: number) => 2 * n });

async function keyCount({ store }: World): Promise<number> {
  const { entries } = await store.range({ start: "a", end: "z" }, { limit: 1_000 });
  return entries.filter(({ key }) => !key.startsWith("stat")).length;
}

async function expectLevelRounds(rounds: number) {
  await using world = createWorld();
  const [ids, counts] = [new Set<string>(), [] as number[]];
  const child = defineTask({ name: "child", run: (n: number, ctx) => ctx.run(double, n) });
  const loop = defineTask({
    name: "loop",
    async run({ n, sum }: { n: number; sum: number }, ctx) {
      ctx.log(`round ${n}`);
      await ctx.step("count", async ({ id }) => {
        ids.add(id);
        counts.push(await keyCount(world));
      });
      const [one] = await Promise.all([ctx.run(child, n), ctx.map(double, [1, 2])]);
      if (n < rounds) return again({ n: n + 1, sum: sum + one });
      return [sum + one, await ctx.waitFor(tick)];
    },
  });
  const top = defineTask({
    name: "top",
    run: (_: undefined, ctx) => ctx.run(loop, { n: 1, sum: 0 }),
  });
  const app = await world.app([top, loop, child, double]);
  await app.createWorker({ concurrency: 5, statistics: false }).start();
  const task = await top.delay(undefined, { id: "t" });
  await world.until(() => counts.length > 0);
  await app.tasks.signal("t/loop", tick, 7);
  expect(await world.drive(task.result())).toEqual([rounds * (rounds + 1), 7]);
  expect(ids.size).toBe(rounds);
  // The log is a ring of a few dozen keys.
  expect(Math.max(...counts.slice(-5))).toBeLessThan((counts[2] as number) + 40);
  expect(await app.tasks.get("t/loop")).toMatchObject({ round: rounds, attempt: 1 });
  expect((await app.tasks.handle("t/loop").log()).lines.at(-1)?.text).toBe(`round ${rounds}`);
  const tree = await app.tasks.tree("t/loop");
  expect(tree?.steps.map(({ name }) => name).sort()).toEqual(["child", "count", "double", "tick"]);
}

test("again: rounds keep the id, the parent and unread signals, and leave the store level", () =>
  expectLevelRounds(20));

test("again: 1,200 rounds leave the store level", { tags: "long" }, () => expectLevelRounds(1_200));

test("again: tasks of the last round are cancelled, and its unique key stays taken", async () => {
  await using world = createWorld();
  const slow = defineTask({
    name: "slow",
    run: (_: number, ctx) => world.clock.sleep(1e6, ctx.signal),
  });
  const loop = defineTask({
    name: "loop",
    async run(n: number, ctx) {
      if (n > 0) return ctx.waitFor(tick);
      await Promise.race([ctx.run(slow, 0), ctx.sleep("wait", "1s")]);
      return again(1);
    },
  });
  const app = await world.app([loop, slow]);
  await app.createWorker({ concurrency: 5 }).start();
  const task = await loop.delay(0, { id: "l", unique: "one" });
  await world.until(async () => (await app.tasks.get("l/slow"))?.state === "cancelled");
  expect((await loop.delay(0, { unique: "one" })).id).toBe("l");
  await task.signal(tick, 3);
  expect(await world.drive(task.result())).toBe(3);
});

test("again: the counts of one round are not stored with the spec", async () => {
  await using world = createWorld();
  const loop = defineTask({
    name: "loop",
    limit: { unfinished: 1 },
    async run(n: number, ctx) {
      await ctx.sleep("wait", "1m");
      return n === 0 ? again(1) : "done";
    },
  });
  const app = await world.app([loop]);
  await app.createWorker().start();
  const task = await loop.delay(0);
  await world.clock.advance(90_000);
  await task.cancel();
  await task.retry();
  expect(await world.drive(task.result())).toBe("done");
});

test("again: a loop without any pause can be cancelled", async () => {
  const spin = defineTask({ name: "spin", run: (n: number) => again(n + 1) });
  await using app = await createApp({ store: "memory:", tasks: [spin], logger: false });
  await app.createWorker().start();
  const task = await spin.delay(1);
  for await (const { round = 1 } of task.watch()) if (round > 2) break;
  await task.cancel();
  expect(await task.settle()).toEqual({ state: "cancelled" });
});

test("again: a retry of the parent continues the round that failed", async () => {
  await using world = createWorld();
  const seen: number[] = [];
  const loop = defineTask({
    name: "loop",
    async run(n: number, ctx) {
      await ctx.step("work", () => (seen.push(n) === 3 ? Promise.reject(new Error("once")) : n));
      return n < 4 ? again(n + 1) : "done";
    },
  });
  const top = defineTask({ name: "top", run: (_: undefined, ctx) => ctx.run(loop, 1) });
  const app = await world.app([top, loop]);
  await app.createWorker().start();
  const task = await top.delay(undefined);
  expect((await world.drive(task.settle())).state).toBe("failed");
  await task.retry();
  expect(await world.drive(task.result())).toBe("done");
  expect(seen).toEqual([1, 2, 3, 3, 4]);
});

test("again: in a function, in a chunk, or with a bad input it names the fix", async () => {
  await using world = createWorld();
  const bare = defineTask({ name: "bare", run: (n: number) => again(n === 0 ? 1n : n) });
  const inStep = defineTask({ name: "a", run: (_: 0, ctx) => ctx.step("next", () => again(1)) });
  const inChunk = defineTask({
    name: "b",
    run: (_: 0, ctx) => ctx.map(bare, [1, 2], { chunk: 2 }),
  });
  const app = await world.app([bare, inStep, inChunk]);
  await app.createWorker().start();
  const result = async ({ name }: { name: string }) =>
    world.drive((await app.tasks.enqueue(name, 0)).result());
  await expect(result(inStep)).rejects.toThrow("return again(input) from the handler");
  await expect(result(inChunk)).rejects.toThrow("Remove the chunk option");
  await expect(result(bare)).rejects.toThrow(/input.*bigint/i);
});

test("from: a step and what followed from it run again, also after success", async () => {
  await using world = createWorld();
  const did: string[] = [];
  let price = 1;
  const quote = defineTask({ name: "quote", run: () => did.push("quote") && price });
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      const step = (name: string) => ctx.step(name, () => void did.push(name));
      await step("first");
      const [total] = await Promise.all([ctx.run(double, ctx.run(quote)), step("beside")]);
      const { name } = await ctx.race({
        sent: () => step("ship it"),
        late: () => ctx.sleep("deadline", "1m"),
      });
      return [total, name];
    },
  });
  const app = await world.app([flow, quote, double]);
  await app.createWorker({ awake: 0 }).start();
  const task = await flow.delay(undefined, { id: "f" });
  expect(await world.drive(task.result())).toEqual([2, "sent"]);
  await world.clock.advance(120_000);
  [did.length, price] = [0, 5];
  await task.retry({ from: "quote" });
  expect(await world.drive(task.result())).toEqual([10, "sent"]);
  await task.retry({ from: "ship it" });
  expect(await world.drive(task.result())).toEqual([10, "sent"]);
  expect(did).toEqual(["quote", "ship it", "ship it"]);
  expect((await app.tasks.list({ prefix: "f/" })).items).toHaveLength(2);

  await expect(task.retry({ from: "shop" })).rejects.toThrow(
    /no step "shop" in task f. Choose one of "first", "beside", "quote", "double".* "ship it"/,
  );
  await expect(task.retry({ from: "deadline" })).rejects.toThrow("lost a race");
  await expect(task.retry({ from: "first", input: 1 })).rejects.toThrow("either from or input");
  expect((await task.state()).generation).toBe(3);
});

test("from: a task that was requested beside a quick step stays", async () => {
  await using world = createWorld();
  const did: string[] = [];
  const charge = defineTask({ name: "charge", run: () => void did.push("charge") });
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) =>
      Promise.all([ctx.step("note", () => void did.push("note")), ctx.run(charge)]),
  });
  const app = await world.app([flow, charge]);
  await app.createWorker().start();
  const task = await flow.delay(undefined);
  await world.drive(task.result());
  await task.retry({ from: "note" });
  await world.drive(task.result());
  expect(did).toEqual(["note", "charge", "note"]);
});

test("from: a wait that has lost a list race gets a new deadline", async () => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) =>
      ctx.race([
        ctx.step("ship", () => world.clock.sleep(100).then(() => "sent")),
        ctx.sleep("deadline", "1m"),
      ]),
  });
  const app = await world.app([flow]);
  await app.createWorker().start();
  const task = await flow.delay(undefined);
  await world.drive(task.result());
  await world.clock.advance(120_000);
  await task.retry({ from: "ship" });
  expect(await world.drive(task.result())).toBe("sent");
});

test("since: it is false only for workflows that had passed it, in every replay", async () => {
  await using world = createWorld();
  const go = defineSignal("go");
  let isDeployed = false;
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      await ctx.waitFor(go, { as: "before" });
      const checked = isDeployed && ctx.since("check") && (await ctx.step("check", () => true));
      await ctx.run(double, 1);
      await ctx.waitFor(go, { as: "after" });
      await ctx.sleep("last", "1m");
      return checked;
    },
  });
  const app = await world.app([flow, double]);
  await app.createWorker({ awake: 0 }).start();
  const [passed, before] = [await flow.delay(undefined), await flow.delay(undefined)];
  await passed.signal(go);
  await world.clock.advance(1_000);
  isDeployed = true;
  const fresh = await flow.delay(undefined);
  for (const task of [passed, before, before, fresh, fresh]) await task.signal(go);
  const results = Promise.all([passed, before, fresh].map((task) => task.result()));
  expect(await world.drive(results)).toEqual([false, true, true]);
});

test.each([
  ["is false before an answer that was given", false, [false, true]],
  ["ignores an answer from before a manual retry", true, [true, true]],
])("since: it %s", async (_behavior, retries, expected) => {
  await using world = createWorld();
  const order = defineSignal<number, string>("order");
  let isDeployed = false;
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      const pause = ctx.sleep("pause", "10s");
      await ctx.waitFor(order);
      const before = isDeployed && ctx.since("before");
      ctx.answer(order, "accepted");
      const after = isDeployed && ctx.since("after");
      await pause;
      return [before, after];
    },
  });
  const app = await world.app([flow]);
  await app.createWorker({ awake: 0 }).start();
  const task = await flow.delay(undefined);
  expect(await world.drive(task.ask(order, 1))).toBe("accepted");
  await world.clock.advance(1_000);
  isDeployed = true;
  if (retries)
    await world.drive(
      task
        .cancel()
        .then(() => task.settle())
        .then(() => task.retry()),
    );
  expect(await world.drive(task.result())).toEqual(expected);
});

test.each([
  ["is true at a point that only a manual retry reaches", true],
  ["is false at a point that a manual retry had passed", false],
])("since: it %s", async (_behavior, isDeployedFirst) => {
  await using world = createWorld();
  let [isDeployed, isBroken] = [isDeployedFirst, true];
  const pack = defineTask({
    name: "pack",
    retry: { attempts: 1 },
    run(n: number) {
      if (isBroken) throw new Error("no boxes");
      return n;
    },
  });
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      try {
        await ctx.map(pack, [1, 2]);
        const isNew = isDeployed && ctx.since("check");
        await ctx.sleep("ship", "1m");
        return isNew;
      } finally {
        await ctx.step("report", () => "sent");
      }
    },
  });
  const app = await world.app([flow, pack]);
  await app.createWorker({ awake: 0 }).start();
  const task = await flow.delay(undefined);
  expect((await world.drive(task.settle())).state).toBe("failed");
  isBroken = false;
  await world.drive(task.retry({ force: true }));
  await world.clock.advance(10_000);
  isDeployed = true;
  expect(await world.drive(task.result())).toBe(isDeployedFirst);
});

test("since: it is true after a retry from an earlier step, whatever is kept", async () => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      const [, isNew] = await Promise.all([
        ctx.sleep("first", "1s"),
        ctx.sleep("second", "2s").then(() => ctx.since("check")),
        ctx.sleep("third", "3s"),
      ]);
      return isNew;
    },
  });
  const app = await world.app([flow]);
  await app.createWorker().start();
  const task = await flow.delay(undefined);
  expect(await world.drive(task.result())).toBe(true);
  await task.retry({ from: "first" });
  expect(await world.drive(task.result())).toBe(true);
});
