import { expect, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

const PAUSE_MS = 60_000;
const retry = { attempts: 3, backoff: "immediate" } as const;

/** A service that is busy for a minute after its first call, and notes when it is called. */
function service(now: () => number) {
  const calls: number[] = [];
  const call = () => {
    calls.push(now());
    const busyMs = (calls[0] ?? 0) + PAUSE_MS - now();
    if (busyMs <= 0) return "done";
    throw Object.assign(new Error("busy"), { retryAfterMs: busyMs, pausesLimit: true });
  };
  return { calls, call };
}

test("limits: an error in a step pauses the limit for all tasks that have it", async () => {
  await using world = createWorld();
  const { calls, call } = service(() => world.clock.now());
  const limit = { running: 1 };
  const run = (_: number, ctx: TaskContext) => ctx.step("call", call);
  const bill = defineTask({ name: "bill", limit, retry, run });
  const app = await world.app([bill]);
  await app.createWorker({ concurrency: 5 }).start();
  const tasks = await world.drive(bill.delayMany([1, 2, 3]));
  const results = await world.drive(Promise.all(tasks.map((task) => task.result())));
  expect(results).toEqual(["done", "done", "done"]);
  expect(calls).toHaveLength(4);
});

test("limits: an error in a chunk pauses the limit for its other inputs, too", async () => {
  await using world = createWorld();
  const { calls, call } = service(() => world.clock.now());
  const bill = defineTask({ name: "bill", limit: { starts: "100/1s" }, retry, run: () => call() });
  const all = defineTask({
    name: "all",
    run: (_: number, ctx) => ctx.map(bill, Array(6).fill(undefined), { chunk: 3 }),
  });
  const app = await world.app([bill, all]);
  await app.createWorker({ concurrency: 1 }).start();
  expect(await world.drive((await all.delay(1)).result())).toEqual(Array(6).fill("done"));
  expect(calls).toHaveLength(7);
});

test("limits: an input that fails for good pauses the others all the same", async () => {
  await using world = createWorld();
  const { calls, call } = service(() => world.clock.now());
  const bill = defineTask({ name: "bill", limit: { running: 1 }, run: () => call() });
  const all = defineTask({
    name: "all",
    run: async (_: number, ctx) => {
      const bills = await ctx.map(bill, Array(3).fill(undefined), {
        chunk: 3,
        failures: "collect",
      });
      return [bills.count, bills.failed];
    },
  });
  const app = await world.app([bill, all]);
  await app.createWorker().start();
  expect(await world.drive((await all.delay(1)).result())).toEqual([3, 1]);
  expect(calls).toHaveLength(3);
});
