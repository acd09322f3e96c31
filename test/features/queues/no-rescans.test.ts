/** What a worker must notice although it does not read its queues again. */
import { expect, test } from "vitest";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange, RangeOptions, Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld, type World } from "../../support/world.ts";

const MINUTE = 60_000;
const numbers = (length: number) => Array.from({ length }, (_, number) => number);

/** Options for an app whose store awaits `before` at each read. */
function beforeReads(before: (range: KeyRange) => unknown) {
  class Reading extends PassingStore {
    override async range(range: KeyRange, options?: RangeOptions) {
      await before(range);
      return this.below.range(range, options);
    }
  }
  return { beat: false, decorate: (store: Store) => new Reading(store) };
}

/** A queue with more expired tasks than a worker reads at once, and no Beat to remove them. */
async function expiredBacklog(world: World) {
  const seen = { reads: 0, starts: [] as number[] };
  const job = defineTask({ name: "job", run: (n: number) => void seen.starts.push(n) });
  const counting = beforeReads(({ start }) => {
    if (start.startsWith("ready/")) seen.reads += 1;
  });
  const app = await world.app([job], counting);
  await world.drive(job.delayMany(numbers(600), { expiresIn: "1s" }));
  await world.clock.advance(2_000);
  const startWorker = () => world.drive(app.createWorker({ concurrency: 1, idle: false }).start());
  return { job, seen, startWorker };
}

test("a task behind many expired ones starts at once", async () => {
  await using world = createWorld();
  const { job, seen, startWorker } = await expiredBacklog(world);
  await world.drive(job.delay(-1));
  await startWorker();
  await world.clock.advance(100);
  expect(seen.starts).toEqual([-1]);
});

test("the expired tasks of another worker are not read again", async () => {
  await using world = createWorld();
  const { seen, startWorker } = await expiredBacklog(world);
  await startWorker();
  await startWorker();
  await world.clock.advance(MINUTE);
  seen.reads = 0;
  await world.clock.advance(2 * MINUTE);
  expect(seen.reads).toBe(0);
});

test.each([1, 300])("a starting worker prefers %i urgent tasks with limits", async (count) => {
  await using world = createWorld();
  const starts: string[] = [];
  const run = (name: string) => (_: number) => {
    starts.push(name);
    return world.clock.sleep(100);
  };
  const limit = { running: 1, key: (number: number) => `customer-${number}` };
  const urgent = defineTask({ name: "urgent", priority: 9, limit, run: run("urgent") });
  const plain = defineTask({ name: "plain", run: run("plain") });
  const distant = beforeReads(() => world.clock.sleep(5));
  const app = await world.app([urgent, plain], distant);
  await world.drive(plain.delayMany(numbers(5)));
  await world.drive(urgent.delayMany(numbers(count)));
  await world.drive(app.createWorker({ concurrency: 1, idle: false }).start());
  await world.clock.advance(100);
  expect(starts[0]).toBe("urgent");
});

test("a rate limit has room on time after the clock was set forward", async () => {
  await using world = createWorld();
  let aheadMs = 0;
  const clock = new Proxy(world.clock, {
    get: (real, name) =>
      name === "now" ? () => real.now() + aheadMs : Reflect.get(real, name)?.bind(real),
  });
  const starts: number[] = [];
  const run = (number: number) => void starts.push(number);
  const job = defineTask({ name: "job", limit: { starts: "1/1h" }, run });
  const app = await world.app([job], { beat: false, clock });
  await world.drive(job.delayMany(numbers(2)));
  await world.drive(app.createWorker({ idle: false }).start());
  await world.clock.advance(1_000);
  aheadMs = 58 * MINUTE;
  await world.clock.advance(MINUTE);
  expect(starts).toEqual([0]);
  await world.clock.advance(MINUTE);
  expect(starts).toEqual([0, 1]);
});
