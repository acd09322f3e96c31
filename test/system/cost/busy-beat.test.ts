/** What makes waiting cheap for the Beat does not make other work slow or costly. */
import { expect, test } from "vitest";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange, RangeOptions, Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";
import { Traffic, TrafficStore } from "./traffic.ts";

const key = (id: string) => id;
const run = (_: string) => {};

async function setup() {
  const world = createWorld();
  const tasks = {
    plain: defineTask({ name: "plain", run }),
    debounced: defineTask({ name: "debounced", debounce: { key, wait: "1s" }, run }),
    replaced: defineTask({
      name: "replaced",
      unique: { key, replace: "always" },
      async run(_: string, ctx) {
        await ctx.step("book", () => {}, { undo() {} });
        await ctx.sleep("month", "30d");
      },
    }),
  };
  const app = await world.app(Object.values(tasks), { beat: false });
  /** The Beat's reads of ranges. */
  const reads: { readonly start: string; readonly entries: number }[] = [];
  class NotingStore extends PassingStore {
    override async range(range: KeyRange, options?: RangeOptions) {
      const page = await this.below.range(range, options);
      reads.push({ start: range.start, entries: page.entries.length });
      return page;
    }
  }
  const traffic = new Traffic();
  const decorate = (store: Store) => new TrafficStore(new NotingStore(store), traffic);
  const beatApp = await world.app([], { decorate });
  return {
    ...tasks,
    world,
    app,
    reads,
    traffic,
    readsOf: (prefix: string) => reads.filter(({ start }) => start.startsWith(prefix)),
    createBeat: () => beatApp.createBeat(),
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  };
}

test("a task that is gone long before its time costs the Beat no read", async () => {
  await using s = await setup();
  s.createBeat().start();
  await s.world.clock.advance(5_000);
  s.reads.length = 0;
  for (let number = 0; number < 50; number += 1) {
    const { id } = await s.world.drive(s.plain.delay("", { in: 50_000 - 200 * number }));
    await s.world.drive(s.app.tasks.cancel(id));
    await s.world.clock.advance(100);
  }
  expect(s.readsOf("due/").length).toBeLessThan(5);
});

test("a new leader checks the deadline of a task before the parked entries", async () => {
  await using s = await setup();
  const first = s.createBeat();
  first.start();
  for (let number = 0; number < 200; number += 1) {
    await s.world.drive(s.debounced.delay(`k${number}`));
  }
  await s.world.clock.advance(200_000);
  await s.world.drive(first.stop());
  await s.world.drive(s.plain.delay("", { id: "late", expiresIn: "1s" }));
  await s.world.clock.advance(2_000);
  s.reads.length = 0;
  s.createBeat().start();
  await s.world.clock.advance(5_000);
  const index = s.readsOf("task/").findIndex(({ start }) => start.startsWith("task/late"));
  expect(index).toBeGreaterThanOrEqual(0);
  expect(index).toBeLessThan(20);
});

test("replacing a task does not make the Beat read the parked entries of others", async () => {
  await using s = await setup();
  s.createBeat().start();
  await s.world.drive(s.app.createWorker({ awake: 0 }).start());
  const ids = Array.from({ length: 30 }, (_, number) => `k${number}`);
  await s.world.drive(s.replaced.delayMany(ids));
  await s.world.clock.advance(5_000);
  await s.world.drive(s.app.queues.pause("default"));
  for (const id of ids) await s.world.drive(s.replaced.delay(id));
  await s.world.clock.advance(300_000);
  s.reads.length = 0;
  for (const id of ids.slice(0, 10)) {
    await s.world.drive(s.replaced.delay(id));
    await s.world.clock.advance(100);
  }
  expect(s.readsOf("deadline/").reduce((sum, { entries }) => sum + entries, 0)).toBeLessThan(60);
});

test("many parked checks do not make the Beat receive the inputs of a busy store", async () => {
  await using s = await setup();
  s.createBeat().start();
  for (let number = 0; number < 150; number += 1) {
    await s.world.drive(s.debounced.delay(`k${number}`));
  }
  await s.world.clock.advance(200_000);
  const inputs = Array.from({ length: 100 }, () => "x".repeat(20_000));
  for (let minute = 0; minute < 3; minute += 1) {
    s.traffic.clear();
    await s.world.drive(s.plain.delayMany(inputs));
    await s.world.clock.advance(60_000);
  }
  expect(s.traffic.read().bytes).toBeLessThan(500_000);
});
