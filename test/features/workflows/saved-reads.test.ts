import { expect, test } from "vitest";
import { type AppOptions, again, defineTask, FinalError } from "../../../src/index.ts";
import type { Store } from "../../../src/store/store.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import { createWorld, type World } from "../../support/world.ts";
import { DistantStore } from "../../system/cost/distant-store.ts";
import { KEY_A, withKeys } from "../encryption/keys.ts";

/** Starts a worker, and notes when it first makes each call. The tasks belong to another app. */
async function startWorker(
  world: World,
  tasks: readonly RegisteredTask[],
  options: Partial<AppOptions> = {},
) {
  const { clock } = world;
  const calls = new Map<string, number>();
  const onCall = (call: string) => calls.set(call, calls.get(call) ?? clock.now());
  const decorate = (store: Store) => new DistantStore(store, { clock, roundTripMs: 20, onCall });
  const app = await world.app(tasks, { ...options, decorate, beat: false });
  await world.drive(app.createWorker({ idle: false }).start());
  const producer = await world.app(tasks, options);
  await world.drive(producer.createWorker({ queues: ["beat"], idle: false }).start());
  await clock.advance(1_000);
  return { calls, producer };
}

test.each([
  ["a small result", 10, {}, false],
  ["an encrypted result", 10, withKeys(KEY_A), false],
  ["a large result", 9_000, {}, true],
])("saved reads: a parent gets %s of its child", async (_, length, options, isRead) => {
  await using world = createWorld();
  const child = defineTask<void, string>({ name: "child", run: () => "x".repeat(length) });
  const parent = defineTask<void, number>({
    name: "parent",
    run: async (_input, ctx) => (await ctx.run(child)).length,
  });
  const { calls } = await startWorker(world, [child, parent], options);
  expect(await world.drive((await parent.delay(undefined, { id: "t" })).result())).toBe(length);
  expect(calls.has("read task/t/child#state")).toBe(isRead);
  expect(calls.has("read task/t#state")).toBe(false);
});

test.each(["again", "retry", "remove"])("saved reads: no old success after %s", async (how) => {
  await using world = createWorld();
  let runs = 0;
  const child = defineTask<void, number>({
    name: "child",
    run: async () => {
      runs += 1;
      await world.clock.sleep(20_000);
      return runs;
    },
  });
  const got: number[] = [];
  const parent = defineTask<number, unknown>({
    name: "parent",
    run: async (_, ctx) => {
      const result = ctx.run(child);
      // It wakes while the child runs.
      await ctx.sleep("pause", "10s");
      if (got.push(await result) > 1) return undefined;
      if (how === "again") return again(0);
      throw new FinalError("Once more.");
    },
  });
  const { producer } = await startWorker(world, [child, parent]);
  await parent.delay(0, { id: "t" });
  await world.clock.advance(25_000);
  if (how === "retry") await world.drive(producer.tasks.retry("t", { from: "child", force: true }));
  if (how === "remove") {
    await world.drive(producer.tasks.remove("t"));
    await parent.delay(0, { id: "t" });
  }
  await world.until(() => got.length === 2);
  expect(got).toEqual([1, 2]);
});

test("saved reads: a woken workflow reads its spec and its steps at once", async () => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    run: (_: string, ctx: TaskContext) => ctx.sleep("pause", "10s"),
  });
  const { calls } = await startWorker(world, [flow]);
  const handle = await flow.delay("x".repeat(9_000), { id: "t" });
  await world.clock.advance(5_000);
  calls.clear();
  await world.drive(handle.result());
  expect(calls.has("read step/t#")).toBe(true);
  expect(calls.get("read step/t#")).toBe(calls.get("read task/t#spec"));
});
