/** Lists and bulk changes through the index of tasks: what they return, and what they read. */
import { expect, test } from "vitest";
import { type App, defineTask, type ListOptions, type TaskView } from "../../../src/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { type KeyRange, prefixRange } from "../../../src/store/range.ts";
import type { RangeOptions } from "../../../src/store/store.ts";
import { parseTaskKey } from "../../../src/task/keys/keyspace.ts";
import { createSeededRandom } from "../../../src/testing/seeded-random.ts";
import { holdStore } from "../../support/held-store.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

class NotingStore extends PassingStore {
  tasks = new Set<string>();
  entries = 0;
  reads = 0;
  afterRead = async (_range: KeyRange): Promise<unknown> => undefined;

  override async range(range: KeyRange, options?: RangeOptions) {
    const page = await super.range(range, options);
    this.reads += 1;
    this.entries += page.entries.length;
    for (const { key } of options?.keysOnly ? [] : page.entries) {
      const id = parseTaskKey(key)?.id;
      if (id !== undefined) this.tasks.add(id);
    }
    await this.afterRead(range);
    return page;
  }

  reset(): void {
    this.tasks.clear();
    this.entries = 0;
    this.reads = 0;
  }
}

const idsOf = (tasks: readonly { id: string }[]) => tasks.map(({ id }) => id);
const keysOf = async ({ store }: World, prefix: string) =>
  (await store.range(prefixRange(prefix))).entries.map(({ key }) => key);

async function listAll(app: App, options: ListOptions): Promise<TaskView[]> {
  const tasks: TaskView[] = [];
  let cursor: string | undefined;
  do {
    const page = await app.tasks.list({ ...options, ...(cursor && { cursor }) });
    tasks.push(...page.items);
    cursor = page.cursor;
  } while (cursor !== undefined);
  return tasks;
}

/** Two names that share a queue, one with a queue of its own, and a workflow. */
async function openShop(world: World) {
  const run = (fails: boolean) => {
    if (fails) throw new Error("No.");
  };
  const once = { retry: { attempts: 1 }, retention: "1d", run } as const;
  const mail = defineTask({ name: "mail", ...once });
  const sms = defineTask({ name: "sms", ...once });
  const crawl = defineTask({ name: "crawl", queue: "bulk", ...once });
  const order = defineTask({
    name: "order",
    ...once,
    run: (fails: boolean, ctx) => ctx.run(mail, fails),
  });
  const held = holdStore(NotingStore);
  const worked = await world.app([mail, sms, crawl, order]);
  const app = await world.app([], { decorate: held.decorate });
  const worker = worked.createWorker({ queues: ["default"], concurrency: 50 });
  await worker.start();
  return { mail, sms, crawl, order, app, store: held.store };
}

test.each([1, 2])("list: each filter and order gives what a scan does (seed %i)", async (seed) => {
  await using world = createWorld(seed);
  const random = createSeededRandom(seed);
  const below = (count: number) => Math.floor(random.next() * count);
  const { mail, sms, crawl, order, app } = await openShop(world);
  const begin = world.clock.now();
  for (let round = 0; round < 25; round += 1) {
    const calls = Array.from({ length: 12 }, (_, n) =>
      [mail, sms, crawl, order][below(4)]?.delay(below(5) === 0, {
        priority: below(2),
        ...(below(3) === 0 && { id: `chosen/${below(1_000_000)}-${n}` }),
        ...(below(5) === 0 && { in: "1h" }),
      }),
    );
    const ids = idsOf(await Promise.all(calls as Promise<{ id: string }>[]));
    await world.clock.advance(100 + below(400));
    const [retried, cancelled, removed] = ids as [string, string, string];
    await app.tasks.retry(retried, { force: true }).catch(() => {});
    await app.tasks.cancel(cancelled);
    await app.tasks.remove(removed).catch(() => {});
  }
  await crawl.delayMany(Array(700).fill(false));
  await world.clock.advance(1_000);
  const all = await listAll(app, { limit: 1_000 });
  const changedAt = (task: TaskView) => Number(task.finishedAt ?? task.createdAt);
  const since = new Date(begin + 4_000);
  const cases: [ListOptions, (task: TaskView) => boolean][] = [
    [{}, () => true],
    [{ name: "sms" }, ({ name }) => name === "sms"],
    [{ name: ["mail", "crawl"] }, ({ name }) => name === "mail" || name === "crawl"],
    [{ queue: "bulk" }, ({ queue }) => queue === "bulk"],
    [{ state: "succeeded", roots: true }, (t) => t.state === "succeeded" && !t.parent],
    [{ state: ["failed", "cancelled"] }, (t) => t.state === "failed" || t.state === "cancelled"],
    [{ state: "scheduled", name: "mail" }, (t) => t.state === "scheduled" && t.name === "mail"],
    [{ state: "pending" }, ({ state }) => state === "pending"],
    [{ state: "succeeded", since }, (t) => t.state === "succeeded" && changedAt(t) >= +since],
    [{ prefix: "chosen/" }, ({ id }) => id.startsWith("chosen/")],
  ];
  for (const [filter, matches] of cases) {
    const expected = all.filter(matches);
    expect(expected.length).toBeGreaterThan(0);
    const limit = expected.length > 500 ? 170 : 11;
    expect(idsOf(await listAll(app, { ...filter, limit }))).toEqual(idsOf(expected));
    const newestFirst = expected.toReversed().toSorted((a, b) => changedAt(b) - changedAt(a));
    const latest = await listAll(app, { ...filter, limit, latest: true });
    expect(idsOf(latest)).toEqual(idsOf(newestFirst));
  }
});

test("list: a filter by state, queue, name or since reads only the tasks that it returns", async () => {
  await using world = createWorld();
  const { mail, sms, crawl, app, store } = await openShop(world);
  await Promise.all([mail.delayMany(Array(900).fill(false)), sms.delayMany([false, true, true])]);
  await mail.delayMany(Array(50).fill(false), { in: "1d" });
  await crawl.delayMany(Array(300).fill(false));
  await world.clock.advance("1m");
  await mail.delay(true);
  await world.clock.advance("1s");
  for (const [filter, count] of [
    [{ name: "sms" }, 3],
    [{ state: "failed" }, 3],
    [{ state: "cancelled" }, 0],
    [{ queue: "default", state: "pending" }, 0],
    [{ queue: "bulk" }, 100],
    [{ since: "30s" }, 1],
    [{ state: ["failed", "expired"], since: "30s" }, 1],
  ] as const) {
    for (const latest of [false, true]) {
      store.reset();
      const { items } = await app.tasks.list({ ...filter, latest });
      expect(items).toHaveLength(count);
      expect(store.tasks).toEqual(new Set(idsOf(items)));
    }
  }
  store.reset();
  const { ids } = await app.tasks.removeMany({ name: "sms" });
  expect([ids.length, store.tasks]).toEqual([3, new Set(ids)]);
});

test("list: a page costs little if most tasks match, or if the backlog is long and old", async () => {
  await using world = createWorld();
  const { crawl, app, store } = await openShop(world);
  const ids: string[] = [];
  for (let round = 0; round < 60; round += 1) {
    ids.push(...idsOf(await crawl.delayMany(Array(200).fill(false))));
    await world.clock.advance(1);
  }
  await world.clock.advance("1h");
  store.reset();
  expect(idsOf((await app.tasks.list({ name: "crawl" })).items)).toEqual(ids.slice(0, 100));
  expect(store.entries).toBeLessThan(ids.length / 3);
  store.reset();
  const { items } = await app.tasks.list({ latest: true });
  expect(idsOf(items)).toEqual(ids.slice(-100).reverse());
  expect(store.entries).toBeLessThan(ids.length / 3);
});

test("list: a page of latest does not read all delayed tasks of one bulk call", async () => {
  await using world = createWorld();
  class SlowStore extends PassingStore {
    override async commit(parts: readonly Part[]) {
      await world.clock.sleep(1);
      return super.commit(parts);
    }
  }
  const held = holdStore(NotingStore);
  const task = defineTask({ name: "letter", run: (_: number) => {} });
  const app = await world.app([task], { decorate: (store) => held.decorate(new SlowStore(store)) });
  const ids = idsOf(await world.drive(task.delayMany(Array(12_000).fill(0), { in: "1h" })));
  held.store.reset();
  const { items } = await app.tasks.list({ latest: true });
  expect(idsOf(items)).toEqual(ids.slice(-100).reverse());
  expect(held.store.entries).toBeLessThan(ids.length / 2);
});

test("list: latest orders by the last change of state, and has running tasks", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 2 }).start();
  for (const id of ["first", "second", "third", "fourth"]) {
    await task.delay(0, { id });
    await world.clock.advance("1s");
  }
  await app.queues.pause("default");
  calls[0]?.end.resolve(1);
  await world.clock.advance("1s");
  const { items } = await app.tasks.list({ latest: true });
  expect(items.map(({ id, state }) => `${id} ${state}`)).toEqual([
    "first succeeded",
    "fourth pending",
    "third pending",
    "second running",
  ]);
  calls[1]?.end.resolve(1);
});

test("cancelMany: misses no task that moves between the indexes meanwhile", async () => {
  await using world = createWorld();
  const { crawl, app, store } = await openShop(world);
  const mover = await world.app();
  const waiting = await crawl.delay(false, { id: "waiting" });
  const delayed = await crawl.delay(false, { id: "delayed", in: "1h" });
  // After each read of an index, the tasks change places.
  let isSwapped = false;
  store.afterRead = async ({ start }) => {
    if (!/^(by|ready)\//.test(start) || isSwapped) return;
    isSwapped = true;
    await mover.tasks.edit(waiting.id, { in: "1h" });
    await mover.tasks.edit(delayed.id, { in: 0 });
  };
  const { ids } = await app.tasks.cancelMany({ name: "crawl" });
  expect([isSwapped, ids]).toEqual([true, ["delayed", "waiting"]]);
});

test("index: retention leaves no entry, and a task that is not kept gets none", async () => {
  await using world = createWorld();
  const { mail, sms, order, app } = await openShop(world);
  await mail.delay(false, { retention: 0 });
  await world.clock.advance("1s");
  expect(await keysOf(world, "lane/succeeded")).toEqual([]);
  await mail.delay(true, { retention: 0 });
  await world.clock.advance("1s");
  expect(await keysOf(world, "by/")).toEqual([]);
  await Promise.all([mail, sms, order].map((task) => task.delayMany([true, false, false])));
  await world.clock.advance("1s");
  expect((await app.tasks.list({ latest: true })).items).toHaveLength(12);
  await world.clock.advance("25h");
  expect([...(await keysOf(world, "task/")), ...(await keysOf(world, "by/"))]).toEqual(["task/~"]);
});

test("list: a cancelled task with a retention of 0 is listed until it is removed", async () => {
  await using world = createWorld();
  const { crawl, app } = await openShop(world);
  const handle = await crawl.delay(false, { retention: 0 });
  await handle.cancel();
  expect(idsOf((await app.tasks.list({ name: "crawl" })).items)).toEqual([handle.id]);
});

test("list: does not look for the successes that removeMany has removed", async () => {
  await using world = createWorld();
  const { mail, sms, app, store } = await openShop(world);
  const calls = Array.from({ length: 330 }, (_, n) => (n % 11 === 0 ? sms : mail).delay(false));
  await Promise.all(calls);
  await world.clock.advance("1s");
  expect(await app.tasks.removeMany({ name: "mail" })).toMatchObject({ done: 300 });
  store.reset();
  const { items } = await app.tasks.list({ latest: true });
  expect(items.map(({ name }) => name)).toEqual(Array(30).fill("sms"));
  expect(store.reads).toBeLessThan(50);
});

test("list: queues that were emptied cost few reads", async () => {
  await using world = createWorld();
  const { crawl, app, store } = await openShop(world);
  const inQueues = (_: boolean, n: number) => ({ id: `t${n}`, queue: `q${n}` });
  await crawl.delayMany(Array(400).fill(false), inQueues);
  await app.tasks.cancelMany({ prefix: "t" });
  await app.tasks.removeMany({ prefix: "t" });
  await crawl.delay(false, { id: "waits", queue: "q200" });
  await (await crawl.delay(false, { id: "ended", queue: "q399" })).cancel();
  store.reset();
  expect(idsOf((await app.tasks.list({ latest: true })).items)).toEqual(["waits", "ended"]);
  expect(store.reads).toBeLessThan(40);
});

test("list: paging through many matches costs little more than a scan", async () => {
  await using world = createWorld();
  const { crawl, app, store } = await openShop(world);
  await crawl.delayMany(Array(4_000).fill(false));
  store.reset();
  expect(await listAll(app, { name: "crawl", limit: 100 })).toHaveLength(4_000);
  expect(store.entries).toBeLessThan(20_000);
});

test("list: refuses the cursor of a list in another order", async () => {
  await using world = createWorld();
  const { crawl, app } = await openShop(world);
  await crawl.delayMany([false, false]);
  for (const latest of [false, true]) {
    const { cursor = "" } = await app.tasks.list({ latest, limit: 1 });
    await expect(app.tasks.list({ latest: !latest, cursor })).rejects.toThrow("the same list");
  }
});
