// A take counts a start before its handler is called, and frees it if the handler never begins.
import { describe, expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { Store } from "../../../src/store/store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { batched } from "../../../src/task/define/batch.ts";
import type { Middleware } from "../../../src/task/define/middleware.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { laggingStore } from "../../support/lagging-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { byTenant, countingTask } from "./support.ts";

const RATE = { across: "api", starts: "30/1h" } as const;
const BUDGET = { ...RATE, cost: 1 } as const;
const REFUSING: Middleware = { run: () => Promise.reject(new Error("Not now.")) };

async function usedOf(world: World, app: App): Promise<number | undefined> {
  return (await world.drive(app.limits.get("api"))).used;
}

describe.each([
  ["a rate limit", RATE],
  ["a rate limit with keys", { ...RATE, key: byTenant }],
  ["a budget", BUDGET],
])("limits: all starts of %s are used", (_, limit) => {
  test.each([
    ["after quick tasks of another type", { quickTasks: 50, ms: 5 }],
    ["by a new worker that is far from its store", { quickTasks: 0, ms: 80 }],
  ])("%s", async (_, { quickTasks, ms }) => {
    await using world = createWorld();
    const { task, starts } = countingTask(world.clock, limit);
    const quick = defineTask<number>({ name: "quick", run: () => {} });
    const app = await world.app([task, quick], { decorate: laggingStore(world, { ms }) });
    await world.drive(app.createWorker({ concurrency: 5 }).start());
    await world.drive(quick.delayMany(Array.from({ length: quickTasks }, (_, at) => at)));
    await world.clock.advance(1_000);
    await world.drive(task.delayMany(Array.from({ length: 35 }, () => ({ tenant: "a", ms: 500 }))));
    await world.clock.advance(10_000);
    expect(starts).toHaveLength(30);
  });
});

describe.each([
  ["a rate limit", RATE],
  ["a budget", BUDGET],
])("limits: %s", (_, limit) => {
  /** A worker has taken one task, whose batch waits for more. */
  async function gathering(world: World, wait: "2s" | "1m" = "2s") {
    const run = (inputs: number[]) => inputs;
    const task = batched({ name: "batched", limit }, { size: 5, wait }, run);
    const working = await world.app([task], { decorate: laggingStore(world, { ms: 5 }) });
    await world.drive(working.createWorker().start());
    const handle = await world.drive(task.delay(1));
    await world.clock.advance(500);
    const app = await world.app();
    expect(await usedOf(world, app)).toBe(1);
    return { app, working, handle };
  }

  test("does not count a task that a stopping worker gives back", async () => {
    await using world = createWorld();
    const { app, working } = await gathering(world);
    await world.drive(working.close());
    expect(await usedOf(world, app)).toBe(0);
  });

  test("does not count a task that is cancelled after its take", async () => {
    await using world = createWorld();
    const { app, handle } = await gathering(world);
    await world.drive(handle.cancel());
    await world.clock.advance(500);
    expect(await usedOf(world, app)).toBe(0);
  });

  test("counts a task once, however long its batch may wait", async () => {
    await using world = createWorld();
    const { app, handle } = await gathering(world, "1m");
    await world.clock.advance(61_000);
    expect((await app.backend.get(handle.id))?.state).toBe("succeeded");
    expect(await usedOf(world, app)).toBe(1);
  });

  test.each([
    ["of another type", "other", 5],
    ["of the same type", "call", 20],
  ])("counts only handlers that begin after quick tasks %s", async (_, first, taken) => {
    await using world = createWorld();
    const run = async (ms: number) => {
      if (ms > 0) await world.clock.sleep(ms);
    };
    const call = defineTask({ name: "call", limit, run });
    const quick = first === "call" ? call : defineTask({ name: first, limit, run });
    const decorate = laggingStore(world, { ms: 5 });
    const app = await world.app([...new Set([call, quick])], { decorate });
    await world.drive(app.createWorker({ concurrency: 5 }).start());
    await world.drive(quick.delayMany(Array(10).fill(0)));
    await world.clock.advance(1_000);
    await world.drive(call.delayMany(Array(20).fill(1_000)));
    await world.clock.advance(50);
    expect(await usedOf(world, app)).toBe(10 + taken);
    await world.clock.advance(500);
    expect(await usedOf(world, app)).toBe(10 + 5);
  });

  test("counts one start for a consumer whose first take comes too late", async () => {
    await using world = createWorld();
    const delays = [2_000];
    class SlowStore extends PassingStore {
      override async commit(parts: readonly Part[]) {
        const isTake = parts.some(({ witness }) => witness?.startsWith("hand/"));
        if (isTake) await world.clock.sleep(delays.pop() ?? 0);
        return super.commit(parts);
      }
    }
    const task = defineTask<void>({ name: "call", limit, run: () => {} });
    const app = await world.app([task], { decorate: (store) => new SlowStore(store) });
    const { id } = await world.drive(task.delay());
    expect(await world.drive(app.tasks.take(id))).toBeDefined();
    expect([delays, await usedOf(world, app)]).toEqual([[], 1]);
  });

  test("keeps its rate if the begin of an atMostOnce task is recorded slowly", async () => {
    await using world = createWorld();
    const delays = [800, 800];
    class SlowStore extends PassingStore {
      override async commit(parts: readonly Part[]) {
        const isMark = parts.some(
          ({ witness, writes }) => witness === "task/slow#state" && writes.length === 1,
        );
        if (isMark) await world.clock.sleep(delays.pop() ?? 0);
        return super.commit(parts);
      }
    }
    const starts: number[] = [];
    const task = defineTask<void>({
      name: "call",
      atMostOnce: true,
      limit: { ...limit, starts: "1/1s" },
      run: () => void starts.push(world.clock.now()),
    });
    const app = await world.app([task], { decorate: (store) => new SlowStore(store) });
    await world.drive(app.createWorker().start());
    for (const id of ["slow", "next"]) {
      const handle = await world.drive(task.delay(undefined, { id }));
      await world.drive(handle.result());
    }
    const [first = 0, second = 0] = starts;
    expect(second - first).toBeGreaterThanOrEqual(1_000);
    expect([delays, starts.length]).toEqual([[], 2]);
  });

  test.each([
    ["does not count an attempt that middleware refuses", [REFUSING], 0],
    ["counts a handler that throws", [], 1],
  ])("%s", async (_, middleware, used) => {
    await using world = createWorld();
    const run = () => Promise.reject(new Error("No."));
    const task = defineTask<void>({ name: "call", limit, run });
    const app = await world.app([task], { middleware });
    await world.drive(app.createWorker().start());
    const handle = await world.drive(task.delay());
    await expect(world.drive(handle.result())).rejects.toThrow();
    expect(await usedOf(world, app)).toBe(used);
  });
});

test("limits: a worker that stops frees a start although the store fails at first", async () => {
  await using world = createWorld();
  let failures = 0;
  class FailingStore extends PassingStore {
    override async commit(parts: readonly Part[]) {
      const writes = parts.flatMap((part) => part.writes);
      const frees = writes.some(({ op, key }) => op !== "put" && key.startsWith("permit/api/"));
      if (!frees || failures === 2) return super.commit(parts);
      failures += 1;
      throw new StoreUnavailableError("No connection.", "no");
    }
  }
  const task = defineTask<void>({ name: "call", limit: RATE, run: () => {} });
  const decorate = (store: Store) => new FailingStore(store);
  const working = await world.app([task], { middleware: [REFUSING], decorate });
  await world.drive(working.createWorker().start());
  await world.drive(task.delay());
  await world.until(() => failures > 0);
  await world.drive(working.close());
  expect(await usedOf(world, await world.app())).toBe(0);
});
