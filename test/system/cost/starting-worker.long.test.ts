/** A worker that starts beside many keyed tasks reads few of them, and keeps their order. */
import { expect, test } from "vitest";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange, RangeOptions, Store } from "../../../src/store/store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import type { LimitsOption } from "../../../src/task/define/limit-options.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { isSubqueueKey } from "../../../src/task/keys/limit-keys.ts";
import { byTenant, countingTask, type Order } from "../../features/limits/support.ts";
import { createWorld } from "../../support/world.ts";

const PER_KEY = { key: byTenant, running: 3 } as const;
const SHARED = { across: "api", running: 1_000 } as const;

function ordersOf(keys: number, each = 1, ms = 0): Order[] {
  return Array.from({ length: keys * each }, (_, at) => ({ tenant: `eu/${at % keys}`, ms }));
}

async function setup(limit: LimitsOption<Order>) {
  const world = createWorld(1, undefined, { checksStates: false });
  const { task, order } = countingTask(world.clock, limit);
  const plainAt: number[] = [];
  const plain = defineTask({ name: "plain", run: () => void plainAt.push(order.length) });
  const subqueues = { reads: 0, values: 0, refusals: 0, keysPerPage: 0, largestValueRead: 0 };
  /** The next read of several lines with stubs fails when this resolves. */
  const hang: { until?: Promise<void> | undefined } = {};
  class SlowSubqueues extends PassingStore {
    override async range(range: KeyRange, options?: RangeOptions) {
      const limit = options?.keysOnly && isSubqueueKey(range.start) && subqueues.keysPerPage;
      const page = await this.below.range(range, limit ? { ...options, limit } : options);
      if (!isSubqueueKey(range.start)) return page;
      await world.clock.sleep(5);
      const { until } = hang;
      if (until && !options?.limit && page.entries.length > 1) {
        hang.until = undefined;
        await until;
        throw new StoreUnavailableError("No answer.", "no");
      }
      if (subqueues.refusals > 0) {
        subqueues.refusals -= 1;
        throw new StoreUnavailableError("The store is away.", "no");
      }
      subqueues.reads += 1;
      if (!options?.limit)
        subqueues.largestValueRead = Math.max(subqueues.largestValueRead, page.entries.length);
      subqueues.values += page.entries.filter(({ value }) => value.length > 0).length;
      return page;
    }
  }
  const decorate = (store: Store) => new SlowSubqueues(store);
  const app = await world.app([task, plain], { decorate, beat: false });
  const start = (concurrency = 10) =>
    world.drive(app.createWorker({ concurrency, idle: false, awake: 0 }).start());
  /** The worker knows the keys of all lines before it can take from one. */
  const startPaused = async () => {
    await world.drive(app.limits.pause("api"));
    await start();
    await world.clock.advance(1_000);
  };
  const resume = () => world.drive(app.limits.resume("api"));
  const parts = {
    world,
    app,
    task,
    order,
    plain,
    plainAt,
    subqueues,
    hang,
    start,
    startPaused,
    resume,
  };
  return { ...parts, [Symbol.asyncDispose]: () => world[Symbol.asyncDispose]() };
}

test.each([
  { lack: "permits", workers: 1, limit: { across: "api", starts: "10/1s" }, ms: 0 },
  { lack: "permits", workers: 3, limit: { across: "api", starts: "10/1s" }, ms: 0 },
  { lack: "slots", workers: 1, limit: SHARED, ms: 1_000 },
] as const)("$workers workers that lack $lack read few tasks", async ({ workers, limit, ms }) => {
  await using s = await setup([PER_KEY, limit]);
  await s.world.drive(s.task.delayMany(ordersOf(3_000, 2, ms)));
  await s.world.clock.advance(20_000);
  for (let started = 0; started < workers; started += 1) await s.start();
  await s.world.clock.advance(4_900);
  expect(s.order).toHaveLength(50);
  expect(s.subqueues.values / workers).toBeLessThan(1_500);
});

test("a burst of starts while the keys are listed reads no neighbouring keys", async () => {
  await using s = await setup([PER_KEY, { across: "api", starts: "200/1m" }]);
  await s.world.drive(s.task.delayMany(ordersOf(5_000, 1, 10)));
  // Each page brings keys that pass those that were read ahead.
  s.subqueues.keysPerPage = 8;
  await s.start();
  await s.world.clock.advance(5_000);
  expect(s.order).toHaveLength(200);
  expect(s.subqueues.largestValueRead).toBe(1);
});

test("unread keys start by priority and age, with few reads", async () => {
  await using s = await setup([PER_KEY, SHARED]);
  const orders = ordersOf(2_000);
  await s.world.drive(s.task.delayMany(orders.slice(300), { priority: 5 }));
  await s.world.drive(s.task.delayMany(orders.slice(0, 300), { priority: 9 }));
  await s.startPaused();
  await s.resume();
  await s.world.until(() => s.order.length === orders.length);
  expect(s.order).toEqual(orders.map(byTenant));
  expect(s.subqueues.reads).toBeLessThan(700);
});

test("unread keys take turns, also if reads fail", async () => {
  await using s = await setup([{ key: byTenant, ready: 2 }, SHARED]);
  await s.world.drive(s.task.delayMany(ordersOf(300, 4)));
  await s.world.clock.advance(20_000);
  await s.startPaused();
  s.subqueues.refusals = 200;
  await s.resume();
  await s.world.until(() => s.order.length === 1_200);
  const round = [...new Set(s.order)].flatMap((tenant) => [tenant, tenant]);
  expect(s.order).toEqual([...round, ...round]);
});

test("a plain task of a lower priority does not pass unread keys", async () => {
  await using s = await setup(PER_KEY);
  await s.world.drive(s.plain.delay(undefined, { priority: 0 }));
  await s.world.drive(s.task.delayMany(ordersOf(400, 1, 100)));
  await s.start();
  await s.world.until(() => s.plainAt.length > 0);
  expect(s.plainAt).toEqual([400]);
});

test("unread tasks that were cancelled or have expired hold up no others", async () => {
  await using s = await setup([PER_KEY, SHARED]);
  await s.world.drive(s.task.delayMany(ordersOf(400), { expiresIn: "1s" }));
  await s.world.drive(s.task.delay({ tenant: "eu/1" }, { id: "cancelled" }));
  await s.world.drive(s.task.delay({ tenant: "eu/2" }));
  await s.startPaused();
  await s.world.drive(s.app.tasks.cancel("cancelled"));
  await s.world.drive(s.task.delay({ tenant: "eu/3" }, { priority: 9 }));
  await s.world.clock.advance(1_000);
  await s.resume();
  await s.world.clock.advance(100);
  expect(s.order).toEqual(["eu/3", "eu/2"]);
});

test("a failed read of several keys is repeated, even if the first one is gone", async () => {
  await using s = await setup([PER_KEY, SHARED]);
  const handles = await s.world.drive(s.task.delayMany(ordersOf(2_000)));
  await s.startPaused();
  s.hang.until = s.world.clock.sleep(10_000);
  await s.resume();
  await s.world.clock.advance(5_000);
  await s.world.drive(s.app.tasks.cancel(handles[s.order.length]?.id ?? ""));
  await s.world.clock.advance(20_000);
  expect(s.order).toHaveLength(1_999);
});

test("unread tasks that are edited or removed start as they are now", async () => {
  await using s = await setup([PER_KEY, SHARED]);
  const handles = await s.world.drive(s.task.delayMany(ordersOf(1_000)));
  await s.startPaused();
  const ids = handles.map(({ id }) => id);
  for (const id of ids.slice(0, 10)) {
    await s.world.drive(s.app.tasks.cancel(id));
    await s.world.drive(s.app.tasks.remove(id));
  }
  for (const id of ids.slice(10, 20)) {
    await s.world.drive(s.app.tasks.edit(id, { input: { tenant: "edited", ms: 0 } }));
  }
  for (const id of ids.slice(-10)) await s.world.drive(s.app.tasks.edit(id, { priority: 9 }));
  await s.resume();
  await s.world.clock.advance(5_000);
  const tenants = ordersOf(1_000).map(byTenant);
  expect(s.order.filter((tenant) => tenant === "edited")).toHaveLength(10);
  expect(s.order.filter((tenant) => tenant !== "edited")).toEqual([
    ...tenants.slice(-10),
    ...tenants.slice(20, -10),
  ]);
});
