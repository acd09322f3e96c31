/** Rule 21: a replay gets the values that the schema has generated for the first call. */
import { randomInt, randomUUID } from "node:crypto";
import { expect, test } from "vitest";
import { z } from "zod";
import { again, defineTask, FinalError, type TaskContext } from "../../../src/index.ts";
import { readRaces } from "../../../src/task/steps/step-record.ts";
import { createVirtualClock, testApp } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";

const id = () => z.string().default(() => randomUUID());

/** A workflow that notes its input in each call. */
function orderWith(input: z.ZodType, name = "order") {
  const seen: unknown[] = [];
  const order = defineTask({
    name,
    input,
    async run(given, ctx) {
      seen.push(given);
      await ctx.step("reserve", () => {});
      await ctx.sleep("packing", "2d");
    },
  });
  return { order, seen };
}

test.each<[string, (now: () => number) => z.ZodType, unknown]>([
  ["an id", () => z.object({ id: id() }), {}],
  ["the whole input", id, undefined],
  ["ids in a list", () => z.array(z.object({ id: id() })), [{}, { id: "own" }, {}]],
  ["an id in a frozen object", () => z.object({ id: id() }).readonly(), {}],
  ["an id for null", () => z.object({ id: z.null().transform(() => randomUUID()) }), { id: null }],
  ["an id of an async schema", () => z.object({ id: id() }).refine(async () => true), {}],
  ["a date", (now) => z.object({ at: z.date().default(() => new Date(now())) }), {}],
  ["a day", (now) => z.string().default(() => new Date(now()).toJSON().slice(0, 10)), undefined],
  ["a time in an id", (now) => z.string().default(() => `order-${now()}`), undefined],
  ["seconds", (now) => z.object({ at: z.number().default(() => now() / 1_000) }), {}],
  ["an expiry", (now) => z.object({ ttl: z.number().transform((ms) => now() + ms) }), { ttl: 9 }],
])("generated input: every replay gets %s", async (_, schemaOf, given) => {
  const clock = createVirtualClock();
  const { order, seen } = orderWith(schemaOf(() => clock.now()));
  await using t = await testApp({ tasks: [order], clock });
  await t.run(order, given);
  expect(seen.length).toBeGreaterThan(2);
  expect(seen).toEqual(seen.map(() => seen[0]));
});

test.each<[string, (now: Temporal.Instant) => object]>([
  ["an Instant", (now) => now],
  ["a ZonedDateTime", (now) => now.toZonedDateTimeISO("Europe/Berlin")],
  ["a PlainDate", (now) => now.toZonedDateTimeISO("UTC").toPlainDate()],
  ["a random Duration", () => Temporal.Duration.from({ seconds: randomInt(2 ** 40) })],
])("generated input: every replay gets %s", async (_, generate) => {
  const clock = createVirtualClock();
  const next = () => generate(Temporal.Instant.fromEpochMilliseconds(clock.now()));
  const { order, seen } = orderWith(z.custom<object>().default(next));
  await using t = await testApp({ tasks: [order], clock });
  await t.run(order, undefined);
  expect(seen.length).toBeGreaterThan(2);
  for (const each of seen) expect(each).toBeInstanceOf(next().constructor);
  expect(new Set(seen.map(String)).size).toBe(1);
});

test("generated input: a time that the schema looks up stays fresh", async () => {
  let paidUntil = "2020-01-01";
  const { order, seen } = orderWith(z.string().transform(async (id) => ({ id, paidUntil })));
  await using t = await testApp({ tasks: [order] });
  const handle = await order.delay("anna");
  await t.skip("1d");
  paidUntil = "2099-01-01";
  await t.until(handle.result());
  expect(seen.at(-1)).toEqual({ id: "anna", paidUntil });
});

test("generated input: a field that has differed once is always recorded", async () => {
  let coins: boolean[] = [];
  const { order, seen } = orderWith(z.boolean().default(() => coins.shift() ?? false));
  await using t = await testApp({ tasks: [order], worker: { awake: "1s" } });
  // The first coin is for the check at the enqueue.
  for (coins of [
    [true, true, false],
    [true, true, true],
  ])
    await t.run(order, undefined);
  expect(seen).toEqual([true, true, true, true]);
});

test("generated input: constants and conversions are not stored", async () => {
  await using world = createWorld();
  const constant = { token: z.string().default("secret"), at: z.coerce.date() };
  const plain = orderWith(z.object(constant), "plain").order;
  const withId = orderWith(z.object({ ...constant, id: id() })).order;
  const app = await world.app([plain, withId]);
  await world.drive(app.createWorker().start());
  const given = { at: "2030-01-01" };
  const handles = await world.drive(Promise.all([plain.delay(given), withId.delay(given)]));
  await world.clock.advance("1m");
  const records = await world.drive(
    Promise.all(handles.map((it) => readRaces(world.store, it.id))),
  );
  const generated = records.map(({ steps }) =>
    [...steps.values()].map((it) => it.record.generated),
  );
  expect(generated).toEqual([[], [{ "input.id": expect.any(String) }]]);
});

test("generated input: an interrupted first step, an undo and a retry get the same id", async () => {
  const ids: string[] = [];
  const order = defineTask({
    name: "order",
    input: z.object({ id: id() }),
    async run(given, ctx) {
      const reserve = () => (ids.push(given.id) === 1 ? new Promise(() => {}) : undefined);
      await ctx.step("reserve", reserve);
      await ctx.step("hold", () => {}, { undo: () => ids.push(given.id) });
      await ctx.step("ship", () => ids.length < 4 && Promise.reject(new FinalError("Closed.")));
    },
  });
  await using world = createWorld();
  const app = await world.app([order]);
  const first = app.createWorker({ drain: 0 });
  await world.drive(first.start());
  const handle = await world.drive(order.delay({}));
  await world.clock.advance("1s");
  await world.drive(first.stop());
  await world.drive(app.createWorker({ awake: 0 }).start());
  expect(await world.drive(handle.settle())).toMatchObject({ state: "failed" });
  await world.drive(handle.retry({ from: "reserve" }));
  expect(await world.drive(handle.settle())).toMatchObject({ state: "succeeded" });
  expect(ids).toEqual(Array(4).fill(ids[0]));
  expect((await world.drive(app.tasks.tree(handle.id)))?.steps).toHaveLength(3);
});

test("generated input: each round, and each input of a chunk, has its own id", async () => {
  const sameId = async (given: { id: string }, ctx: TaskContext) => {
    const first = await ctx.step("reserve", () => given.id);
    await ctx.sleep("packing", "1h");
    expect(given.id).toBe(first);
    return first;
  };
  const item = defineTask({ name: "item", input: z.object({ id: id() }), run: sameId });
  const ids: string[] = [];
  const loop = defineTask({
    name: "loop",
    input: z.object({ id: id(), isLast: z.boolean() }),
    async run(given, ctx) {
      const own = await sameId(given, ctx);
      const items = await (await ctx.map(item, [{}, {}], { chunk: 2 })).toArray();
      await ctx.step("note", () => ids.push(own, ...items));
      return given.isLast ? "done" : again({ isLast: true });
    },
  });
  await using t = await testApp({ tasks: [loop, item] });
  await t.run(loop, { isLast: false });
  expect(new Set(ids).size).toBe(6);
});

test("generated input: a check before a deploy gets the recorded id", async () => {
  const order = defineTask({
    name: "order",
    input: z.object({ id: id() }),
    run: (given, ctx) => ctx.step(`reserve ${given.id}`, () => {}).then(() => ctx.sleep("a", "1d")),
  });
  await using t = await testApp({ tasks: [order] });
  await order.delay({});
  await t.skip("1h");
  expect(await t.until(t.app.tasks.replay())).toMatchObject({ checked: 1, affected: 0 });
});

test("generated input: an instance of a class causes one warning, unless it is constant", async () => {
  using warnings = noteEvents("etask:task:input-changed");
  const constant = z.object({}).transform(() => {
    const value = { all: new Set([1]), get: () => 1 };
    return Object.assign(value, { self: value });
  });
  const random = z.object({}).transform(() => ({ url: new URL(`app:${randomUUID()}`) }));
  const orders = [orderWith(constant, "constant").order, orderWith(random, "random").order];
  await using t = await testApp({ tasks: orders, logger: false });
  for (const order of [...orders, ...orders]) await t.run(order, {});
  expect(warnings.seen).toMatchObject([{ name: "random", field: "input.url" }]);
});
