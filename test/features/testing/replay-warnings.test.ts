/** Warnings about code that behaves differently in a replay, although its steps are the same. */
import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";
import { z } from "zod";
import { again, createApp, defineTask, snooze, type TaskContext } from "../../../src/index.ts";
import { createVirtualClock, testApp } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";

const mail = defineTask({ name: "mail", run: (_: number) => {} });
const sender = defineTask({
  name: "sender",
  run: async (day: number) => void (await mail.delay(day)),
});

type Send = (ctx: TaskContext, day: number) => unknown;

test.each<[string, number, Send]>([
  ["delay", 1, (_, day) => mail.delay(day)],
  ["delay without await", 1, (_, day) => void mail.delay(day)],
  ["delayMany", 1, (_, day) => mail.delayMany([day, day])],
  ["an enqueue by name", 1, (ctx, day) => ctx.app.tasks.enqueue("mail", day)],
  ["a fixed id", 0, (_, day) => mail.delay(day, { id: `mail-${day}` })],
  ["a step", 0, (ctx, day) => ctx.step(`mail ${day}`, () => void mail.delay(day))],
  ["a child", 0, (ctx, day) => ctx.run(sender, day, { as: `mail ${day}` })],
  ["a chunk", 0, (ctx, day) => ctx.map(sender, [day], { as: `mail ${day}`, chunk: 2 })],
])("repeated enqueue: %s gets %i warnings", async (_, count, send) => {
  using warnings = noteEvents("etask:task:enqueue-repeated");
  const signup = defineTask({
    name: "signup",
    async run(_: undefined, ctx) {
      for (const day of [1, 2]) {
        await send(ctx, day);
        await ctx.sleep(`day ${day}`, "1d");
      }
    },
  });
  await using t = await testApp({ tasks: [signup, sender, mail], logger: false });
  await t.run(signup, undefined);
  expect(warnings.seen).toMatchObject(Array(count).fill({ name: "signup", enqueued: "mail" }));
  expect((await t.enqueued(mail)).length > 2).toBe(count > 0);
});

test("repeated enqueue: a snooze and a new round are no replays", async () => {
  using warnings = noteEvents("etask:task:enqueue-repeated");
  let snoozes = 0;
  const loop = defineTask({
    name: "loop",
    async run(round: number, ctx) {
      if (round > 1) await ctx.sleep("pause", "1h");
      await mail.delay(round);
      if (snoozes++ === 0) return snooze("1m");
      return round < 3 ? again(round + 1) : "done";
    },
  });
  await using t = await testApp({ tasks: [loop, mail], logger: false });
  await t.run(loop, 1);
  expect(await t.enqueued(mail)).toHaveLength(4);
  expect(warnings.seen).toEqual([]);
});

function orderWith(input: z.ZodType<object, object>) {
  return defineTask({
    name: "order",
    input,
    async run(order, ctx) {
      Object.assign(order, { changedByHandler: randomUUID() });
      await ctx.sleep("packing", "10s");
    },
  });
}

test("changed input: testApp checks every workflow, and warns once", async () => {
  const warnings: string[] = [];
  const item = z.object({ id: z.string().default(() => randomUUID()) });
  const order = orderWith(z.object({ items: z.array(item) }));
  await using t = await testApp({
    tasks: [order],
    logger: { warn: (text) => warnings.push(text) },
  });
  for (const id of "abcdef") await t.run(order, { items: [{ id }] });
  expect(warnings).toEqual([]);
  await t.run(order, { items: [{}] });
  await t.run(order, { items: [{}] });
  expect(warnings).toEqual([expect.stringMatching(/input\.items\.0\.id .* caller or in a step/)]);
});

test("changed input: instances, closures, cycles and new rounds are no changes", async () => {
  using warnings = noteEvents("etask:task:input-changed");
  const input = z.number().transform((round) => {
    const value = { round, at: new Date(round), all: new Set([round]), get: () => round };
    return Object.assign(value, { self: value });
  });
  const loop = defineTask({
    name: "loop",
    input,
    async run({ round }, ctx) {
      await ctx.sleep("pause", "1h");
      return round < 2 ? again(round + 1) : "done";
    },
  });
  await using t = await testApp({ tasks: [loop], logger: false });
  await t.run(loop, 1);
  expect(warnings.seen).toEqual([]);
});

test.each([
  [4, [{ name: "order", field: "input.at" }]],
  [5, []],
])("changed input: a worker checks five workflows; a default time after %i", async (n, seen) => {
  using warnings = noteEvents("etask:task:input-changed");
  const clock = createVirtualClock();
  const order = orderWith(z.object({ at: z.coerce.date().default(() => new Date(clock.now())) }));
  const app = await createApp({ store: "memory:", tasks: [order], clock, logger: false });
  await app.createWorker().start();
  await order.delayMany(Array(n).fill({ at: 0 }));
  await clock.advance("1s");
  await clock.until((await order.delay({})).result());
  await clock.until(app.close());
  expect(warnings.seen).toMatchObject(seen);
});
