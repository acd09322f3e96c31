import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";

const message = defineSignal<string>("message");
const work = defineTask({ name: "work", run: (n: number) => n });

type Wait = (ctx: TaskContext, iteration: number) => Promise<string | undefined>;

/** Waits for the name of a step that comes after a race was lost. */
async function isIn(app: App, id: string, step: string): Promise<boolean> {
  const tree = await app.tasks.tree(id);
  return tree?.steps.some(({ name }) => name === step) ?? false;
}

test.each<[string, Wait]>([
  [
    "of steps alone",
    (ctx, iteration) =>
      Promise.race([
        ctx.waitFor(message, { as: `message-${iteration}` }),
        ctx.sleep(`pause-${iteration}`, "5s").then(() => undefined),
      ]),
  ],
  [
    "of what is made of them",
    async (ctx, iteration) => {
      const { got } = await Promise.race([
        ctx.waitFor(message, { as: `message-${iteration}` }).then((got) => ({ got })),
        ctx.sleep(`pause-${iteration}`, "5s").then(() => ({ got: undefined })),
      ]);
      return got;
    },
  ],
  [
    "of all of several",
    async (ctx, iteration) => {
      const both = ctx.all([ctx.waitFor(message, { as: `message-${iteration}` })]);
      const won = await Promise.race([both, ctx.sleep(`pause-${iteration}`, "5s")]);
      return won?.[0];
    },
  ],
])("signals: a wait that lost a race %s leaves them to the next one", async (_, wait) => {
  await using world = createWorld();
  const inbox = defineTask({
    name: "inbox",
    run: async (_input: undefined, ctx) => {
      for (let iteration = 0; iteration < 5; iteration += 1) {
        const got = await wait(ctx, iteration);
        if (got !== undefined) return { iteration, got };
        // The signal comes meanwhile.
        await ctx.sleep(`rest-${iteration}`, "10s");
      }
      return "nothing came";
    },
  });
  const app = await world.app([inbox]);
  await app.createWorker().start();
  const task = await inbox.delay(undefined);
  await world.until(() => isIn(app, task.id, "rest-0"));
  await task.signal(message, "hello");
  expect(await world.drive(task.result())).toEqual({ iteration: 1, got: "hello" });
});

test("signals: one wait may be in a race after the other", async () => {
  await using world = createWorld();
  const remind = defineTask({
    name: "remind",
    run: async (_: undefined, ctx) => {
      const answer = ctx.waitFor(message);
      for (let day = 1; ; day += 1) {
        const got = await Promise.race([answer, ctx.sleep(`day-${day}`, "5s")]);
        if (got !== undefined) return { day, got };
        await ctx.run(work, day, { as: `reminder-${day}` });
      }
    },
  });
  const app = await world.app([remind, work]);
  await app.createWorker().start();
  const task = await remind.delay(undefined);
  await world.until(() => isIn(app, task.id, "day-3"));
  await task.signal(message, "yes");
  expect(await world.drive(task.result())).toEqual({ day: 3, got: "yes" });
});

test("signals: one without a value is no end of the time, and null is a value", async () => {
  await using world = createWorld();
  const go = defineSignal("go");
  const note = defineSignal<string | null>("note");
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => [
      await ctx.waitFor(go, { timeout: "1h" }),
      await ctx.waitFor(note, { timeout: "1h" }),
      (await ctx.waitFor(go, { timeout: "5s", as: "again" })) ?? "nobody",
    ],
  });
  const app = await world.app([flow]);
  await app.createWorker().start();
  const task = await flow.delay(undefined);
  await task.signal(note, null);
  await task.signal(go);
  expect(await world.drive(task.result())).toEqual([true, null, "nobody"]);
});

test("signals: they are read in the order in which they were accepted", async () => {
  await using world = createWorld();
  const ahead = createWrongClock(world.clock);
  ahead.skewMs = 60_000;
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => [
      await ctx.waitFor(message, { as: "one" }),
      await ctx.waitFor(message, { as: "two" }),
      await ctx.waitFor(message, { as: "three" }),
    ],
  });
  const app = await world.app([flow]);
  const other = await world.app([flow], { clock: ahead });
  const task = await flow.delay(undefined);
  await app.tasks.signal(task.id, message, "first");
  await other.tasks.signal(task.id, message, "second");
  await app.tasks.signal(task.id, message, "third");
  await app.createWorker().start();
  expect(await world.drive(task.result())).toEqual(["first", "second", "third"]);
});

test("signals: the tree of a task names those that it has not read", async () => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => ctx.step("order", () => world.clock.sleep(1_000)),
  });
  const app = await world.app([flow]);
  await app.createWorker().start();
  const task = await flow.delay(undefined);
  await world.until(async () => (await app.tasks.get(task.id))?.state === "running");
  await task.signal(message, "too late");
  await world.drive(task.result());
  expect(await app.tasks.tree(task.id)).toMatchObject({ unread: ["message"] });
});
