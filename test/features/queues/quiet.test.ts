/** What a worker reads of its queues while nothing happens there. */
import { expect, test } from "vitest";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange, RangeOptions, WatchOptions } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { LossyStore } from "../../support/lossy-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const MINUTE = 60_000;
const QUEUES = Array.from({ length: 20 }, (_, number) => `q${number}`);

interface Setup {
  readonly isLossy?: boolean;
  readonly queues?: string[];
  readonly readMs?: number;
  readonly clock?: World["clock"];
}

type Sent = { name?: string; ms?: number; queue?: string; expiresIn?: "1h" };

/** A worker of one slot, whose reads of waiting tasks are noted. */
async function start(world: World, { isLossy, queues, readMs, clock = world.clock }: Setup = {}) {
  const seen = { reads: 0, values: [] as string[], starts: [] as number[] };
  class Noting extends PassingStore {
    isFrozen = false;
    /** Watches that were opened before this time deliver nothing more. */
    silentBefore = Number.NEGATIVE_INFINITY;

    override get hasLosslessWatches() {
      return !isLossy;
    }

    override async range(range: KeyRange, options?: RangeOptions) {
      if (readMs) await world.clock.sleep(readMs);
      const page = await this.below.range(range, options);
      if (!range.start.startsWith("ready/")) return page;
      seen.reads += 1;
      seen.values.push(...page.entries.flatMap(({ key, value }) => (value.length > 0 ? key : [])));
      return this.isFrozen ? { ...page, entries: [] } : page;
    }

    override async *watch(range: KeyRange, options: WatchOptions) {
      const openedAt = world.clock.monotonic();
      for await (const batch of super.watch(range, options)) {
        if (openedAt >= this.silentBefore && !this.isFrozen) yield batch;
      }
    }
  }
  const run = (ms: number) => {
    seen.starts.push(world.clock.monotonic());
    return world.clock.sleep(ms);
  };
  const job = defineTask({ name: "job", run });
  const lossy = new LossyStore(world.storage.open());
  const store = new Noting(lossy);
  const app = await world.app([job], { beat: false, store, clock });
  await world.drive(
    app.createWorker({ ...(queues && { queues }), concurrency: 1, idle: false }).start(),
  );
  await world.clock.advance(1_000);
  return { seen, store, lossy };
}

async function enqueue(
  world: World,
  count: number,
  { name = "job", ms = 0, ...options }: Sent = {},
) {
  const app = await world.app([], { beat: false });
  const sent = Array.from({ length: count }, () => app.tasks.enqueue(name, ms, options));
  await world.drive(Promise.all(sent));
}

test("an empty queue costs a starting worker one read", async () => {
  await using world = createWorld();
  const { seen } = await start(world, { queues: QUEUES });
  expect(seen.reads).toBeLessThanOrEqual(QUEUES.length + 1);
});

test("checks of a distant store do not keep a worker from taking", async () => {
  await using world = createWorld();
  await enqueue(world, 150, { queue: "q7", ms: 1_000 });
  const { seen } = await start(world, { isLossy: true, queues: QUEUES, readMs: 30 });
  await world.until(() => seen.starts.length === 150);
  const gaps = seen.starts.slice(1).map((at, index) => at - (seen.starts[index] ?? 0));
  expect(Math.max(...gaps)).toBeLessThan(1_010);
  expect(seen.values).toHaveLength(150);
});

test("a task whose event was lost starts after the next check", async () => {
  await using world = createWorld();
  const { seen, lossy } = await start(world, { isLossy: true });
  lossy.loses = () => true;
  await enqueue(world, 1);
  lossy.loses = () => false;
  await enqueue(world, 40);
  await world.clock.advance(5_000);
  expect(seen.starts).toHaveLength(40);
  await world.clock.advance(90_000);
  expect(seen.starts).toHaveLength(41);
});

test("a lost event is found behind more than a page of unknown tasks", async () => {
  await using world = createWorld();
  await enqueue(world, 1_200, { name: "unknown" });
  const { seen, lossy } = await start(world, { isLossy: true });
  lossy.loses = () => true;
  await enqueue(world, 1);
  lossy.loses = () => false;
  expect(seen.starts).toHaveLength(0);
  await world.clock.advance(90_000);
  expect(seen.starts).toHaveLength(1);
  expect(seen.values).toHaveLength(1_200);
});

test("a silent watch is replaced", async () => {
  await using world = createWorld();
  const { seen, store } = await start(world, { isLossy: true });
  store.silentBefore = world.clock.monotonic();
  await enqueue(world, 80);
  await world.clock.advance(90_000);
  await enqueue(world, 20);
  await world.clock.advance(1_000);
  expect(seen.starts).toHaveLength(100);
});

test("searches pause in a quiet queue, and still find the task of a frozen worker", async () => {
  await using world = createWorld();
  const [{ seen }, frozen] = [await start(world), await start(world)];
  await world.clock.advance(MINUTE);
  const before = seen.reads;
  await world.clock.advance(5 * MINUTE);
  expect(seen.reads).toBe(before);
  frozen.store.isFrozen = true;
  await enqueue(world, 20);
  await world.clock.advance(2_000);
  expect(seen.starts).toHaveLength(20);
});

test("no values are read of a queue between the served ones", async () => {
  await using world = createWorld();
  await enqueue(world, 50, { queue: "b" });
  const setup = { isLossy: true, queues: ["a", "c"] };
  const workers = [await start(world, setup), await start(world, setup)];
  await world.clock.advance(2 * MINUTE);
  expect(workers.flatMap(({ seen }) => seen.values)).toEqual([]);
});

test.each([5, 200])("%i tasks that no worker knows are not downloaded again", async (count) => {
  await using world = createWorld();
  const workers = [await start(world, { isLossy: true }), await start(world, { isLossy: true })];
  await enqueue(world, count, { name: "unknown" });
  await world.clock.advance(2 * MINUTE);
  for (const { seen } of workers) seen.values = [];
  await world.clock.advance(3 * MINUTE);
  expect(workers.flatMap(({ seen }) => seen.values)).toEqual([]);
});

test("a task that seemed to have expired starts when the clock is corrected", async () => {
  await using world = createWorld();
  let aheadMs = 120 * MINUTE;
  const clock = new Proxy(world.clock, {
    get: (real, name) =>
      name === "now" ? () => real.now() + aheadMs : Reflect.get(real, name)?.bind(real),
  });
  const { seen } = await start(world, { clock });
  await enqueue(world, 1, { expiresIn: "1h" });
  await world.clock.advance(MINUTE);
  expect(seen.starts).toHaveLength(0);
  aheadMs = 0;
  await world.clock.advance(MINUTE);
  expect(seen.starts).toHaveLength(1);
});
