import { expect, test } from "vitest";
import { defineEvent, defineTask } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { createWorld } from "../../support/world.ts";
import { ANNA, BEN, type Bill, billing, NOBODY, payment, statesOf, tagOf } from "./billing.ts";

test("a send cancels, signals and starts, and spares other types and other tags", async () => {
  await using world = createWorld();
  const { tasks, dunning, plan, paid, receipts } = billing();
  const app = await world.app(tasks);
  await dunning.delayMany([ANNA, ANNA, BEN]);
  const [own] = await plan.delayMany([ANNA, BEN]);
  await world.drive(app.createWorker().start());
  await world.clock.advance(10_000);
  expect(await paid.send(ANNA)).toEqual({ started: 1, signalled: 1, cancelled: 2 });
  await world.clock.advance(10_000);
  expect(await statesOf(app, "dunning")).toEqual(["cancelled", "cancelled", "scheduled"]);
  expect(await statesOf(app, "plan")).toEqual(["succeeded", "scheduled"]);
  expect(await own?.result()).toBe("anna");
  expect(receipts).toEqual(["anna"]);
  expect(await paid.send(ANNA)).toEqual({ ...NOBODY, started: 1 });
  expect((await world.store.range(prefixRange("throttle/"))).entries).toEqual([]);
});

test("calls take effect in their order, so a signal reaches the task of an earlier start", async () => {
  await using world = createWorld();
  const { tasks, plan } = billing();
  const app = await world.app(tasks);
  const opened = defineEvent("opened", (bill: Bill, to) => {
    to.signal(plan, tagOf(bill), payment, "too early");
    to.start(plan, bill, { id: "own" });
    to.start(plan, BEN, { id: "other" });
    to.signal(plan, tagOf(bill), payment, "in time");
  });
  expect(await opened.send(ANNA, { id: "1" })).toEqual({ ...NOBODY, started: 2, signalled: 1 });
  await world.drive(app.createWorker().start());
  expect(await world.drive(plan.handle("own").result())).toBe("in time");
});

test("children are reached once, by their own tag or by one that they inherit", async () => {
  await using world = createWorld();
  const { tasks, plan, paid } = billing();
  const middle = defineTask({ name: "middle", run: (bill: Bill, ctx) => ctx.run(plan, bill) });
  const top = defineTask({ name: "top", run: (bill: Bill, ctx) => ctx.run(middle, bill) });
  const app = await world.app([...tasks, middle, top]);
  const tags = [tagOf(ANNA)];
  const roots = [
    await top.delay(ANNA),
    await top.delay(BEN, { tags }),
    await top.delay(ANNA, { tags }),
  ];
  await top.delay(BEN);
  await world.drive(app.createWorker().start());
  await world.clock.advance(10_000);
  expect((await paid.send(ANNA)).signalled).toBe(3);
  const results = await world.drive(Promise.all(roots.map((root) => root.result())));
  expect(results).toEqual(["anna", "anna", "anna"]);
});
