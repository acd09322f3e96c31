/** A list never ends while there are matches, however many other tasks there are. */
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import type { TaskList } from "../../../src/client/contract.ts";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import { TASKS } from "../../../src/dashboard/views/tasks.ts";
import { countIn, prefixRange } from "../../../src/store/range.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

const visitor = { rights: new Set(["read", "payloads"] as const), user: undefined };
const approved = defineSignal("approved");
const numbers = (length: number) => Array.from({ length }, (_, n) => n);
const idsOf = (tasks: readonly { id: string }[]) => tasks.map(({ id }) => id).sort();

/** Follows the cursors of a list to its end. */
async function listAll(world: World, app: App, asked: string) {
  const viewer = new ViewCache(app, world.clock);
  const query = new URLSearchParams(asked);
  const pages: TaskList[] = [];
  do {
    const { text } = await world.drive(viewer.read({ name: "tasks", view: TASKS, query, visitor }));
    pages.push(JSON.parse(text));
    query.set("cursor", pages.at(-1)?.cursor ?? "");
  } while (query.get("cursor"));
  expect(pages.at(-1)?.complete).toBe(true);
  return { pages, ids: idsOf(pages.flatMap(({ rows }) => rows)) };
}

/** Workflows that wait for a signal, and whose worker has stopped. */
async function sleepingOrders(world: World, count: number, options: object = {}) {
  const order = defineTask({
    name: "order",
    ...options,
    run: (_: number, ctx) => ctx.waitFor(approved, { timeout: "3d" }),
  });
  const app = await world.app([order]);
  const ids = idsOf(await world.drive(order.delayMany(numbers(count))));
  const worker = app.createWorker({ awake: 0, concurrency: 200 });
  await worker.start();
  await world.until(async () => (await countIn(world.store, prefixRange("due/"))) === count);
  // A worker that stops wakes the workflows that have only just gone to sleep.
  await world.clock.advance(120_000);
  await world.drive(worker.stop());
  return { app, ids };
}

test("workflows: one is found behind 20,500 tasks that are due sooner", async () => {
  await using world = createWorld();
  const { app, ids } = await sleepingOrders(world, 1);
  const mails = numbers(20_500).map((input) => ({ input }));
  await world.drive(app.tasks.enqueueMany("mail", mails, { in: "30m" }));
  const found = await listAll(world, app, "tab=workflows");
  expect(found.ids).toEqual(ids);
  expect(found.pages[0]).toMatchObject({ rows: [], complete: false, looked: { count: 20_000 } });
});

test("workflows: each of 2,100 is listed once, asleep or ready to continue", async () => {
  await using world = createWorld();
  const { app, ids } = await sleepingOrders(world, 2_100);
  await world.drive(Promise.all(ids.slice(900).map((id) => app.tasks.signal(id, "approved", 1))));
  expect((await listAll(world, app, "tab=workflows&limit=200")).ids).toEqual(ids);
});

test("workflows: one that waits for its limit to continue is listed", async () => {
  await using world = createWorld();
  const { app, ids } = await sleepingOrders(world, 1, { limit: { running: 1 } });
  const [id = ""] = ids;
  await world.drive(app.tasks.signal(id, "approved", 1));
  expect(await app.tasks.get(id)).toMatchObject({ state: "pending" });
  expect((await listAll(world, app, "tab=workflows")).ids).toEqual(ids);
});

test("running: each of 2,100 tasks is listed once", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const app = await world.app([task]);
  const ids = idsOf(await world.drive(task.delayMany(numbers(2_100))));
  for (const _ of numbers(3)) await app.createWorker({ concurrency: 700, drain: 0 }).start();
  await world.until(() => calls.length === ids.length);
  expect((await listAll(world, app, "tab=running&limit=200")).ids).toEqual(ids);
});

test.each([
  ["in the same millisecond", 700, 1],
  ["in 105 queues", 105, 105],
])("failed: all tasks that failed %s are listed", async (_, count, queues) => {
  await using world = createWorld();
  const app = await world.app([]);
  const items = numbers(count).map((input) => ({ input, queue: `q${input % queues}` }));
  const ids = idsOf(await world.drive(app.tasks.enqueueMany("job", items)));
  for (const id of ids) await (await app.tasks.take(id))?.fail(new Error("broken"));
  expect((await listAll(world, app, "tab=failed")).ids).toEqual(ids);
});

test.for([3, 4])("recent: the oldest of many chosen ids is found, in layout %i", async (layout) => {
  await using world = createWorld();
  if (layout === 3) await useThirdLayout(world.store);
  const mail = defineTask({ name: "mail", run: (n: number) => n });
  const app = await world.app([mail]);
  await app.tasks.enqueue("order", "A-19", { id: "order" });
  await world.clock.advance("1m");
  const mailedAt = world.clock.now();
  for (const batch of numbers(44)) {
    await world.drive(mail.delayMany(numbers(500), (n) => ({ id: `mail-${batch}-${n}` })));
    await world.clock.advance(1);
  }
  world.storage.compact(await currentRevision(world.store));
  expect((await listAll(world, app, "name=order")).ids).toEqual(["order"]);
  const { ids, pages } = await listAll(world, app, "text=a-19");
  expect(ids).toEqual(["order"]);
  expect(pages.reduce((sum, { looked }) => sum + (looked?.count ?? 0), 0)).toBe(22_001);
  // The first 5,000 tasks are the last ten batches.
  expect(pages[0]?.looked?.backTo).toBe(new Date(mailedAt + 34).toISOString());
});
