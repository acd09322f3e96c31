import { expect, test } from "vitest";
import { put } from "../../../src/store/part.ts";
import type { Entry, Store } from "../../../src/store/store.ts";
import type { LimitsOption } from "../../../src/task/define/limit-options.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { decodePermit } from "../../../src/task/records/limit-record.ts";
import { noteEvents } from "../../support/events.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";
import { Meter } from "../../system/cost/meter.ts";
import { permitsIn } from "./support.ts";

const OF_NODE = { key: (node: string) => node, across: "node", running: 1 } as const;
const IMAGE = { across: "image", running: 1 } as const;
const IDLE = { queue: "idle", when: "idle", preempt: true } as const;

/** Idle work that stops when it is told to; `queue` is its own. */
function defineScrub(world: World, limit: LimitsOption<string> = OF_NODE, preempt = true) {
  const log: string[] = [];
  const task = defineTask<string>({
    name: "scrub",
    queue: "idle",
    when: "idle",
    preempt,
    limit,
    run: async (node, { signal }) => {
      log.push(`${node} begins`);
      await world.clock.sleep(3_600_000, signal).catch((error: unknown) => {
        log.push(`${node} stops`);
        throw error;
      });
    },
  });
  return { task, log };
}

/** One worker for idle work and one for all else, as on two machines. */
async function startTwo(world: World, tasks: Parameters<World["app"]>[0]) {
  const apps = [await world.app(tasks), await world.app(tasks)] as const;
  await apps[0].createWorker({ queues: ["idle"], concurrency: 4 }).start();
  await apps[1].createWorker({ queues: ["default"], concurrency: 4 }).start();
  return apps;
}

test("limits: an idle task gives back what a task on another worker waits for", async () => {
  await using world = createWorld();
  const scrub = defineScrub(world);
  const format = defineHeldTask<string>("format", { limit: OF_NODE });
  await startTwo(world, [scrub.task, format.task]);
  const idle = await scrub.task.delay("n1");
  await scrub.task.delay("n2");
  await world.until(() => scrub.log.length === 2);
  using finished = noteEvents("etask:task:finished");
  await format.task.delay("n1");
  await world.clock.advance(200);
  expect(format.running()).toBe(1);
  expect(scrub.log.slice(2)).toEqual(["n1 stops"]);
  expect(finished.seen).toMatchObject([{ id: idle.id, state: "released" }]);
  expect(await idle.state()).toMatchObject({ state: "pending", attempt: 0 });
  await world.clock.advance(60_000);
  expect(scrub.log).toHaveLength(3);
  format.calls[0]?.end.resolve("formatted");
  await world.until(() => scrub.log.length === 4);
  expect(scrub.log.at(-1)).toBe("n1 begins");
  expect(permitsIn(world)).toEqual(["permit/node/n1#0", "permit/node/n2#0"]);
});

test("limits: if an idle handler does not stop, another idle task gives way", async () => {
  await using world = createWorld();
  const limit = { ...OF_NODE, running: 2 };
  const scrub = defineScrub(world, limit);
  const deaf = defineHeldTask<string>("deaf", { ...IDLE, limit });
  const format = defineHeldTask<string>("format", { limit });
  await startTwo(world, [scrub.task, deaf.task, format.task]);
  await scrub.task.delay("n1");
  await world.until(() => scrub.log.length === 1);
  await deaf.task.delay("n1");
  await world.until(() => deaf.running() === 1);
  await format.task.delay("n1");
  await world.clock.advance(1_000);
  expect([deaf.calls[0]?.ctx.signal.aborted, format.running()]).toEqual([true, 0]);
  await world.clock.advance(5_000);
  expect([scrub.log, format.running()]).toEqual([["n1 begins", "n1 stops"], 1]);
  for (const { end } of [...deaf.calls, ...format.calls]) end.resolve("done");
});

test.each([0, 1])("limits: an idle task stops once although worker %i stalls", async (stalls) => {
  await using world = createWorld();
  const scrub = defineScrub(world);
  const format = defineHeldTask<string>("format", { limit: OF_NODE });
  const tasks = [scrub.task, format.task];
  // One of the two is the first candidate for the task, and the other waits for its turn.
  const latencies = [0, 0];
  for (const at of latencies.keys()) {
    const travel = () => world.clock.sleep(latencies[at] as number);
    const decorate = (store: Store) => new Meter(store, { travel });
    const app = await world.app(tasks, { beat: false, decorate });
    await world.drive(app.createWorker({ queues: ["default"] }).start());
  }
  await (await world.app(tasks)).createWorker({ queues: ["idle"] }).start();
  await scrub.task.delay("n1");
  await world.until(() => scrub.log.length === 1);
  latencies[stalls] = 2_000;
  await format.task.delay("n1");
  await world.clock.advance(1_000);
  latencies[stalls] = 0;
  expect([format.running(), ...scrub.log]).toEqual([1, "n1 begins", "n1 stops"]);
  format.calls[0]?.end.resolve("formatted");
  await world.until(() => scrub.log.length === 3);
});

test("limits: a permit that was given back stays free until the task has its other one", async () => {
  await using world = createWorld();
  const scrub = defineScrub(world);
  const slow = defineHeldTask<void>("slow", { ...IDLE, limit: IMAGE });
  const format = defineHeldTask<string>("format", { limit: [OF_NODE, IMAGE] });
  await startTwo(world, [scrub.task, slow.task, format.task]);
  await scrub.task.delay("n1");
  await slow.task.delay();
  await world.until(() => scrub.log.length + slow.running() === 2);
  await format.task.delay("n1");
  await world.clock.advance(2_000);
  slow.calls[0]?.end.resolve("done");
  await world.until(() => format.running() === 1);
  expect(scrub.log).toEqual(["n1 begins", "n1 stops"]);
  format.calls[0]?.end.resolve("formatted");
  await world.until(() => scrub.log.length === 3);
});

test("limits: an idle task restarts if the holder of the other permit never stops", async () => {
  await using world = createWorld();
  const scrub = defineScrub(world);
  const deaf = defineHeldTask<void>("deaf", { ...IDLE, limit: IMAGE });
  const format = defineHeldTask<string>("format", { limit: [OF_NODE, IMAGE] });
  await startTwo(world, [scrub.task, deaf.task, format.task]);
  await scrub.task.delay("n1");
  await deaf.task.delay();
  await world.until(() => scrub.log.length + deaf.running() === 2);
  await format.task.delay("n1");
  await world.clock.advance(10_000);
  expect(scrub.log).toEqual(["n1 begins", "n1 stops", "n1 begins"]);
  deaf.calls[0]?.end.resolve("done");
  await world.until(() => format.running() === 1);
  format.calls[0]?.end.resolve("formatted");
  await world.until(() => deaf.calls.length === 2);
  deaf.calls[1]?.end.resolve("done");
});

test("limits: two idle tasks that stop slowly do not take turns to block a task", async () => {
  await using world = createWorld();
  const stopsAfter = (ms: number, limit: LimitsOption<string>) =>
    defineTask<string>({
      ...IDLE,
      name: `stops-after-${ms}`,
      limit,
      run: (_, { signal }) =>
        world.clock.sleep(3_600_000, signal).finally(() => world.clock.sleep(ms)),
    });
  const both = [stopsAfter(200, OF_NODE), stopsAfter(6_000, IMAGE)];
  const format = defineHeldTask<string>("format", { limit: [OF_NODE, IMAGE] });
  await startTwo(world, [...both, format.task]);
  for (const task of both) await task.delay("n1");
  await world.until(() => permitsIn(world).length === 2);
  await format.task.delay("n1");
  await world.clock.advance(10_000);
  expect(format.running()).toBe(1);
  format.calls[0]?.end.resolve("formatted");
});

test("limits: a permit stays free while a distant worker charges a budget", async () => {
  await using world = createWorld();
  const scrub = defineScrub(world);
  const budget = { across: "tokens", starts: "1000/1m", cost: 1 } as const;
  const format = defineHeldTask<string>("format", { limit: [OF_NODE, budget] });
  const tasks = [scrub.task, format.task];
  let latency = 0;
  const decorate = (store: Store) => new Meter(store, { travel: () => world.clock.sleep(latency) });
  const distant = await world.app(tasks, { beat: false, decorate });
  await world.drive(distant.createWorker({ queues: ["default"] }).start());
  await (await world.app(tasks)).createWorker({ queues: ["idle"] }).start();
  await scrub.task.delay("n1");
  await world.until(() => scrub.log.length === 1);
  latency = 80;
  await format.task.delay("n1");
  await world.clock.advance(5_000);
  latency = 0;
  expect(format.running()).toBe(1);
  format.calls[0]?.end.resolve("formatted");
});

test("limits: no idle task stops for a task of another queue that is at its limit", async () => {
  await using world = createWorld();
  const scrub = defineScrub(world);
  const format = defineHeldTask<string>("format", { limit: OF_NODE });
  const busy = defineHeldTask<void>("busy");
  const app = await world.app([scrub.task, format.task, busy.task]);
  await app.queues.set("default", { concurrency: 1 });
  await app.createWorker({ queues: ["idle", "default"], concurrency: 4 }).start();
  await scrub.task.delay("n1");
  await busy.task.delay();
  await world.until(() => scrub.log.length + busy.running() === 2);
  await format.task.delay("n1");
  await world.clock.advance(5_000);
  expect(scrub.log).toEqual(["n1 begins"]);
  busy.calls[0]?.end.resolve("done");
  await world.until(() => format.running() === 1);
  format.calls[0]?.end.resolve("formatted");
});

test("limits: an idle task gives way if its permit blocks a lowered limit", async () => {
  await using world = createWorld();
  const limit = { across: "disks", running: 4 };
  const scrub = defineScrub(world, limit);
  const format = defineHeldTask<string>("format", { limit });
  const app = await world.app([scrub.task, format.task]);
  await app.createWorker({ queues: ["idle", "default"], concurrency: 8 }).start();
  await scrub.task.delayMany(["a", "b", "c", "d"]);
  await world.until(() => scrub.log.length === 4);
  // The permits 2 and 3 stay held.
  for (const key of permitsIn(world).slice(0, 2)) {
    const { value } = (await world.store.get(key)) as Entry;
    const { id } = decodePermit(value);
    await world.drive(app.tasks.cancel(id as string));
  }
  await world.until(() => permitsIn(world).length === 2);
  await world.drive(app.limits.set("disks", { running: 3 }));
  await format.task.delay("x");
  await world.clock.advance(1_000);
  expect(format.running()).toBe(1);
  expect(scrub.log.slice(6).filter((line) => line.endsWith("stops"))).toHaveLength(1);
  format.calls[0]?.end.resolve("formatted");
});

test("limits: with one place alone the idle task gives back both", async () => {
  await using world = createWorld();
  const scrub = defineScrub(world);
  const format = defineHeldTask<string>("format", { limit: OF_NODE });
  const app = await world.app([scrub.task, format.task]);
  await scrub.task.delay("n1");
  await app.createWorker({ queues: ["idle", "default"], concurrency: 1 }).start();
  await world.until(() => scrub.log.length === 1);
  await format.task.delay("n1");
  await world.clock.advance(200);
  expect([format.running(), ...scrub.log]).toEqual([1, "n1 begins", "n1 stops"]);
  format.calls[0]?.end.resolve("formatted");
});

test("limits: so many idle tasks stop as others wait, the youngest first", async () => {
  await using world = createWorld();
  const limit = { across: "disks", running: 4 };
  const scrub = defineScrub(world, limit);
  const format = defineHeldTask<string>("format", { limit });
  await startTwo(world, [scrub.task, format.task]);
  for (const [at, node] of ["n1", "n2", "n3"].entries()) {
    await scrub.task.delay(node);
    await world.until(() => scrub.log.length === at + 1);
  }
  await format.task.delayMany(["a", "b"]);
  await world.until(() => format.running() === 2);
  await world.clock.advance(30_000);
  expect(scrub.log.slice(3)).toEqual(["n3 stops"]);
  await format.task.delayMany(["c", "d", "e"]);
  await world.until(() => format.running() === 4);
  await world.clock.advance(30_000);
  expect([...scrub.log.slice(4)].sort()).toEqual(["n1 stops", "n2 stops"]);
  expect(permitsIn(world)).toHaveLength(4);
  for (const { end } of format.calls) end.resolve("formatted");
  await world.until(() => format.calls.length === 5);
  format.calls[4]?.end.resolve("formatted");
  await world.until(() => scrub.log.length === 9);
});

test("limits: while others wait no idle task takes what was given back", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const scrub = defineScrub(world);
  const format = defineHeldTask<string>("format", { limit: OF_NODE });
  const apps = await startTwo(world, [scrub.task, format.task]);
  await apps[0].createWorker({ queues: ["idle"], concurrency: 4 }).start();
  await scrub.task.delayMany(Array.from({ length: 20 }, () => "n1"));
  await world.until(() => scrub.log.length === 1);
  await format.task.delayMany(["n1", "n1", "n1"]);
  for (let done = 0; done < 3; done += 1) {
    await world.until(() => format.calls.length === done + 1);
    await world.clock.advance(1_000);
    format.calls[done]?.end.resolve("formatted");
  }
  await world.until(() => scrub.log.length > 2);
  const begins = scrub.log.filter((line) => line === "n1 begins").length;
  expect(begins).toBe(2);
  await world.clock.advance(60_000);
  expect(permitsIn(world)).toEqual(["permit/node/n1#0"]);
});

test.each<[why: string, limit: LimitsOption<string>, preempt: boolean]>([
  ["it does not say that it may be stopped", OF_NODE, false],
  ["it keeps its permit until it has ended", { across: "node", unfinished: 1 }, true],
])("limits: an idle task goes on when %s", async (_why, limit, preempt) => {
  await using world = createWorld();
  const scrub = defineScrub(world, limit, preempt);
  const format = defineHeldTask<string>("format", { limit });
  await startTwo(world, [scrub.task, format.task]);
  await scrub.task.delay("n1");
  await world.until(() => scrub.log.length === 1);
  await format.task.delay("n1");
  await world.clock.advance(60_000);
  expect([format.running(), ...scrub.log]).toEqual([0, "n1 begins"]);
  expect(permitsIn(world)).toHaveLength(1);
});

test("limits: no idle task is stopped for one that could not start all the same", async () => {
  await using world = createWorld();
  const scrub = defineScrub(world);
  const format = defineHeldTask<string>("format", { limit: [OF_NODE, IMAGE] });
  const load = defineHeldTask<void>("load", { limit: IMAGE });
  const busy = defineHeldTask<void>("busy");
  const [, app] = await startTwo(world, [scrub.task, format.task, load.task, busy.task]);
  await scrub.task.delay("n1");
  await load.task.delay();
  await world.until(() => scrub.log.length + load.running() === 2);
  // Another limit has no permit left.
  await format.task.delay("n1");
  await world.clock.advance(60_000);
  expect(scrub.log).toEqual(["n1 begins"]);
  // There is no place for it.
  await busy.task.delayMany([undefined, undefined, undefined, undefined]);
  await world.until(() => busy.running() === 3);
  load.calls[0]?.end.resolve("loaded");
  await world.until(() => busy.running() === 4);
  await world.clock.advance(60_000);
  expect(scrub.log).toEqual(["n1 begins"]);
  // The queue is paused.
  await app.queues.pause("default");
  busy.calls[0]?.end.resolve("done");
  await world.clock.advance(60_000);
  expect(scrub.log).toEqual(["n1 begins"]);
  await app.queues.resume("default");
  await world.until(() => format.running() === 1);
  expect(scrub.log).toEqual(["n1 begins", "n1 stops"]);
  for (const { end } of [...busy.calls, ...format.calls]) end.resolve("done");
});

test("limits: of a wide limit, too, an idle task gives back what others wait for", async () => {
  await using world = createWorld();
  const limit = { across: "disks", running: 20 };
  const scrub = defineScrub(world, limit);
  const format = defineHeldTask<string>("format", { limit });
  const app = await world.app([scrub.task, format.task]);
  await app.createWorker({ queues: ["idle"], concurrency: 40 }).start();
  await app.createWorker({ queues: ["default"], concurrency: 40 }).start();
  await scrub.task.delayMany(Array.from({ length: 30 }, (_, at) => `n${at}`));
  await world.until(() => scrub.log.length === 20);
  await format.task.delayMany(["a", "b", "c"]);
  await world.until(() => format.running() === 3);
  await world.clock.advance(30_000);
  expect(scrub.log.filter((line) => line.endsWith("stops"))).toHaveLength(3);
  for (const { end } of format.calls) end.resolve("formatted");
  await world.until(() => scrub.log.length === 26);
});

test("limits: what is wanted goes with the worker that asked, or when nobody waits any more", async () => {
  await using world = createWorld();
  const deaf = defineHeldTask<string>("deaf", { ...IDLE, limit: OF_NODE });
  const format = defineHeldTask<string>("format", { limit: OF_NODE });
  const [, app] = await startTwo(world, [deaf.task, format.task]);
  await deaf.task.delay("n1");
  await world.until(() => deaf.running() === 1);
  const handle = await format.task.delay("n1");
  await world.until(() => permitsIn(world).includes("permit//node/n1#0"));
  const wanted = await world.store.get("permit//node/n1#0");
  const asker = (await app.workers.list()).items.find(({ queues }) => queues.includes("default"));
  expect(wanted?.lease).toBe((await world.store.get(`worker/${asker?.id}`))?.lease);
  // It was given back without its handler, which still counts.
  await world.clock.advance(10_000);
  expect([deaf.calls.length, format.running()]).toEqual([1, 0]);
  await world.drive(handle.cancel());
  await world.clock.advance(1_000);
  expect(permitsIn(world)).toEqual(["permit/node/n1#0"]);
  // A late copy of the request is withdrawn, too.
  const { key, value, lease } = wanted as Entry;
  await world.store.commit([{ guards: [], writes: [put(key, value, lease)] }]);
  await world.clock.advance(1_000);
  expect(permitsIn(world)).toEqual(["permit/node/n1#0"]);
  deaf.calls[0]?.end.resolve("late");
  await world.until(() => deaf.calls.length === 2);
  deaf.calls[1]?.end.resolve("done");
});
