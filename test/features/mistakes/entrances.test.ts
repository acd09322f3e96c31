import { expect, test } from "vitest";
import { defineSchedule, defineTask, type TaskContext } from "../../../src/index.ts";
import { runHandler } from "../../../src/testing/run-handler.ts";
import { noteMistakes } from "../../support/mistakes.ts";
import { createWorld } from "../../support/world.ts";

const run = () => 1;
const mail = defineTask({ name: "mail", retry: { attempts: 5 }, run });

test("entrances: only a queue warns of retry without attempts, as no policy follows", async () => {
  await using world = createWorld();
  using mistakes = noteMistakes();
  const app = await world.app([mail]);
  await mail.delay(undefined, { retry: { delay: "1s" } });
  await app.queues.set("mail", { retry: { delay: "1s", attempts: 1 } });
  expect(mistakes.seen).toEqual([]);
  await app.queues.set("mail", { retry: { delay: "1s" } });
  expect(mistakes.seen).toMatchObject([{ kind: "no-attempts" }]);
  expect((await app.queues.get("mail")).settings.retry).toMatchObject({ attempts: 1 });
});

test("entrances: a schedule warns of what a call warns of or refuses", async () => {
  await using world = createWorld();
  using mistakes = noteMistakes();
  const options = { task: mail, every: "1h" } as const;
  const app = await world.app([mail]);
  await world.drive(app.schedules.create("right", { ...options, retry: { attempts: 2 } }));
  // An edit keeps the stored attempts.
  await world.drive(app.schedules.edit("right", { retry: { delay: "1s" } }));
  expect(mistakes.seen).toEqual([]);
  const mistaken = { whileDrained: true };
  const wrong = defineSchedule({ name: "wrong", ...options, ...(mistaken as object) });
  await world.app([mail], { schedules: [wrong] });
  expect(new Set(mistakes.seen.map(({ kind }) => kind))).toEqual(new Set(["ignored-option"]));
});

test("guesses: the error names the right form", async () => {
  await using world = createWorld();
  const app = await world.app([mail]);
  const delay = { delay: "1s" } as never;
  const inHandler = (work: (ctx: TaskContext) => Promise<unknown>) =>
    runHandler(defineTask({ name: "t", run: (_: undefined, ctx) => work(ctx) }), undefined);
  await expect(mail.delay(undefined, delay)).rejects.toThrow('write in: "5s"');
  await expect(inHandler((ctx) => ctx.step("s", run, delay))).rejects.toThrow("ctx.sleep");
  await expect(inHandler((ctx) => ctx.waitFor("paid" as never))).rejects.toThrow(
    'defineSignal("paid")',
  );
  const watch = async () =>
    app.tasks
      .watch("order-7" as never)
      [Symbol.asyncIterator]()
      .next();
  await expect(watch()).rejects.toThrow(".watch()");
});
