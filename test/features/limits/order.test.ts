// A limit of one starts the tasks of a key in order, however many workers compete for its permit.
import { expect, test } from "vitest";
import { z } from "zod";
import { del, type Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { PartResult } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { testApp } from "../../../src/testing/index.ts";
import { holdStore } from "../../support/held-store.ts";
import { laggingStore } from "../../support/lagging-store.ts";
import { createWorld } from "../../support/world.ts";
import { countingTask, permitsIn } from "./support.ts";

const LIMITS = [{ unfinished: 1 }, { running: 1 }];

/** Holds back the first take of a permit until `send`, and its answer until `answer`. */
class SlowTakeStore extends PassingStore {
  send: (() => void) | undefined;
  answer: (() => void) | undefined;

  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    const keys = parts.flatMap(({ writes }) => writes.map(({ key }) => key));
    if (this.send || !keys.some((key) => key.startsWith("permit/order"))) {
      return super.commit(parts);
    }
    await new Promise<void>((resolve) => {
      this.send = resolve;
    });
    const results = await super.commit(parts);
    await new Promise<void>((resolve) => {
      this.answer = resolve;
    });
    return results;
  }
}

test.each(LIMITS)("limits: no task passes one whose take is refused: %o", async (limit) => {
  await using world = createWorld();
  const { task, order } = countingTask(world.clock, limit);
  const other = await world.app([task], { beat: false });
  for (const tenant of ["a", "b", "c"]) await world.drive(task.delay({ tenant }, { id: tenant }));
  const slow = holdStore(SlowTakeStore);
  const app = await world.app([task], { beat: false, decorate: slow.decorate });
  await world.drive(app.createWorker({ concurrency: 4 }).start());
  await world.until(() => slow.store.send !== undefined);
  // The permit comes and goes while the worker's take of "a" is under way.
  const taken = await world.drive(other.tasks.take("c"));
  slow.store.send?.();
  await world.until(() => slow.store.answer !== undefined);
  await world.drive(taken?.succeed() ?? Promise.reject());
  await world.clock.advance(10);
  slow.store.answer?.();
  await world.until(() => order.length === 2);
  expect(order).toEqual(["a", "b"]);
});

test("limits: a permit that is gone before its take is answered goes to the next task", async () => {
  await using world = createWorld();
  const { task, order } = countingTask(world.clock, { unfinished: 1 });
  await world.app([task], { beat: false });
  for (const tenant of ["a", "b"]) await world.drive(task.delay({ tenant, ms: 60_000 }));
  const slow = holdStore(SlowTakeStore);
  const app = await world.app([task], { beat: false, decorate: slow.decorate });
  await world.drive(app.createWorker({ concurrency: 4 }).start());
  await world.until(() => slow.store.send !== undefined);
  slow.store.send?.();
  await world.until(() => slow.store.answer !== undefined);
  await world.store.commit([{ guards: [], writes: permitsIn(world).map((key) => del(key)) }]);
  await world.clock.advance(10);
  slow.store.answer?.();
  await world.clock.advance(100);
  expect(order).toContain("b");
});

test.each(LIMITS)("limits: workers with slow commits keep the order: %o", async (limit) => {
  await using world = createWorld();
  const { task, order } = countingTask(world.clock, limit);
  for (const ms of [10, 40, 80]) {
    const app = await world.app([task], { beat: false, decorate: laggingStore(world, { ms }) });
    await world.drive(app.createWorker({ concurrency: 4 }).start());
  }
  const tenants = Array.from({ length: 40 }, (_, at) => `t${at}`);
  await world.drive(task.delayMany(tenants.map((tenant) => ({ tenant, ms: 1 }))));
  await world.until(() => order.length === tenants.length);
  expect(order).toEqual(tenants);
});

test.each([
  ["alone", {}, {}],
  ["with a schema", { input: z.string() }, {}],
  ["in a transaction", {}, { tx: {} }],
])("limits: later calls wait behind a list, %s", async (_, definition, options) => {
  const ran: string[] = [];
  const run = (letter: string) => void ran.push(letter);
  const task = defineTask({ name: "order", limit: { running: 1 }, run, ...definition });
  await using t = await testApp({ tasks: [task] });
  await t.until(t.app.limits.pause("order"));
  const calls = [
    task.delayMany([..."abcd"], options),
    task.delayMany([..."ef"], options),
    task.delay("g", options),
  ];
  const handles = (await t.until(Promise.all(calls))).flat();
  await t.until(t.app.limits.resume("order"));
  await t.until(Promise.all(handles.map((handle) => handle.result())));
  expect(ran.join("")).toBe("abcdefg");
});
