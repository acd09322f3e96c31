import { expect, test } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { createWorld } from "../../support/world.ts";

const inc = defineTask({
  name: "inc",
  run: (n: number) => {
    if (n < 0) throw new FinalError(`${n} is below 0`);
    return n + 1;
  },
});

test("another input: a workflow that is retried with one begins anew", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  const part = defineTask({
    name: "part",
    run: ({ of, n }: { of: string; n: number }) => {
      ran.push(`${of}${n}`);
      if (of === "old" && n === 2) throw new FinalError("no");
      return `${of}${n}`;
    },
  });
  const whole = defineTask({
    name: "whole",
    run: async (of: string, ctx) => {
      const one = await ctx.run(part, { of, n: 1 }, { as: "one" });
      await ctx.step("note", () => ran.push(of));
      return [one, await ctx.run(part, { of, n: 2 }, { as: "two" })];
    },
  });
  const app = await world.app([whole, part]);
  await app.createWorker().start();
  const handle = await whole.delay("old", { id: "w" });
  expect(await world.drive(handle.settle())).toMatchObject({ state: "failed" });
  // The same one is none other.
  const same = await handle.retry({ input: "old" });
  expect(await world.drive(same.settle())).toMatchObject({ state: "failed" });
  expect(ran.splice(0)).toEqual(["old1", "old", "old2", "old2"]);
  const again = await handle.retry({ input: "new", force: true });
  expect(await world.drive(again.result())).toEqual(["new1", "new2"]);
  expect(ran).toEqual(["new1", "new", "new2"]);
  expect(await app.tasks.get("w")).toMatchObject({ generation: 3, input: "new" });
  expect(await app.tasks.get("w/_2_one")).toMatchObject({ generation: 1, result: "new1" });
  expect(await app.tasks.get("w/one")).toBeUndefined();
  expect((await app.tasks.get("w"))?.round).toBeUndefined();
});

test("another input: a canvas keeps its plan, whoever changes its input", async () => {
  await using world = createWorld();
  const app = await world.app([inc]);
  const waits = await chain(inc, inc).delay(1);
  await waits.edit(10);
  const whole = await chain(inc, inc).delay(1);
  const { input } = (await app.tasks.get(whole.id)) ?? {};
  await whole.edit({ ...(input as object), input: 20 });
  const fails = await chain(inc, inc).delay(-5);
  await app.createWorker().start();
  expect(await world.drive(waits.result())).toBe(12);
  expect(await world.drive(whole.result())).toBe(22);
  expect(await world.drive(fails.settle())).toMatchObject({ state: "failed" });
  expect(await world.drive((await fails.retry({ input: 30 })).result())).toBe(32);
});

test("another input: a step that had failed gets what the handler gives it now", async () => {
  await using world = createWorld();
  const ran: unknown[] = [];
  const ship = defineTask({
    name: "ship",
    run: async (to: { street?: string }, ctx) => {
      ran.push(await ctx.step("look up", () => `${to.street}?`));
      if (!to.street) throw new FinalError("no address");
      return `sent to ${to.street}`;
    },
  });
  const find = defineTask({ name: "find", run: (street: string) => ({ street }) });
  let mended = false;
  const order = defineTask({
    name: "order",
    run: async (street: string, ctx) => {
      const found = ctx.run(find, street);
      const given = mended ? found : ctx.run(find, "", { as: "wrong" });
      const first = await ctx.run(ship, given).catch(() => undefined);
      const second = ctx.run(ship, mended ? { street } : {}, { as: "again" });
      return [first, await second, (await found).street];
    },
  });
  const app = await world.app([order, ship, find]);
  await app.createWorker().start();
  const handle = await order.delay("High Street", { id: "o" });
  expect(await world.drive(handle.settle())).toMatchObject({ state: "failed" });
  expect(ran.splice(0)).toEqual(["?", "undefined?"]);
  mended = true;
  const sent = "sent to High Street";
  expect(await world.drive((await handle.retry({ force: true })).result())).toEqual([
    sent,
    sent,
    "High Street",
  ]);
  expect(ran).toEqual(["High Street?", "High Street?"]);
});

test("another input: the run waits for steps that go on with the old one, also without a Beat", async () => {
  await using world = createWorld();
  const { promise, resolve } = Promise.withResolvers<void>();
  const began = Promise.withResolvers<void>();
  const slow = defineTask({
    name: "slow",
    run: () => {
      began.resolve();
      return promise;
    },
  });
  const whole = defineTask({
    name: "whole",
    run: async (n: number, ctx) => {
      if (n === 2) return "two";
      const left = ctx.run(slow);
      await ctx.step("fail", async () => {
        await began.promise;
        throw new FinalError("one is not right");
      });
      return left;
    },
  });
  const app = await world.app([whole, slow], { beat: false });
  await app.createWorker({ concurrency: 2 }).start();
  const handle = await whole.delay(1, { id: "w" });
  await world.until(async () => (await app.tasks.get("w"))?.state === "failed");
  const again = await handle.retry({ input: 2 });
  await world.clock.advance(5_000);
  expect(await app.tasks.get("w")).toMatchObject({
    state: "scheduled",
    input: 2,
    dueAt: undefined,
  });
  resolve();
  expect(await world.drive(again.result())).toBe("two");
  expect(await app.tasks.get("w/slow")).toBeUndefined();
});

test("another input: so do failed tasks of a list, if it is the same for the others", async () => {
  await using world = createWorld();
  const ran: unknown[] = [];
  const ship = defineTask({
    name: "ship",
    run: ({ street }: { street?: string }) => {
      ran.push(street);
      if (!street) throw new FinalError("no address");
      return street;
    },
  });
  let given: readonly { street?: string }[] = [{ street: "High Street" }, {}, {}];
  const order = defineTask({
    name: "order",
    run: async (chunk: number | undefined, ctx) => {
      const sent = await ctx.map(ship, given, { failures: "collect", ...(chunk && { chunk }) });
      if (sent.failed > 0) throw new FinalError(`${sent.failed} failed`);
      return sent.toArray();
    },
  });
  const app = await world.app([order, ship]);
  await app.createWorker({ concurrency: 1 }).start();
  const handle = await order.delay(undefined, { id: "o" });
  const end = () => world.drive(handle.settle());
  expect(await end()).toMatchObject({ state: "failed" });
  // A query that now gives others says nothing of those.
  given = [{ street: "Low Road" }, { street: "A" }, { street: "B" }];
  await handle.retry();
  expect(await end()).toMatchObject({ state: "failed" });
  expect(ran.splice(0)).toEqual(["High Street", undefined, undefined, undefined, undefined]);
  given = [{ street: "High Street" }, { street: "A" }, { street: "B" }];
  await handle.retry();
  expect(await end()).toMatchObject({ result: ["High Street", "A", "B"] });
  expect(ran).toEqual(["A", "B"]);
});
