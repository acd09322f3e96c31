import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { byTenant, countingTask, type Order, permitsIn } from "./support.ts";

test("limits: of each key no more run at once than allowed, and no fewer", async () => {
  await using world = createWorld();
  const { task, most } = countingTask(world.clock, { key: byTenant, running: 3 });
  const app = await world.app([task]);
  const inputs = Array.from({ length: 30 }, (_, at) => ({ tenant: at % 2 ? "a" : "b" }));
  const handles = await task.delayMany(inputs);
  const beganAt = world.clock.now();
  await app.createWorker({ concurrency: 20 }).start();
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(Object.fromEntries(most)).toEqual({ a: 3, b: 3 });
  // 15 of each, 3 at a time.
  expect(world.clock.now() - beganAt).toBeLessThan(5 * 100 + 300);
  expect(permitsIn(world)).toEqual([]);
});

test("limits: they hold across workers, and for tasks that are taken by hand", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { task, most } = countingTask(world.clock, { key: byTenant, running: 2 });
  const apps = [await world.app([task]), await world.app([task]), await world.app([task])];
  const handles = await task.delayMany(Array.from({ length: 40 }, () => ({ tenant: "a" })));
  const [first, second] = handles;
  const taken = await world.drive(apps[0]?.tasks.take(first?.id ?? "") ?? Promise.reject());
  expect(taken?.id).toBe(first?.id);
  for (const app of apps) await app.createWorker({ concurrency: 5 }).start();
  await world.until(() => most.size > 0);
  await world.clock.advance(1_000);
  // One of the two permits is in other hands.
  expect(most.get("a")).toBe(1);
  await expect(apps[0]?.tasks.take(handles.at(-1)?.id ?? "")).resolves.toBeUndefined();
  await world.drive(taken?.succeed() ?? Promise.reject());
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(most.get("a")).toBe(2);
  expect((await second?.state())?.state).toBe("succeeded");
  expect(permitsIn(world)).toEqual([]);
});

test("limits: one that is unfinished keeps its permit while it waits for a retry", async () => {
  await using world = createWorld();
  const order: string[] = [];
  const task = defineTask<{ name: string; fails?: boolean }>({
    name: "step",
    limit: { unfinished: 1 },
    retry: { attempts: 3, delay: "10s", backoff: "constant", jitter: "none" },
    run: ({ name, fails = false }, { attempt }) => {
      order.push(`${name}${attempt}`);
      if (fails && attempt < 3) throw new Error("Not yet.");
    },
  });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 5 }).start();
  const handles = await task.delayMany([{ name: "a", fails: true }, { name: "b" }, { name: "c" }]);
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(order).toEqual(["a1", "a2", "a3", "b1", "c1"]);
  expect(permitsIn(world)).toEqual([]);
});

test("limits: one that waits for a retry or a time leaves its place to others", async () => {
  await using world = createWorld();
  const order: string[] = [];
  const task = defineTask<string>({
    name: "step",
    limit: { running: 1 },
    retry: { attempts: 2, delay: "10s", backoff: "constant", jitter: "none" },
    run: (name, { attempt }) => {
      order.push(`${name}${attempt}`);
      if (name === "a" && attempt === 1) throw new Error("Not yet.");
    },
  });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 5 }).start();
  const handles = await task.delayMany(["a", "b", "c"]);
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(order).toEqual(["a1", "b1", "c1", "a2"]);
});

test("limits: a task needs all of its limits, and has none until it has all", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { task, most } = countingTask(world.clock, [
    { key: byTenant, running: 2 },
    { across: "database", running: 3 },
  ]);
  const other = countingTask(world.clock, { across: "database", running: 3 }, "other");
  const app = await world.app([task, other.task]);
  await app.createWorker({ concurrency: 20 }).start();
  const tenants = ["a", "b", "c", "d"];
  const inputs = Array.from({ length: 40 }, (_, at) => ({ tenant: tenants[at % 4] as string }));
  const handles = [
    ...(await task.delayMany(inputs)),
    ...(await other.task.delayMany(inputs.slice(0, 10))),
  ];
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(Math.max(...most.values())).toBeLessThanOrEqual(2);
  expect(most.size).toBe(4);
  expect(permitsIn(world)).toEqual([]);
});

test("limits: a handler that goes on after its time keeps its permit until it has ended", async () => {
  await using world = createWorld();
  const events: string[] = [];
  const task = defineTask<Order>({
    name: "slow",
    limit: { key: byTenant, running: 1 },
    timeout: { soft: "1s", hard: "2s" },
    run: async ({ tenant, ms = 0 }, { id }) => {
      events.push(`${id} begins`);
      await new Promise<void>((resolve) => world.clock.after(ms, resolve));
      events.push(`${id} ends ${tenant}`);
    },
  });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 5 }).start();
  const first = await task.delay({ tenant: "a", ms: 60_000 }, { id: "first" });
  await world.until(() => events.length === 1);
  const second = await task.delay({ tenant: "a" }, { id: "second" });
  await world.until(async () => (await first.state()).state === "failed");
  await world.clock.advance(10_000);
  expect(events).toEqual(["first begins"]);
  await world.drive(second.result());
  expect(events.slice(0, 3)).toEqual(["first begins", "first ends a", "second begins"]);
  await world.until(() => permitsIn(world).length === 0);
});

test.each([
  ["a cancel", {}, { grace: "1s" }, "cancelled"],
  ["a cancel without undos", {}, { undo: false }, "cancelled"],
  ["its total timeout", { totalTimeout: "2s" }, undefined, "failed"],
] as const)(
  "limits: a handler whose worker is cut off keeps its permit after %s",
  async (_, options, cancel, state) => {
    await using world = createWorld();
    const { task, calls, runningMax } = defineHeldTask<string>("slow", { limit: { running: 1 } });
    const cutOff = await troubledApp(world, [task], { beat: false });
    await world.drive(cutOff.app.createWorker({ leaseTtl: "2m" }).start());
    const { id } = await task.delay("first", options);
    await world.until(() => calls.length === 1);
    cutOff.store.away = true;
    const app = await world.app([task]);
    await world.drive(app.createWorker().start());
    await world.drive(app.tasks.enqueue("slow", "second"));
    if (cancel) await world.drive(app.tasks.cancel(id, cancel));
    await world.clock.advance(20_000);
    const end = await app.tasks.get(id);
    cutOff.store.away = false;
    await world.clock.advance(20_000);
    calls[0]?.end.resolve(undefined);
    await world.until(() => calls.length === 2);
    calls[1]?.end.resolve(undefined);
    expect([end?.state, runningMax()]).toEqual([state, 1]);
  },
);

test("limits: a changed number holds at once, and nothing starts while it is exceeded", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { task, now } = countingTask(world.clock, { key: byTenant, running: 5 });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 20 }).start();
  const inputs = Array.from({ length: 60 }, (_, at) => ({ tenant: "a", ms: 500 + 37 * (at % 9) }));
  const handles = await task.delayMany(inputs);
  await world.until(() => now.get("a") === 5);
  const { changed } = await world.drive(app.limits.set("order", { running: 2 }));
  expect(changed).toBe(true);
  await world.until(() => now.get("a") === 2);
  const seen = new Set<number>();
  for (let step = 0; step < 200; step += 1) {
    await world.clock.advance(10);
    seen.add(now.get("a") ?? 0);
  }
  expect(Math.max(...seen)).toBe(2);
  await world.drive(app.limits.set("order", { key: "a", running: 4 }));
  await world.until(() => now.get("a") === 4);
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(permitsIn(world)).toEqual([]);
});

test("limits: what is cancelled, removed or purged in a line holds up nobody", async () => {
  await using world = createWorld();
  const { task, order } = countingTask(world.clock, { key: byTenant, running: 1 });
  const app = await world.app([task]);
  const inputs = Array.from({ length: 6 }, () => ({ tenant: "a" }));
  const [first, second, third, ...rest] = await task.delayMany(inputs);
  await world.drive(second?.cancel() ?? Promise.reject());
  expect(await world.drive(app.tasks.remove(third?.id ?? ""))).toBe(true);
  await app.createWorker({ concurrency: 5 }).start();
  await world.drive(first?.result() ?? Promise.reject());
  await world.drive(Promise.all(rest.map((handle) => handle.result())));
  expect(order).toHaveLength(4);
  await world.drive(app.queues.pause("default"));
  await world.drive(task.delayMany(inputs));
  await world.drive(task.delay({ tenant: "b" }, { in: "1h" }));
  const purge = app.queues.purge("default", { confirm: "default", includeScheduled: true });
  expect(await world.drive(purge)).toBe(7);
  expect((await app.queues.get("default")).waiting).toBe(0);
});
