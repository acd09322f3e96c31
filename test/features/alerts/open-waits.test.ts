import { expect, test } from "vitest";
import { defineSignal, defineTask, snooze, type TaskContext } from "../../../src/index.ts";
import type { Store } from "../../../src/store/store.ts";
import { dropSessions } from "../../support/sessions.ts";
import { createWorld, type World } from "../../support/world.ts";

type Wait = (ctx: TaskContext) => unknown;

const go = defineSignal<number>("go");
const retry = { attempts: 2, backoff: "constant", delay: "1h" } as const;
const sleep: Wait = (ctx) => ctx.sleep("wait", "3d");
const signal: Wait = (ctx) => ctx.waitFor(go, { as: "wait" });

function fail(): never {
  throw new Error("closed");
}

/** Runs a task for a second, after which a waiting handler is still in its worker's memory. */
async function begin(world: World, wait: Wait, options = {}) {
  const run = async (_: null, ctx: TaskContext): Promise<unknown> => wait(ctx);
  const task = defineTask({ name: "flow", retry, run });
  let thawed = Promise.resolve();
  /** Holds back the worker's commits, so that it cannot requeue the task itself. */
  const freeze = (): Disposable => {
    let thaw = () => {};
    thawed = new Promise((resolve) => {
      thaw = resolve;
    });
    return { [Symbol.dispose]: thaw };
  };
  const decorate = (store: Store) => {
    const commit = store.commit.bind(store);
    store.commit = (parts) => thawed.then(() => commit(parts));
    return store;
  };
  const app = await world.app([task], { decorate });
  const worker = app.createWorker();
  await worker.start();
  const handle = await task.delay(null, options);
  await world.clock.advance(1_000);
  const why = async () => (await world.drive(app.tasks.why(handle.id))).reasons;
  return { freeze, handle, why, stop: () => world.drive(worker.stop()) };
}

test.each<[string, Wait, string]>([
  ["a sleep", sleep, "Step wait sleeps for another 3d"],
  ["a signal", signal, "Step wait waits for signal go"],
  [
    "a signal's timeout",
    (ctx) => ctx.waitFor(go, { timeout: "3d" }),
    "Step go waits for signal go, and times out in 3d",
  ],
  [
    "a callback",
    async (ctx) => (await ctx.callback("ok")).result(),
    "Step ok waits for its callback",
  ],
  ["a step's retry", (ctx) => ctx.step("pay", fail), "Step pay runs again in 59m"],
  ["a step's snooze", (ctx) => ctx.step("pay", () => snooze("3d")), "Step pay runs again in 3d"],
  [
    "a sleep after a race",
    async (ctx) => {
      await ctx.race({ slow: () => ctx.sleep("lost", "9d"), fast: () => ctx.sleep("won", "1ms") });
      await sleep(ctx);
    },
    "Step wait sleeps for another 3d",
  ],
])("why: a stopped worker does not hide %s", async (_, wait, text) => {
  await using world = createWorld();
  const { why, stop } = await begin(world, wait);
  await stop();
  expect(await why()).toMatchObject([{ code: "no-worker" }, { code: "steps", text }]);
});

test.each<[string, string, Wait, object]>([
  ["due-later", "in 3d", fail, { in: "3d" }],
  ["retry-later", "in 58m", fail, {}],
  ["put-off", "in 3d", () => snooze("3d"), {}],
  ["steps", "in 3d", sleep, {}],
])(
  "why: without a worker, a scheduled task says %s, %s",
  { tags: "long" },
  async (code, left, wait, given) => {
    await using world = createWorld();
    const { why, stop } = await begin(world, wait, given);
    // A stopping worker wakes the workflows that fell asleep in the last minute.
    await world.clock.advance(90_000);
    await stop();
    expect((await why())[0]).toMatchObject({ code, text: expect.stringContaining(left) });
  },
);

test("why: a sleep that is over is no reason", async () => {
  await using world = createWorld();
  const { why, stop } = await begin(world, (ctx) => ctx.sleep("wait", "20s"));
  await stop();
  await world.clock.advance(20_000);
  expect(await why()).toMatchObject([{ code: "no-worker" }]);
});

test("why: a signal that has arrived is no reason", async () => {
  await using world = createWorld();
  const { handle, why, stop } = await begin(world, signal);
  await stop();
  await world.drive(handle.signal(go, 1));
  expect(await why()).toMatchObject([{ code: "no-worker" }]);
});

test("why: a dead worker does not hide a sleep", async () => {
  await using world = createWorld();
  const { freeze, why } = await begin(world, sleep);
  using _frozen = freeze();
  await dropSessions(world);
  expect(await why()).toMatchObject([
    { code: "worker-gone" },
    { code: "steps", text: "Step wait sleeps for another 3d" },
  ]);
});
