/** Other types pass paused tasks, except where an order is promised. */
import { expect, test } from "vitest";
import { defineTask, type TaskOptions } from "../../../src/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange, RangeOptions, Store } from "../../../src/store/store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { ROOMY } from "../idle/support.ts";
import { createStarts, numbers, withLag } from "./support.ts";

type Limit = NonNullable<TaskOptions["limit"]>;

const key = (number: number) => `k${number}`;
const ACCOUNT = { across: "account", unfinished: 1, key };

/** An app that counts its reads of waiting tasks. */
function counting() {
  const reads = { count: 0 };
  class Counting extends PassingStore {
    override range(range: KeyRange, options?: RangeOptions) {
      if (range.start.startsWith("ready/")) reads.count += 1;
      return this.below.range(range, options);
    }
  }
  return { reads, options: { beat: false, decorate: (store: Store) => new Counting(store) } };
}

async function expectPassed(world: World, count: number, limit: Limit | undefined) {
  const { seen, define } = createStarts();
  const limited = limit ? { limit } : {};
  const [held, other] = [define("held", limited), define("other", limited)];
  const { reads, options } = counting();
  const app = await world.app([held, other], options);
  await app.types.pause("held");
  await world.drive(held.delayMany(numbers(count)));
  await world.drive(other.delay(-1));
  for (const _ of numbers(2)) await world.drive(app.createWorker({ idle: false }).start());
  await world.clock.advance(60_000);
  expect(seen).toEqual(["other -1"]);

  reads.count = 0;
  await world.clock.advance(120_000);
  expect(reads.count).toBe(0);
  await world.drive(other.delayMany([-2, -3, -4]));
  await world.clock.advance(250);
  expect(seen).toHaveLength(4);
  expect(reads.count).toBeLessThan(50);

  await app.types.resume("held");
  await world.until(() => seen.length >= count + 4);
  expect(new Set(seen).size).toBe(count + 4);
}

const LIMITS: readonly (readonly [string, Limit | undefined])[] = [
  ["no limit", undefined],
  ["a shared limit", { across: "shared", running: 50 }],
  ["a shared limit of unfinished tasks", { across: "shared", unfinished: 50 }],
  ["a key each", { across: "shared", running: 1, key }],
  ["a key of unfinished: 1 each", ACCOUNT],
];

test.each(LIMITS)("others pass paused tasks with %s, and nobody polls", async (_, limit) => {
  await using world = createWorld();
  await expectPassed(world, 600, limit);
});

test("workers start beside 100,000 paused tasks, and find them all again", {
  tags: "long",
}, async () => {
  await using world = createWorld(1, undefined, { checksStates: false });
  await expectPassed(world, 100_000, undefined);
});

test("a cancel frees its key beside more held keys than a worker caches", {
  tags: "long",
}, async () => {
  await using world = createWorld(1, undefined, { checksStates: false });
  const { seen, define } = createStarts();
  const [debit, close] = [define("debit", { limit: ACCOUNT }), define("close", { limit: ACCOUNT })];
  const app = await world.app([debit, close]);
  await app.types.pause("debit");
  const debits = await world.drive(debit.delayMany(numbers(22_000)));
  await world.drive(app.createWorker({ idle: false }).start());
  await world.clock.advance(10_000);
  const keys = numbers(100).map((number) => number * 220);
  await world.drive(close.delayMany(keys));
  await world.clock.advance(10_000);
  expect(seen).toEqual([]);
  for (const number of keys) await debits[number]?.cancel();
  await world.clock.advance(10_000);
  expect(seen).toHaveLength(100);
  await app.types.resume("debit");
  await world.until(() => seen.length === 22_000);
});

// The task's id decides which of the workers owns it.
test.each(numbers(4))("after a resume, a worker helps one that has not seen it: %i", async (id) => {
  await using world = createWorld();
  const { seen, define } = createStarts();
  const job = define("job");
  const { options, lag } = withLag();
  const [app, slow] = [await world.app([job]), await world.app([job], options)];
  await app.types.pause("job");
  await world.drive(job.delay(1, { id: `task-${id}` }));
  for (const each of [app, slow]) await world.drive(each.createWorker({ idle: false }).start());
  await world.clock.advance(60_000);
  using _ = lag();
  await app.types.resume("job");
  await world.clock.advance(2_000);
  expect(seen).toEqual(["job 1"]);
});

test.each([
  ["without limits", undefined],
  ["with a limit", { limit: { running: 5 } }],
  ["with unfinished: 1", { limit: { unfinished: 1 } }],
] as const)("none overtakes a paused task %s in a strict queue", async (_, options) => {
  await using world = createWorld();
  const { seen, define } = createStarts();
  const [held, other] = [define("held", options), define("other")];
  const app = await world.app([held, other]);
  await app.queues.set("default", { order: "strict" });
  await app.types.pause("held");
  const handles = [];
  for (const [number, task] of [other, held, other, held, other].entries()) {
    handles.push(await world.drive(task.delay(number)));
  }
  await world.drive(other.delay(9, { queue: "beside" }));
  for (const _ of numbers(2)) {
    await world.drive(app.createWorker({ queues: ["default", "beside"] }).start());
  }
  await world.clock.advance(60_000);
  expect(seen.splice(0).toSorted()).toEqual(["other 0", "other 9"]);
  await handles[1]?.cancel();
  await world.clock.advance(1_000);
  expect(seen).toEqual(["other 2"]);
  await app.types.resume("held");
  await world.clock.advance(1_000);
  expect(seen).toEqual(["other 2", "held 3", "other 4"]);
});

test("a queue that becomes strict stops at its paused task, and goes on once it is not", async () => {
  await using world = createWorld();
  const { seen, define } = createStarts();
  const [held, other] = [define("held"), define("other")];
  const app = await world.app([held, other]);
  await world.drive(app.createWorker().start());
  await app.types.pause("held");
  await world.drive(held.delay(1));
  await app.queues.set("default", { order: "strict" });
  await world.clock.advance(100);
  await world.drive(other.delay(2));
  await world.clock.advance(10_000);
  expect(seen).toEqual([]);
  await app.queues.set("default", { order: null });
  await world.clock.advance(100);
  expect(seen).toEqual(["other 2"]);
});

test("a paused task in a strict queue preempts no idle task", async () => {
  await using world = createWorld();
  const { define } = createStarts();
  let starts = 0;
  const held = define("held", { queue: "strict" });
  const idle = defineTask({
    name: "idle",
    when: "idle",
    preempt: true,
    async run(_: undefined, ctx) {
      starts += 1;
      if (starts === 1) await world.clock.sleep(10_000, ctx.signal);
    },
  });
  const app = await world.app([held, idle]);
  await app.queues.set("strict", { order: "strict" });
  await app.types.pause("held");
  const options = { concurrency: 1, queues: ["default", "strict"], idle: ROOMY };
  await world.drive(app.createWorker(options).start());
  await world.drive(idle.delay(undefined));
  await world.until(() => starts === 1);
  await world.drive(held.delay(1));
  await world.clock.advance(20_000);
  expect(starts).toBe(1);
});

test.each([
  ["the same limits", ACCOUNT],
  ["a further limit", [ACCOUNT, { across: "bank", running: 5 }]],
] as const)("under unfinished: 1, a paused task with %s holds up its key", async (_, limit) => {
  await using world = createWorld();
  const { seen, define } = createStarts();
  const [debit, close] = [define("debit", { limit }), define("close", { limit: ACCOUNT })];
  const app = await world.app([debit, close]);
  for (const _ of numbers(2)) await world.drive(app.createWorker().start());
  await app.types.pause("debit");
  const [, cancelled] = await world.drive(debit.delayMany([1, 2]));
  await world.drive(close.delayMany([1, 2, 3]));
  await world.clock.advance(60_000);
  expect(seen.splice(0)).toEqual(["close 3"]);
  await cancelled?.cancel();
  await world.clock.advance(250);
  expect(seen.splice(0)).toEqual(["close 2"]);
  await app.types.resume("debit");
  await world.clock.advance(1_000);
  expect(seen).toEqual(["debit 1", "close 1"]);
});

test("a key goes on beside its paused task once its limit is raised above 1", async () => {
  await using world = createWorld();
  const { seen, define } = createStarts();
  const [debit, close] = [define("debit", { limit: ACCOUNT }), define("close", { limit: ACCOUNT })];
  const app = await world.app([debit, close]);
  await world.drive(app.createWorker().start());
  await app.types.pause("debit");
  await world.drive(debit.delay(1).then(() => close.delay(1)));
  await world.clock.advance(10_000);
  expect(seen).toEqual([]);
  await app.limits.set("account", { unfinished: 2 });
  await world.clock.advance(250);
  expect(seen).toEqual(["close 1"]);
  await app.types.resume("debit");
  await world.clock.advance(250);
  expect(seen).toEqual(["close 1", "debit 1"]);
});
