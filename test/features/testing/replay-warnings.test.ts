/** Warnings about code that behaves differently in a replay, although its steps are the same. */
import { expect, test } from "vitest";
import { again, defineTask, snooze, type TaskContext } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";

const mail = defineTask({ name: "mail", run: (_: number) => {} });
const sender = defineTask({
  name: "sender",
  run: async (day: number) => void (await mail.delay(day)),
});

/** An input that differs in each replay. */
let counter = 10;

type Send = (ctx: TaskContext, day: number) => unknown;

test.each<[string, number, Send]>([
  ["an equal input", 0, (_, day) => mail.delay(day)],
  ["delay", 1, () => mail.delay(counter++)],
  ["delay without await", 1, () => void mail.delay(counter++)],
  ["delayMany", 1, (_, day) => mail.delayMany([day, counter++])],
  ["an enqueue by name", 1, (ctx) => ctx.app.tasks.enqueue("mail", counter++)],
  ["a fixed id", 0, (_, day) => mail.delay(counter++, { id: `mail-${day}` })],
  ["a step", 0, (ctx, day) => ctx.step(`mail ${day}`, () => void mail.delay(counter++))],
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
