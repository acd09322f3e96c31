/** The overview says what is wrong, since when, and what helps. */
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import type { Overview, QueueList } from "../../../src/client/index.ts";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

const VISITOR = { rights: new Set(["read"] as const), user: undefined };

/** A view as a visitor gets it now. */
async function look<Each>(world: World, app: App, name: string): Promise<Each> {
  const view = VIEWS[name];
  if (!view) throw new Error(`There is no ${name}.`);
  const viewer = new ViewCache(app, world.clock);
  const query = new URLSearchParams();
  const { text } = await world.drive(viewer.read({ name, view, query, visitor: VISITOR }));
  return JSON.parse(text) as Each;
}

test("overview: a limit that keeps steps is named with their workflow, the number and the age", async () => {
  await using world = createWorld();
  const charge = defineTask({
    name: "payment.charge",
    queue: "payments",
    limit: { across: "stripe-api", starts: "2/1h" },
    warnAfter: "5m",
    run: () => {},
  });
  const order = defineTask({
    name: "order.fulfil",
    queue: "orders",
    run: async (_: unknown, ctx) => {
      await ctx.run(charge);
    },
  });
  const { task: other } = defineHeldTask("other");
  const app = await world.app([charge, order, other]);
  await app.createWorker({ queues: ["payments", "orders", "default"] }).start();
  await world.drive(order.delayMany([1, 2, 3, 4, 5]));
  await world.clock.advance(60_000);
  const early = await look<Overview>(world, app, "overview");
  expect(early.concerns).toEqual([]);
  expect(early.queues.find(({ queue }) => queue === "payments")?.held).toMatchObject([
    { count: 3, waitFor: "the limit stripe-api", names: ["payment.charge"], idle: false },
  ]);
  await app.tasks.enqueue("legacy", 1, { queue: "orders", id: "old" });
  await world.clock.advance(420_000);
  const { concerns } = await look<Overview>(world, app, "overview");
  expect(concerns.map(({ level, text }) => `${level}: ${text.split(". ")[0]}`)).toEqual([
    "error: 1 legacy task is waiting for a worker that knows the task type, for 7m",
    "warning: 3 payment.charge tasks are waiting for the limit stripe-api, the oldest for 8m, so order.fulfil is late",
    "warning: At least 1 payment.charge task is still unfinished, for 8m",
  ]);
  expect(concerns[1]).toMatchObject({
    link: "limit/stripe-api",
    reason: { limit: { name: "stripe-api", more: { starts: "4/1h" } } },
  });
});

test("queues: of a long queue all that wait are counted, though few are read", async () => {
  await using world = createWorld();
  const limited = defineTask({ name: "limited", limit: { starts: "1/1h" }, run: () => {} });
  const { task: held } = defineHeldTask<number>("held");
  const app = await world.app([limited, held]);
  await app.createWorker({ concurrency: 1 }).start();
  await world.drive(limited.delayMany(Array(151).fill(undefined)));
  await world.clock.advance(1_000);
  await world.drive(held.delayMany(Array.from({ length: 401 }, (_, n) => n)));
  await world.clock.advance(60_000);
  const { rows } = await look<QueueList>(world, app, "queues");
  expect(rows[0]?.held?.map(({ count, waitFor }) => [count, waitFor]).toSorted()).toEqual([
    [150, "the limit limited"],
    [400, "a free slot for queue default"],
  ]);
});

test("overview: without any worker all queues share one line", async () => {
  await using world = createWorld();
  const app = await world.app([], { beat: false });
  for (const queue of ["a", "b", "c"]) await app.tasks.enqueue("x", 1, { queue });
  await world.clock.advance(720_000);
  const { concerns } = await look<Overview>(world, app, "overview");
  expect(concerns).toMatchObject([
    {
      level: "error",
      text: expect.stringMatching(/^3 x tasks are waiting for a worker, the oldest for 12m\./),
      advice: "Start a worker: etask worker --app FILE --queue a b c",
    },
    { check: "workers" },
    { check: "beat" },
  ]);
});

test("queues: idle work waits for an idle host, which more workers would not change", async () => {
  await using world = createWorld();
  const app = await world.app([defineTask({ name: "backup", when: "idle", run: () => {} })]);
  await app.createWorker({ idle: false }).start();
  await app.tasks.enqueue("backup", 1, { when: "idle" });
  await world.clock.advance(1_800_000);
  const { rows } = await look<QueueList>(world, app, "queues");
  expect(rows[0]?.held).toMatchObject([{ count: 1, idle: true, waitFor: "an idle host" }]);
  expect((await look<Overview>(world, app, "overview")).concerns).toMatchObject([
    { text: expect.stringContaining("No worker of its queue is set to take idle tasks") },
  ]);
});
