/** A handler that outlives its worker keeps its permit. */
import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { countingTask, permitsIn } from "./support.ts";

test.each([
  ["a permit of the task", 1],
  ["permits that the worker lends", 30],
])("limits: a handler that outlasts the drain keeps %s", async (_what, running) => {
  await using world = createWorld();
  const { task, now, most } = countingTask(world.clock, { running });
  const [old, next] = [await world.app([task]), await world.app([task])];
  const orders = Array.from({ length: running }, () => ({ tenant: "a", ms: 60_000 }));
  const handles = await task.delayMany(orders);
  const concurrency = Math.ceil(running / 3);
  await old.createWorker({ concurrency, drain: "1s" }).start();
  await world.until(() => now.get("a") === concurrency);
  await next.createWorker({ concurrency: 2 * running }).start();
  await world.drive(old.close());
  expect(now.get("a")).toBeGreaterThanOrEqual(concurrency);
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(most.get("a")).toBe(running);
  await world.until(() => permitsIn(world).length === 0);
});

test("limits: a stopped worker stays, without queues, until a timed-out handler has ended", async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "deaf",
    limit: { running: 1 },
    timeout: { soft: "1s", hard: "2s" },
    run: () => world.clock.sleep(60_000),
  });
  const app = await world.app([task]);
  const worker = app.createWorker();
  await worker.start();
  await world.drive((await task.delay()).settle());
  await world.drive(worker.stop());
  await world.clock.advance(40_000);
  expect(permitsIn(world)).toHaveLength(1);
  expect((await app.workers.list()).items).toMatchObject([{ queues: [], concurrency: 0 }]);
  await world.clock.advance(21_000);
  expect(permitsIn(world)).toEqual([]);
  expect((await app.workers.list()).items).toEqual([]);
});
