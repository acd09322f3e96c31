import { expect, test } from "vitest";
import { noteEvents } from "../../support/events.ts";
import { LossyStore } from "../../support/lossy-store.ts";
import { createWorld } from "../../support/world.ts";
import { byTenant, countingTask } from "./support.ts";

test("limits get: each key tells who has its permits and how many wait for them", async () => {
  await using world = createWorld();
  const { task, now } = countingTask(world.clock, [
    { key: byTenant, running: 2 },
    { across: "database", running: 3 },
  ]);
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 10 }).start();
  await world.drive(app.limits.set("order", { key: "b", running: 1 }));
  for (const tenant of ["a", "b"]) {
    for (const at of [1, 2, 3, 4]) {
      await task.delay({ tenant, ms: 600_000 }, { id: `${tenant}${at}`, priority: 9 - at });
    }
    await world.until(() => now.get(tenant) === (tenant === "a" ? 2 : 1));
  }
  const view = await world.drive(app.limits.get("order"));
  expect(view).toMatchObject({
    ...{ kind: "running", count: 2, keys: { b: { count: 1 } }, used: 3, usedExact: true },
    ...{ waiting: 5, moreKeys: false },
    perKey: [
      { key: "b", count: 1, used: 1, tasks: ["b1"], waiting: 3 },
      { key: "a", count: 2, used: 2, tasks: expect.arrayContaining(["a1", "a2"]), waiting: 2 },
    ],
  });
  const database = await world.drive(app.limits.get("database"));
  expect(database.perKey).toMatchObject([{ key: undefined, used: 3, waiting: 5 }]);
  const first = await world.drive(app.limits.list({ limit: 1 }));
  expect(first).toMatchObject({ items: [{ limit: "database", waiting: 5 }], cursor: "database" });
  const rest = await world.drive(app.limits.list({ cursor: "database" }));
  expect(rest.items).toMatchObject([{ limit: "order", used: 3, waiting: 5 }]);
  expect(rest.cursor).toBeUndefined();
  await expect(async () => app.limits.list({ limit: 0 })).rejects.toThrow("limit must be");
});

test("limits list: the Beat's heartbeat is no damaged limit", async () => {
  await using world = createWorld();
  const { task } = countingTask(world.clock, { key: byTenant, running: 2 });
  const app = await world.app([task], { decorate: (store) => new LossyStore(store) });
  app.createBeat().start();
  await world.until(async () => (await world.store.get("limit/~")) !== undefined);
  using damage = noteEvents("etask:record:malformed");
  const page = await world.drive(app.limits.list({ limit: 1 }));
  expect(page).toMatchObject({ items: [{ limit: "order" }], cursor: undefined });
  expect(damage.seen).toEqual([]);
});

test("limits get: of a great many keys it shows some, and says that there are more", async () => {
  await using world = createWorld();
  const { task } = countingTask(world.clock, { key: byTenant, running: 2 });
  const app = await world.app([task], { beat: false });
  const inputs = Array.from({ length: 1_500 }, (_, at) => ({ tenant: `t${at % 700}` }));
  await world.drive(task.delayMany(inputs));
  await world.drive(task.delayMany(Array.from({ length: 300 }, () => ({ tenant: "busy" }))));
  const view = await world.drive(app.limits.get("order"));
  expect(view).toMatchObject({ waiting: 1_800, used: 0, moreKeys: true });
  expect(view.perKey).toHaveLength(100);
  expect(view.perKey[0]).toMatchObject({ key: "busy", waiting: 300 });
});
