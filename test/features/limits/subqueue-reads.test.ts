// What it costs to read a line. On etcd, a read visits all keys of its range, whatever its limit.
import { expect, test } from "vitest";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange, RangeOptions } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { allSubqueuesRange, rangeOfOwnSubqueue } from "../../../src/task/keys/limit-keys.ts";
import { holdStore } from "../../support/held-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const HOURS = 3 * 3_600_000;
const SUBQUEUES = allSubqueuesRange("default").start;
/** The prefix of a line, at the start of a key. */
const SUBQUEUE = /^ready\/default\/9\/[^/]+\/\d\d\/[^/]*\//;

/** Counts the reads within each line, and the keys that all reads of lines visit. */
class CountingStore extends PassingStore {
  readonly reads = new Map<string, number>();
  visited = 0;

  override async range(range: KeyRange, options?: RangeOptions) {
    if (!range.start.startsWith(SUBQUEUES)) return super.range(range, options);
    const [subqueue] = SUBQUEUE.exec(range.start) ?? [];
    if (subqueue !== undefined && range.end <= rangeOfOwnSubqueue(subqueue).end) {
      this.reads.set(subqueue, (this.reads.get(subqueue) ?? 0) + 1);
    }
    const page = await super.range(range, { ...options, count: true });
    this.visited += page.count ?? 0;
    return page;
  }
}

async function setup(world: World) {
  const started: number[] = [];
  const task = defineTask({
    name: "bill",
    limit: { key: (customer: number) => `c${customer}`, running: 3 },
    run: (customer) => void started.push(customer),
  });
  const held = holdStore(CountingStore);
  const app = await world.app([task], { beat: false, decorate: held.decorate });
  const { store } = held;
  return {
    app,
    /** Enqueues `each` tasks for each customer, evenly over `ms`. */
    enqueue: async (customers: number, each: number, ms: number) => {
      for (let round = 0; round < each; round += 1) {
        await world.drive(task.delayMany(Array.from({ length: customers }, (_, at) => at)));
        await world.clock.advance(ms / each);
      }
    },
    work: () => world.drive(app.createWorker({ concurrency: 20, idle: false }).start()),
    /** The costs until so many tasks have started: the most reads of one line, and all visits. */
    costs: async (tasks: number) => {
      await world.until(() => started.length === tasks);
      await world.clock.advance(1_000);
      return { reads: Math.max(0, ...store.reads.values()), visited: store.visited };
    },
  };
}

test.each([
  [9, 0],
  [12, 0],
  [12, HOURS],
  [24, HOURS],
])("line reads: %i tasks of %i ms take at most two reads", async (each, ms) => {
  await using world = createWorld();
  const { enqueue, work, costs } = await setup(world);
  await enqueue(1, each, ms);
  await work();
  expect((await costs(each)).reads).toBeLessThanOrEqual(2);
});

test("line reads: a short line that grew beside the worker takes one read", async () => {
  await using world = createWorld();
  const { app, enqueue, work, costs } = await setup(world);
  await world.drive(app.limits.pause("bill"));
  await work();
  await enqueue(1, 12, 1_200);
  await world.drive(app.limits.resume("bill"));
  expect((await costs(12)).reads).toBe(1);
});

test("line reads: short lines that cross the end of a page take two", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { enqueue, work, costs } = await setup(world);
  await enqueue(2_200, 12, 0);
  await work();
  expect((await costs(2_200 * 12)).reads).toBeLessThanOrEqual(2);
});

test("line reads: a long line is not read to its end", async () => {
  await using world = createWorld();
  const { enqueue, work, costs } = await setup(world);
  await enqueue(1, 1_000, HOURS);
  await work();
  // The worker's start visits the line twice. Each read to its end would add most of it again.
  expect((await costs(1_000)).visited).toBeLessThan(5_000);
});
