import { expect, test } from "vitest";
import { HttpStatusError } from "../../../src/kinds/http/http-errors.ts";
import type { Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { writtenKeys } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { byTenant, countingTask, permitsIn } from "./support.ts";

/** The most starts in any stretch of `ms`. */
function mostWithin(starts: readonly number[], ms: number): number {
  const sorted = starts.toSorted((a, b) => a - b);
  return Math.max(
    ...sorted.map((from, at) => sorted.slice(at).filter((start) => start < from + ms).length),
  );
}

test("limits: in no stretch of the time start more than allowed, and hardly fewer", async () => {
  await using world = createWorld();
  const { task, starts } = countingTask(world.clock, { across: "api", starts: "10/1s" });
  const apps = [await world.app([task]), await world.app([task])];
  for (const app of apps) await app.createWorker({ concurrency: 30 }).start();
  const inputs = Array.from({ length: 60 }, () => ({ tenant: "a", ms: 10 }));
  const beganAt = world.clock.now();
  const handles = await task.delayMany(inputs);
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(mostWithin(starts, 1_000)).toBe(10);
  expect(world.clock.now() - beganAt).toBeLessThan(6_000);
});

test("limits: a customer has a number at once and a service a rate", { tags: "long" }, async () => {
  await using world = createWorld();
  const { task, most, starts } = countingTask(world.clock, [
    { key: byTenant, running: 3 },
    { across: "api", starts: "20/1s" },
  ]);
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 50 }).start();
  const inputs = Array.from({ length: 100 }, (_, at) => ({ tenant: `t${at % 4}`, ms: 300 }));
  const beganAt = world.clock.now();
  const handles = await task.delayMany(inputs);
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(Math.max(...most.values())).toBe(3);
  expect(mostWithin(starts, 1_000)).toBe(20);
  // 5 s for the service, 2.5 s for the customers.
  expect(world.clock.now() - beganAt).toBeLessThan(5_500);
});

test("limits: a pause stops starts until it is over, or somebody resumes the limit", async () => {
  await using world = createWorld();
  const { task, starts, order } = countingTask(world.clock, { key: byTenant, starts: "100/1s" });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 10 }).start();
  await world.drive(app.limits.pause("order", "30s"));
  await world.drive(app.limits.pause("order", { key: "b", reason: "429" }));
  const beganAt = world.clock.now();
  const a = await task.delay({ tenant: "a" });
  const b = await task.delay({ tenant: "b" });
  await world.drive(a.result());
  expect((starts[0] ?? 0) - beganAt).toBeGreaterThanOrEqual(30_000);
  expect((starts[0] ?? 0) - beganAt).toBeLessThan(30_200);
  await world.clock.advance(60_000);
  expect(order).toEqual(["a"]);
  const view = await world.drive(app.limits.get("order"));
  expect(view.paused).toMatchObject([{ key: "b", until: undefined, reason: "429" }]);
  await world.drive(app.limits.resume("order", { key: "b" }));
  await world.drive(b.result());
  expect(order).toEqual(["a", "b"]);
});

test("limits: starts go on at once when a limit is resumed early, or raised", async () => {
  await using world = createWorld();
  const { task, starts } = countingTask(world.clock, { across: "api", starts: "2/1s" });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 10 }).start();
  await task.delayMany(Array.from({ length: 100 }, () => ({ tenant: "a", ms: 1 })));
  await world.until(() => starts.length > 0);
  await world.drive(app.limits.pause("api", "1h"));
  await world.clock.advance(5_000);
  const before = starts.length;
  await world.drive(app.limits.resume("api"));
  await world.clock.advance(10_000);
  expect(starts.length - before).toBeGreaterThanOrEqual(18);
  await world.drive(app.limits.set("api", { starts: "2/1m" }));
  await world.clock.advance(5_000);
  const slow = starts.length;
  await world.drive(app.limits.set("api", { starts: "5/1s" }));
  await world.clock.advance(5_000);
  expect(starts.length - slow).toBeGreaterThanOrEqual(20);
});

test("limits: a service that is busy pauses the limit, not one task", async () => {
  await using world = createWorld();
  const asked: number[] = [];
  const task = defineTask<{ host: string }>({
    name: "call",
    limit: { across: "api", key: ({ host }) => host, starts: "100/1s" },
    retry: { attempts: 3 },
    run: () => {
      asked.push(world.clock.now());
      if (asked.length > 1) return;
      const facts = { status: 429, body: "", retryAfterMs: 20_000 };
      throw new HttpStatusError("It answered 429.", facts);
    },
  });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 1 }).start();
  const handles = await task.delayMany(Array.from({ length: 5 }, () => ({ host: "a" })));
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  const [first = 0, ...rest] = asked;
  expect(rest).toHaveLength(5);
  expect(Math.min(...rest) - first).toBeGreaterThanOrEqual(20_000);
});

test("limits: what counts no more of starts goes by and by", async () => {
  await using world = createWorld();
  const { task } = countingTask(world.clock, { key: byTenant, starts: "5/1s" });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 10 }).start();
  const inputs = Array.from({ length: 20 }, (_, at) => ({ tenant: `t${at}` }));
  const handles = await task.delayMany(inputs);
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(permitsIn(world)).toHaveLength(20);
  await world.until(() => permitsIn(world).length === 0);
});

test.for([1, 2, 3])("limits: the rate holds if the answer to take %i is slow", async (slow) => {
  await using world = createWorld();
  const { task, starts } = countingTask(world.clock, { starts: "1/3s" });
  let takes = 0;
  const decorate = (store: Store): Store => {
    const commit = store.commit.bind(store);
    store.commit = async (parts) => {
      const results = await commit(parts);
      const keys = writtenKeys(parts.filter((_, index) => results[index]?.applied));
      const isTake = ["permit/", "task/"].every((family) =>
        keys.some((key) => key.startsWith(family)),
      );
      if (isTake && ++takes === slow) await world.clock.sleep(2_000);
      return results;
    };
    return store;
  };
  const app = await world.app([task], { decorate });
  await task.delayMany(Array.from({ length: 6 }, () => ({ tenant: "a" })));
  await world.drive(app.createWorker().start());
  await world.until(() => starts.length === 6);
  expect(takes).toBeGreaterThanOrEqual(6);
  expect(mostWithin(starts, 3_000)).toBe(1);
});
