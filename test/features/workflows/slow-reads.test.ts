/** Reads of the engine that take time change nothing that a handler does. */
import { expect, test } from "vitest";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { WORKERS_RANGE } from "../../../src/task/keys/keyspace.ts";
import { decodeStep } from "../../../src/task/steps/step-record.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";

const go = defineSignal<string>("go-on");

const delaying = (part: string, delay: () => unknown) => (store: Store) => {
  const read = store.range.bind(store);
  store.range = async (range, options) => {
    if (range.start.includes(part)) await delay();
    return read(range, options);
  };
  return store;
};

test("slow reads: a map's results hide no ctx.since from old code", async () => {
  await using world = createWorld();
  using pauses = noteEvents("etask:task:paused");
  const charges: string[] = [];
  let [isNew, readMs] = [true, 10];
  const price = defineTask({ name: "price", run: (n: number) => n });
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      await (await ctx.map(price, [1, 2])).toArray();
      const bank = isNew && ctx.since("bank") ? "new" : "old";
      await ctx.step(bank, () => charges.push(bank));
      await ctx.waitFor(go);
    },
  });
  const decorate = delaying("/price.", () => world.clock.sleep(readMs));
  const app = await world.app([order, price], { decorate });
  await world.drive(app.createWorker({ awake: 0 }).start());
  const handle = await world.drive(order.delay(undefined, { id: "o" }));
  await world.clock.advance("5s");
  // Workers of 0.7.0 know by `after` that the step may come late.
  const { entries } = await world.store.range(prefixRange("step/o#new"));
  expect(entries.map(({ value }) => decodeStep(value))).toMatchObject([
    { after: expect.any(Number) },
  ]);
  readMs = 70_000;
  expect(await world.drive(app.tasks.replay())).toMatchObject({ affected: 0, unchecked: [] });
  isNew = false;
  await world.drive(handle.signal(go, "now"));
  await world.until(() => pauses.seen.length + charges.length > 1);
  isNew = true;
  expect(await world.drive(handle.settle())).toEqual({ state: "succeeded" });
  expect([charges, pauses.seen.length]).toEqual([["new"], 1]);
});

test("slow reads: an attempt that has lost its task lets no function overtake a signal", async () => {
  await using world = createWorld();
  const done: string[] = [];
  const [checked, released] = [Promise.withResolvers<string>(), Promise.withResolvers<void>()];
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      const next = await Promise.race([ctx.waitFor(go), ctx.step("check", () => checked.promise)]);
      await ctx.step("next", () => done.push(String(next)));
    },
  });
  const first = await world.app([order], { decorate: delaying("go-on", () => released.promise) });
  await world.drive(first.createWorker({ leaseTtl: "2m" }).start());
  const handle = await world.drive(order.delay(undefined));
  await world.clock.advance(100);
  await world.drive(handle.signal(go, "refund"));
  checked.resolve("ship");
  await world.clock.advance(100);
  const { entries } = await world.store.range(WORKERS_RANGE);
  await world.drive((await world.app([order])).createWorker().start());
  for (const { lease } of entries) if (lease) await world.store.revoke(lease);
  await world.until(() => done.length > 0);
  released.resolve();
  await world.clock.advance("5s");
  expect(done).toEqual(["refund"]);
});
