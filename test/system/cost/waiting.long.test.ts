/** Tasks that wait cost the Beat nothing while time passes, and it acts when their wait ends. */
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { LossyStore } from "../../support/lossy-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { Traffic, TrafficStore } from "./traffic.ts";

const MINUTE = 60_000;
const go = defineSignal<null>("go");

/** The queue `held` is paused while the cost is measured. */
function defineTasks() {
  const key = (id: string) => id;
  const held = { queue: "held", run: (_: string) => {} };
  const plain = defineTask({ name: "plain", ...held });
  const undoing = defineTask({
    name: "undoing",
    queue: "held",
    unique: { key, replace: "always" },
    async run(_: string, ctx) {
      await ctx.step("book", () => {}, { undo() {} });
      await ctx.waitFor(go);
    },
  });
  return {
    plain,
    undoing,
    debounced: defineTask({ name: "debounced", debounce: { key, wait: "1s" }, ...held }),
    throttled: defineTask({ name: "throttled", throttle: { key, per: "1d" }, ...held }),
    rated: defineTask({ name: "rated", limit: { key, starts: "1/20m" }, run: held.run }),
    signalled: defineTask({ name: "signalled", run: (_: string, ctx) => ctx.waitFor(go) }),
    parent: defineTask({ name: "parent", run: (id: string, ctx) => ctx.run(plain, id) }),
    mapping: defineTask({ name: "mapping", run: (id: string, ctx) => ctx.map(plain, [id]) }),
  };
}

/** Adds a task of each kind of wait for each id. */
async function fill(world: World, app: App, tasks: ReturnType<typeof defineTasks>, ids: string[]) {
  await tasks.undoing.delayMany(ids);
  await world.clock.sleep(5_000);
  await app.queues.pause("held");
  const cron = `${new Date(world.clock.now() + 2 * MINUTE).getUTCMinutes()} * * * *`;
  for (const id of ids) {
    for (const task of Object.values(tasks)) await task.delay(id);
    await tasks.signalled.signalOrStart(id, go, null, { id, queue: "held" });
    const schedule = { task: tasks.plain, input: id, cron, overlap: "bufferOne" } as const;
    await app.schedules.create(id, schedule);
    await app.schedules.trigger(id);
  }
}

async function costOfWaiting(count: number, isLossy: boolean) {
  await using world = createWorld();
  const tasks = defineTasks();
  const traffic = new Traffic();
  const decorate = (store: Store) =>
    new TrafficStore(isLossy ? new LossyStore(store) : store, traffic);
  (await world.app([], { decorate })).createBeat().start();
  const app = await world.app(Object.values(tasks), { beat: false });
  await world.drive(app.createWorker({ queues: ["default", "held"], awake: 0 }).start());
  const ids = Array.from({ length: count }, (_, number) => `t${number}`);
  await world.drive(fill(world, app, tasks, ids));
  await world.clock.advance(8 * MINUTE);
  traffic.clear();
  await world.clock.advance(10 * MINUTE);
  const cost = traffic.read();

  const keysUnder = (prefix: string) =>
    world.storage.range(prefixRange(prefix), {}).entries.filter(({ key }) => !key.endsWith("~"));
  const passing = ["over/", "debounce/", "permit/rated/"];
  expect(passing.map((prefix) => keysUnder(prefix).length >= count)).not.toContain(false);
  await world.drive(app.queues.resume("held"));
  await world.clock.advance(5_000);
  expect(["over/", "debounce/"].flatMap(keysUnder)).toEqual([]);
  expect(keysUnder("task/t0@2")).not.toEqual([]);
  await world.clock.advance(6 * MINUTE);
  expect(["replaced/", "permit/rated/"].flatMap(keysUnder)).toEqual([]);
  return cost;
}

test.each([false, true])(
  "three times the waiting tasks cost the same; lossy: %s",
  async (isLossy) => {
    // Enough to fill a page of each scan, and to share one watch.
    const few = await costOfWaiting(60, isLossy);
    const many = await costOfWaiting(180, isLossy);
    expect(many.calls, many.table).toBeLessThan(1.2 * few.calls);
    expect(many.bytes, many.table).toBeLessThan(1.2 * few.bytes);
  },
);
