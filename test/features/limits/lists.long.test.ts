import { expect, test } from "vitest";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { diagnose } from "../../support/diagnose.ts";
import { holdStore } from "../../support/held-store.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { byTenant, countingTask, type Order } from "./support.ts";

const VISITOR = { rights: new Set(["read"] as const), user: undefined };

/** All tasks that the dashboard lists as waiting in a queue, page by page. */
async function listed(
  world: World,
  app: Awaited<ReturnType<World["app"]>>,
  limit: number,
): Promise<string[]> {
  const viewer = new ViewCache(app, world.clock, (task) => task);
  const view = VIEWS.tasks;
  if (!view) throw new Error("There is no such view.");
  const ids: string[] = [];
  for (let cursor: string | undefined = ""; cursor !== undefined;) {
    const query = new URLSearchParams({ tab: "waiting", queue: "default", limit: String(limit) });
    if (cursor) query.set("cursor", cursor);
    const look = viewer.read({ name: "tasks", view, query, visitor: VISITOR });
    const page = JSON.parse((await world.drive(look)).text);
    ids.push(...page.rows.map(({ id }: { readonly id: string }) => id));
    cursor = page.cursor;
  }
  return ids;
}

test("limits: a queue tells of the oldest of its tasks, and since when one could be taken", async () => {
  await using world = createWorld();
  const { task } = countingTask(world.clock, { key: byTenant, running: 1 });
  const free = defineTask({ name: "free", run: () => {} });
  const app = await world.app([task, free], { beat: false });
  const firstAt = world.clock.now();
  await task.delay({ tenant: "a" }, { id: "a1", priority: 1 });
  await world.clock.advance(1_000);
  const secondAt = world.clock.now();
  await task.delay({ tenant: "b" }, { id: "b1", when: "idle" });
  await task.delay({ tenant: "a" }, { id: "a2" });
  const look = () => world.drive(app.queues.get("default"));
  expect(await look()).toMatchObject({
    ...{ waiting: 3, waitingIdle: 1 },
    ...{ oldestAt: new Date(firstAt), waitingSince: new Date(firstAt) },
  });
  const taken = await world.drive(app.tasks.take("a1"));
  expect((await look()).waitingSince).toBeUndefined();
  expect((await look()).oldestAt).toEqual(new Date(secondAt));
  await world.clock.advance(1_000);
  const thirdAt = world.clock.now();
  await free.delay(undefined);
  expect((await look()).waitingSince).toEqual(new Date(thirdAt));
  await world.drive(taken?.succeed() ?? Promise.reject());
  expect((await look()).waitingSince).toEqual(new Date(secondAt));
  expect(await world.drive(app.queues.list())).toMatchObject([await look()]);
});

test("limits: the dashboard lists all that waits in a queue, each once", async () => {
  await using world = createWorld();
  const { task } = countingTask(world.clock, { key: byTenant, running: 1 });
  const free = defineTask({ name: "free", run: () => {} });
  const app = await world.app([task, free], { beat: false });
  const ids: string[] = [];
  for (let at = 0; at < 6; at += 1) {
    ids.push((await free.delay(undefined, { id: `free-${at}`, priority: at })).id);
  }
  for (let at = 0; at < 9; at += 1) {
    ids.push((await task.delay({ tenant: `t${at % 4}` }, { id: `order-${at}` })).id);
  }
  const order = [5, 4, 3, 2, 1, 0].map((at) => `free-${at}`);
  for (const limit of [2, 3, 5, 6, 50]) {
    const found = await listed(world, app, limit);
    expect(found.slice(0, 6)).toEqual(order);
    expect(found.toSorted()).toEqual(ids.toSorted());
  }
});

test("limits: the doctor finds a kind in a line that no worker knows", async () => {
  await using world = createWorld();
  const { task } = countingTask(world.clock, { key: byTenant, running: 1 });
  const known = defineTask<Order>({ name: "known", run: () => {} });
  const app = await world.app([task, known], { beat: false });
  await world.drive(known.delayMany(Array.from({ length: 1_100 }, () => ({ tenant: "a" }))));
  await task.delay({ tenant: "a" });
  const other = await world.app([known], { beat: false });
  await world.drive(other.createWorker({ concurrency: 1, queues: ["default"] }).start());
  await app.queues.pause("default");
  const findings = await diagnose(app.store, world.clock);
  expect(findings.filter(({ check }) => check === "kinds")).toMatchObject([
    {
      level: "error",
      message: expect.stringMatching(/^1 order task is waiting for a worker that/),
    },
  ]);
});

test("limits: the oldest task is seen among thousands of keys, also behind many that wait", async () => {
  await using world = createWorld();
  const { task } = countingTask(world.clock, { key: byTenant, running: 1 });
  const app = await world.app([task]);
  const held = Array.from({ length: 100 }, (_, at) => ({ tenant: `held-${at}`, ms: 3_600_000 }));
  const worker = app.createWorker({ concurrency: 100 });
  await worker.start();
  await world.drive(task.delayMany(held));
  await world.until(() => worker.running === 100);
  const firstAt = world.clock.now();
  await world.drive(task.delayMany(held));
  await world.clock.advance(5_000);
  const freeAt = world.clock.now();
  await task.delay({ tenant: "free" });
  await world.clock.advance(5_000);
  const others = Array.from({ length: 10_000 }, (_, at) => ({ tenant: `t-${at}` }));
  await world.drive(task.delayMany(others));
  const seen = { oldestAt: new Date(firstAt), waitingSince: new Date(freeAt), oldestExact: true };
  expect(await world.drive(app.queues.get("default"))).toMatchObject(seen);
  expect(await world.drive(app.queues.list())).toMatchObject([seen]);
});

test("limits: very many lines, and a very long one, cost a queue's view no more", async () => {
  await using world = createWorld();
  const held = holdStore(TroubledStore);
  const { task } = countingTask(world.clock, { key: byTenant, running: 1 });
  const app = await world.app([task], { decorate: held.decorate, beat: false });
  const [keys, long] = [10_000, 100_000];
  const firstAt = world.clock.now();
  await world.drive(task.delayMany(Array.from({ length: long }, () => ({ tenant: "long" }))));
  await world.clock.advance(1_000);
  await world.drive(
    task.delayMany(Array.from({ length: keys }, (_, at) => ({ tenant: `tenant-${at}` }))),
  );
  const before = held.store.entriesRead;
  const view = await world.drive(app.queues.get("default"));
  expect(view.waiting).toBe(keys + long);
  expect(view.oldestAt).toEqual(new Date(firstAt));
  expect(held.store.entriesRead - before).toBeLessThan(1.2 * keys + 1_000);
});
