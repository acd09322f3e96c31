import { expect, test } from "vitest";
import { defineHeldTask, defineQuickTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

test("past: a page, a task, a queue and the workers are shown as they were", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const app = await world.app([task]);
  const worker = app.createWorker({ concurrency: 1 });
  await worker.start();
  // Times are told by heartbeats, which come every 10 s.
  await world.clock.advance(20_000);
  await task.delay(1, { id: "first" });
  await world.until(() => calls.length === 1);
  await task.delay(2, { id: "second" });
  const { revision } = await app.tasks.list();
  await world.clock.advance(20_000);
  const then = world.clock.now();
  await world.clock.advance(60_000);
  calls[0]?.end.resolve(1);
  await world.until(() => calls.length === 2);
  calls[1]?.end.resolve(2);
  await world.drive(app.tasks.handle("second").result());
  await world.drive(worker.stop());
  await app.tasks.remove("first");
  await world.clock.advance(30_000);
  for (const at of [revision, new Date(then), new Date(then).toISOString(), "95s"]) {
    const states = (await app.tasks.list({ at })).items.map(({ id, state }) => [id, state]);
    expect(states).toEqual([
      ["first", "running"],
      ["second", "pending"],
    ]);
    expect(await app.tasks.get("first", { at })).toMatchObject({ state: "running", input: 1 });
    expect(await app.tasks.tree("first", { at })).toMatchObject({ task: { state: "running" } });
    expect(await app.queues.get("default", { at })).toMatchObject({ waiting: 1, running: 1 });
    const [queue] = await app.queues.list({ at });
    expect(queue).toMatchObject({ waiting: 1, workers: 1, slots: 1 });
    expect((await app.workers.list({ at })).items).toMatchObject([{ running: 1 }]);
    expect((await app.tasks.list({ at, latest: true })).items).toHaveLength(2);
  }
  expect(await app.tasks.get("first")).toBeUndefined();
  expect(await app.tasks.tree("first")).toBeUndefined();
  expect((await app.workers.list()).items).toEqual([]);
});

test("past: the pages of a list are of one moment, whatever goes on", async () => {
  await using world = createWorld();
  const app = await world.app();
  for (let n = 0; n < 5; n += 1) await app.tasks.enqueue("t", n, { id: `t${n}` });
  const first = await app.tasks.list({ limit: 3 });
  await app.tasks.remove("t4");
  await app.tasks.enqueue("t", 0, { id: "t5" });
  const { cursor = "", revision } = first;
  const second = await app.tasks.list({ limit: 3, cursor, at: revision });
  expect(second.items.map(({ id }) => id)).toEqual(["t3", "t4"]);
  expect(second.revision).toBe(revision);
});

test("past: what the history does not reach is refused with the time to which it does", async () => {
  await using world = createWorld();
  const quick = defineQuickTask("quick");
  const app = await world.app([quick]);
  await app.createWorker().start();
  await world.clock.advance(600_000);
  const { revision } = await app.tasks.list();
  world.storage.compact(revision - 5);
  await expect(app.tasks.list({ at: "1h" })).rejects.toMatchObject({
    code: "HISTORY_LOST",
    message: expect.stringMatching(/only goes back to 20\d\d-/),
  });
  await expect(app.tasks.list({ at: "soon" })).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  await expect(app.tasks.list({ at: Date.now() })).rejects.toMatchObject({
    code: "INVALID_OPTIONS",
    message: expect.stringContaining(`at most ${revision}`),
  });
  await expect(app.tasks.list({ at: 0 })).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  expect(() => app.queues.list({ when: 1 } as never)).toThrow("known options: at");
});
