// A backlog under a limit outlasts checks, failed watches and workers.
import { expect, test } from "vitest";
import { put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange, RangeOptions, Store, WatchOptions } from "../../../src/store/store.ts";
import { HistoryLostError, StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { allSubqueuesRange } from "../../../src/task/keys/limit-keys.ts";
import { holdStore } from "../../support/held-store.ts";
import { LossyStore } from "../../support/lossy-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { byTenant, countingTask } from "./support.ts";

const MINUTE = 60_000;
const EMPTY = new Uint8Array();
const SUBQUEUES = allSubqueuesRange("default").start;
const WORKER = { concurrency: 1, idle: false, leaseTtl: "5m" } as const;

/** Counts the reads of lines, and disturbs their watch. */
class SubqueuesStore extends PassingStore {
  readonly lossy: LossyStore;
  read = { keys: 0, values: 0, counted: 0 };
  /** What the current watch does in place of its next batches. */
  fault: Error | "silence" | undefined;

  constructor(below: Store) {
    const lossy = new LossyStore(below);
    super(lossy);
    this.lossy = lossy;
  }

  override async range(range: KeyRange, options?: RangeOptions) {
    const page = await super.range(range, options);
    if (!range.start.startsWith(SUBQUEUES)) return page;
    this.read[options?.keysOnly ? "keys" : "values"] += page.entries.length;
    this.read.counted += page.count ?? 0;
    return page;
  }

  override async *watch(range: KeyRange, options: WatchOptions) {
    if (range.start !== SUBQUEUES) return yield* super.watch(range, options);
    try {
      for await (const batch of super.watch(range, options)) {
        if (this.fault instanceof Error) throw this.fault;
        if (!this.fault) yield batch;
      }
    } finally {
      this.fault = undefined;
    }
  }
}

/** Enqueues tasks of 30 s, one customer after the other. */
async function backlog(world: World, customers: number, each: number) {
  const { task, order } = countingTask(world.clock, { key: byTenant, ready: 1 });
  const free = countingTask(world.clock, { key: byTenant, running: 1 }, "unpaused");
  const held = holdStore(SubqueuesStore);
  const app = await world.app([task, free.task], { beat: false, decorate: held.decorate });
  const inputs = Array.from({ length: customers * each }, (_, at) => ({
    tenant: `c${Math.floor(at / each)}`,
    ms: 30_000,
  }));
  const handles = await world.drive(task.delayMany(inputs));
  await world.clock.advance(1);
  return { app, task, order, free, handles, store: held.store };
}

/** A worker that has read a paused backlog. */
async function waiting(world: World, customers: number, each = 1) {
  const made = await backlog(world, customers, each);
  await world.drive(made.app.limits.pause("order"));
  await world.drive(made.app.createWorker(WORKER).start());
  // The first check of the watch counts the lines.
  await world.clock.advance(30_000);
  const atStart = made.store.read;
  made.store.read = { keys: 0, values: 0, counted: 0 };
  return { ...made, atStart };
}

test.each([
  ["checks", undefined],
  ["a silent watch", "silence" as const],
  ["a compaction", new HistoryLostError("Compacted.", 0)],
  ["a store error", new StoreUnavailableError("Away.", "no")],
])("long backlogs: turns outlast %s", async (_, fault) => {
  await using world = createWorld();
  const { app, order, store } = await backlog(world, 12, 3);
  await world.drive(app.createWorker(WORKER).start());
  await world.until(() => order.length === 4);
  store.fault = fault;
  await world.until(() => order.length === 24);
  expect(new Set(order.slice(0, 12)).size).toBe(12);
  expect(order.slice(12)).toEqual(order.slice(0, 12));
});

test.each([10, 40])("long backlogs: deploys favour no keys, with %i tasks each", async (each) => {
  await using world = createWorld();
  const { app, order } = await backlog(world, 20, each);
  for (let deploy = 1; deploy <= 10; deploy += 1) {
    const worker = app.createWorker({ ...WORKER, concurrency: 3 });
    await world.drive(worker.start());
    await world.clock.advance(20_000);
    await world.drive(worker.stop());
  }
  // Fair lots serve 16 on average. By age, it would be three.
  expect(new Set(order).size).toBeGreaterThan(11);
});

test("long backlogs: a new worker takes the single tasks of keys by age", async () => {
  await using world = createWorld();
  const { app, order } = await backlog(world, 5, 1);
  await world.clock.advance(MINUTE);
  await world.drive(app.createWorker(WORKER).start());
  await world.until(() => order.length === 5);
  expect(order).toEqual(["c0", "c1", "c2", "c3", "c4"]);
});

test("long backlogs: a worker reads the heads of lines once, and then only a few keys", async () => {
  await using world = createWorld();
  const { store, atStart } = await waiting(world, 8, 200);
  expect(atStart.values).toBeLessThan(600);
  // The worker has written since its watch began, so the checks count and list the keys once.
  await world.clock.advance(10 * MINUTE);
  expect(store.read).toEqual({ values: 0, counted: 1_600, keys: 16 + 1_600 });
  store.read = { keys: 0, values: 0, counted: 0 };
  await world.clock.advance(60 * MINUTE);
  expect(store.read).toMatchObject({ values: 0, counted: 0 });
  expect(store.read.keys).toBeLessThanOrEqual(5 * 32);
});

test("long backlogs: neither takes nor the Beat's compactions look like a loss", async () => {
  await using world = createWorld();
  const { store, free } = await waiting(world, 100);
  await free.task.delayMany(Array(5).fill({ tenant: "busy", ms: MINUTE }));
  const revisions: number[] = [];
  for (let minute = 0; minute < 20; minute += 1) {
    const [written] = await world.store.commit([{ guards: [], writes: [put("other", EMPTY)] }]);
    revisions.push(written?.revision ?? 0);
    if (minute >= 3) world.storage.compact(revisions[minute - 3] ?? 0);
    await world.clock.advance(MINUTE);
  }
  expect(free.order).toHaveLength(5);
  expect(store.read.values).toBe(0);
});

test.each([3, 300])(
  "long backlogs: a silent watch is noticed among %i lines",
  async (subqueues) => {
    await using world = createWorld();
    const { store, free } = await waiting(world, subqueues);
    store.fault = "silence";
    await free.task.delay({ tenant: "unheard" });
    await world.clock.advance(4 * MINUTE);
    expect(free.order).toEqual(["unheard"]);
    expect(store.read.values).toBeLessThan(10);
  },
);

test.each([3, 300])("long backlogs: a lost put is noticed among %i lines", async (subqueues) => {
  await using world = createWorld();
  const { store, free } = await waiting(world, subqueues);
  store.lossy.loses = ({ key }) => key.startsWith(SUBQUEUES) && key.includes("/lost/");
  for (const tenant of ["lost", "heard"]) await world.drive(free.task.delay({ tenant }));
  await world.clock.advance(4 * MINUTE);
  expect(free.order).toEqual(["heard", "lost"]);
});

test("long backlogs: a lost put and a lost deletion that cancel out are noticed", async () => {
  await using world = createWorld();
  const { store, free, handles } = await waiting(world, 300);
  await world.clock.advance(20 * MINUTE);
  store.lossy.loses = ({ key }) => key.startsWith(SUBQUEUES);
  await world.drive(Promise.all([handles.at(-1)?.cancel(), free.task.delay({ tenant: "lost" })]));
  store.lossy.loses = () => false;
  await world.clock.advance(15 * MINUTE);
  expect(free.order).toEqual(["lost"]);
});

test.each([0, 1])("long backlogs: a lost deletion is noticed beside %i lost puts", async (puts) => {
  await using world = createWorld();
  const { store, task, handles } = await waiting(world, 3);
  store.lossy.loses = ({ key }) => key.startsWith(SUBQUEUES);
  await handles[0]?.cancel();
  if (puts > 0) await task.delay({ tenant: "lost" });
  await world.clock.advance(4 * MINUTE);
  expect(store.read.values).toBe(2 + puts);
});

test("long backlogs: expired tasks do not hide the rest of their line", async () => {
  await using world = createWorld();
  const { task, order } = countingTask(world.clock, { running: 1 });
  const app = await world.app([task], { beat: false });
  await task.delayMany(Array(100).fill({ tenant: "late" }), { expiresIn: "1s" });
  await task.delay({ tenant: "patient" });
  await world.clock.advance(2_000);
  await world.drive(app.createWorker(WORKER).start());
  await world.clock.advance(100);
  expect(order).toEqual(["patient"]);
});
