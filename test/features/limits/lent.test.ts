import { expect, test } from "vitest";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { dropSessions } from "../../support/sessions.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";
import { countingTask, permitsIn } from "./support.ts";

/** Orders that are alike. */
function orders(count: number, ms: number) {
  return Array.from({ length: count }, () => ({ tenant: "a", ms }));
}

test("limits: of a wide one a worker's permits serve one task after the other", async () => {
  await using world = createWorld();
  const { task, most, starts } = countingTask(world.clock, { running: 100 });
  const app = await world.app([task]);
  const worker = app.createWorker({ concurrency: 10 });
  const handles = await task.delayMany(orders(500, 20));
  await worker.start();
  await world.until(() => starts.length > 300);
  const before = world.storage.revision;
  await world.until(() => starts.length > 400);
  const { entries: permits } = world.storage.range({ start: "permit/", end: "permit0" }, {});
  const isOlder = permits.filter(({ modRevision }) => modRevision <= before);
  // A hundred tasks have ended since.
  expect(isOlder.length).toBeGreaterThan(5);
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(most.get("a")).toBe(10);
  await world.until(() => permitsIn(world).length === 0);
  await world.drive(worker.stop());
  const { entries } = world.storage.range({ start: "hand/", end: "hand0" }, {});
  expect(entries).toEqual([]);
});

test("limits: nobody waits for a permit that another worker has and does not need", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { task, now, most, starts } = countingTask(world.clock, { running: 30 });
  const apps = [await world.app([task]), await world.app([task])];
  await apps[0]?.createWorker({ concurrency: 15 }).start();
  await task.delayMany(orders(15, 50));
  await world.until(() => now.get("a") === 15);
  await task.delayMany(orders(50, 10_000));
  await apps[1]?.createWorker({ concurrency: 40 }).start();
  await world.until(() => now.get("a") === 30);
  await world.clock.advance(5_000);
  expect(starts).toHaveLength(15 + 30);
  expect(most.get("a")).toBe(30);
});

test("limits: of permits that a worker has for itself it is known who runs on them", async () => {
  await using world = createWorld();
  const { task, now } = countingTask(world.clock, { running: 20 });
  const app = await world.app([task]);
  const handles = await task.delayMany(orders(25, 60_000));
  await app.createWorker({ concurrency: 6 }).start();
  await world.until(() => now.get("a") === 6);
  const [view] = (await world.drive(app.limits.get("order"))).perKey;
  expect(view).toMatchObject({ used: 6, waiting: 19 });
  const running = handles.slice(0, 6).map(({ id }) => id);
  expect(view?.tasks).toEqual(running.toSorted());
  await world.drive(app.limits.set("order", { running: 6 }));
  const why = await world.drive(app.tasks.why(handles[20]?.id ?? ""));
  expect(JSON.stringify(why)).toContain(running.toSorted()[0]);
});

test("limits: a worker that outlives its lease gives back its own permits", async () => {
  await using world = createWorld();
  const { task, now, most } = countingTask(world.clock, { running: 16 });
  const apps = [await world.app([task]), await world.app([task])];
  const handles = await task.delayMany(orders(20, 2_000));
  await apps[0]?.createWorker({ concurrency: 4 }).start();
  await world.until(() => now.get("a") === 4);
  expect(permitsIn(world)).toHaveLength(4);
  await dropSessions(world);
  await apps[1]?.createWorker({ concurrency: 20 }).start();
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  // Those of the worker that was taken for dead were not stopped at once.
  expect(most.get("a")).toBeLessThanOrEqual(16 + 4);
  await world.until(() => permitsIn(world).length === 0);
});

test("limits: the permits that a dead worker had for itself come back", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held", { limit: { running: 16 } });
  const app = await world.app([task]);
  await task.delayMany(Array.from({ length: 20 }, (_, n) => n));
  const { kill } = await startMortalWorker(world, [task], { concurrency: 4 });
  await world.until(() => calls.length === 4);
  await kill();
  await world.drive(app.createWorker({ concurrency: 20 }).start());
  await world.clock.advance("1m");
  expect(calls.slice(4)).toHaveLength(16);
});

test("limits: a lowered number holds for the permits of workers, too", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { task, now, starts } = countingTask(world.clock, { running: 40 });
  const app = await world.app([task]);
  await task.delayMany(orders(200, 100));
  await app.createWorker({ concurrency: 10 }).start();
  await world.until(() => starts.length > 50);
  await world.drive(app.limits.set("order", { running: 2 }));
  await world.clock.advance(1_000);
  const before = starts.length;
  await world.clock.advance(1_000);
  expect(now.get("a")).toBeLessThanOrEqual(2);
  expect(starts.length - before).toBeGreaterThan(10);
  expect(starts.length - before).toBeLessThanOrEqual(22);
});
