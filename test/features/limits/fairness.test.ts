import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { createWorld } from "../../support/world.ts";
import { byTenant, countingTask } from "./support.ts";

async function expectFairness(count: number) {
  await using world = createWorld();
  const { task, order } = countingTask(world.clock, { key: byTenant, ready: 1 });
  const app = await world.app([task]);
  const large = Array.from({ length: count }, () => ({ tenant: "large", ms: 10 }));
  await world.drive(task.delayMany(large));
  const small = await task.delayMany(Array.from({ length: 10 }, () => ({ tenant: "small" })));
  await app.createWorker({ concurrency: 4 }).start();
  await world.drive(Promise.all(small.map((handle) => handle.result())));
  const last = order.lastIndexOf("small");
  // They take turns, but for what was taken before the small ones were seen.
  expect(order.slice(0, last + 1).filter((tenant) => tenant === "large").length).toBeLessThan(30);
}

test("limits: a customer with many tasks holds up nobody with few", () => expectFairness(2_000));

test("limits: nor does a customer with 100,000 tasks", { tags: "long" }, () =>
  expectFairness(100_000),
);

test("limits: a larger number is a larger weight, also for single keys", async () => {
  await using world = createWorld();
  const { task, order } = countingTask(world.clock, { key: byTenant, ready: 1 });
  const app = await world.app([task]);
  await world.drive(app.limits.set("order", { key: "gold", ready: 3 }));
  const tenants = ["gold", "iron", "tin"];
  const inputs = tenants.flatMap((tenant) => Array.from({ length: 100 }, () => ({ tenant })));
  await task.delayMany(inputs);
  await app.createWorker({ concurrency: 1 }).start();
  await world.until(() => order.length === 100);
  const shares = tenants.map((tenant) => order.filter((each) => each === tenant).length);
  expect(shares).toEqual([60, 20, 20]);
});

test("limits: keys take turns in the millisecond in which their tasks were enqueued", async () => {
  const order: string[] = [];
  const task = defineTask({
    name: "order",
    limit: { key: (name: string) => name.charAt(0), ready: 1 },
    run: (name: string) => void order.push(name),
  });
  await using t = await testApp({ tasks: [task], worker: { concurrency: 1 }, logger: false });
  await t.app.queues.pause("default");
  await task.delayMany(["a1", "a2", "a3", "a4", "b1", "b2"]);
  await t.app.queues.resume("default");
  await t.skip();
  expect(order).toEqual(["a1", "b1", "a2", "b2", "a3", "a4"]);
});

const perTenant = { key: byTenant, running: 3 };
const shared = { across: "api", starts: "1000/1s" };
const perRegion = { across: "region", key: () => "eu", running: 5 };

/** The number of the start by which the 10 tasks of one tenant have started, beside 200 others. */
async function lastStartOf(quiet: string, flood: string, limit: object[], isOlder: boolean) {
  await using world = createWorld();
  const { task, order } = countingTask(world.clock, limit as never);
  const app = await world.app([task]);
  const lists = [Array(10).fill({ tenant: quiet }), Array(200).fill({ tenant: flood })];
  for (const list of isOlder ? lists : lists.toReversed()) await world.drive(task.delayMany(list));
  await app.createWorker({ concurrency: 1 }).start();
  await world.until(() => order.length === 210);
  return order.lastIndexOf(quiet) + 1;
}

test.each([
  ["a shared limit first, older", [shared, perTenant], true],
  ["a shared limit first, newer", [shared, perTenant], false],
  ["a shared limit last, newer", [perTenant, shared], false],
  ["a common key first, older", [perRegion, perTenant], true],
  ["a common key last, older", [perTenant, perRegion], true],
])("limits: their order starves no key (%s)", async (_, limit, isOlder) => {
  expect(await lastStartOf("acme", "globex", limit, isOlder)).toBeLessThanOrEqual(21);
  expect(await lastStartOf("globex", "acme", limit, isOlder)).toBeLessThanOrEqual(21);
});
