/** A send with an id does everything once, and reaches no task from after it. */
import { expect, test } from "vitest";
import { defineEvent } from "../../../src/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { type KeyRange, keyRange, prefixRange } from "../../../src/store/range.ts";
import type { RangeOptions, Revision } from "../../../src/store/store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { putting, writing } from "../../support/commit-holds.ts";
import { LossyStore } from "../../support/lossy-store.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { ANNA, BEN, type Bill, billing, NOBODY, payment, statesOf, tagOf } from "./billing.ts";

const DAY_MS = 86_400_000;
const ID = { id: "evt_1" };
const RECORDS = "throttle/";
const AWAY = new StoreUnavailableError("The store is away.", "no");

async function signalsOf(world: World, id: string): Promise<number> {
  return (await world.store.range(prefixRange(`mail/${id}#payment/`))).entries.length;
}

test("a repeat gets the first answer by one read, although the started task is gone", async () => {
  await using world = createWorld();
  const { tasks, dunning, plan, paid, receipts } = billing();
  const [workers, { app, store }] = [await world.app(tasks), await troubledApp(world, tasks)];
  await world.drive(workers.createWorker().start());
  await dunning.delay(ANNA);
  const first = await paid.send(ANNA, ID);
  await world.clock.advance(600_000);
  expect(await statesOf(app, "receipt")).toEqual([]);
  await Promise.all([dunning.delay(ANNA), plan.delay(ANNA)]);
  await world.clock.advance(1_000);
  [store.commits.length, store.reads.length] = [0, 0];
  expect(await paid.send(ANNA, ID)).toEqual(first);
  expect([store.reads.length, store.commits.length]).toEqual([1, 0]);
  await world.clock.advance(10_000);
  expect(await statesOf(app, "dunning")).toEqual(["cancelled", "scheduled"]);
  expect([await statesOf(app, "plan"), receipts]).toEqual([["scheduled"], ["anna"]]);
});

test("after a send that has only started tasks, a repeat with other calls makes none", async () => {
  await using world = createWorld();
  const { tasks, dunning, receipt } = billing();
  const app = await world.app(tasks);
  const event = defineEvent("paid", (bills: Bill[], to) => {
    if (bills.length > 1) to.cancel(dunning, tagOf(ANNA));
    for (const bill of bills) to.start(receipt, bill);
  });
  const first = await event.send([ANNA], ID);
  await dunning.delay(ANNA);
  expect(await event.send([BEN, ANNA], ID)).toEqual(first);
  expect(await statesOf(app, "receipt")).toEqual(["pending"]);
  expect(await statesOf(app, "dunning")).toEqual(["pending"]);
});

// The commits are: the send's record, the cancel, the signal, the start, and the record again.
test.each([0, 1, 2, 3, 4])(
  "after a sender has stopped at commit %i, a repeat does the rest",
  async (at) => {
    await using world = createWorld();
    const { tasks, dunning, plan, paid } = billing();
    const { app, store } = await troubledApp(world, tasks);
    const [, waiting] = [await dunning.delay(ANNA), await plan.delay(ANNA)];
    store.commits.length = 0;
    store.trouble = () => (store.commits.length > at ? { at: "before", error: AWAY } : undefined);
    const reached = {
      cancelled: Number(at > 1),
      signalled: Number(at > 2),
      started: Number(at > 3),
    };
    const partial = { code: "EVENT_PARTIAL", reached, cause: { code: "STORE_UNAVAILABLE" } };
    await expect(paid.send(ANNA, ID)).rejects.toMatchObject(at === 0 ? partial.cause : partial);
    store.trouble = undefined;
    const [, later] = [await dunning.delay(ANNA), await plan.delay(ANNA)];
    await paid.send(ANNA, ID);
    // A send that has stored nothing has not happened, so its repeat is the first.
    expect(await statesOf(app, "dunning")).toEqual([
      "cancelled",
      at === 0 ? "cancelled" : "pending",
    ]);
    expect([await signalsOf(world, waiting.id), await signalsOf(world, later.id)]).toEqual([
      1,
      Number(at === 0),
    ]);
    expect(await statesOf(app, "receipt")).toEqual(["pending"]);
  },
);

test("a failure halfway names the call, and says whether a repeat is safe", async () => {
  await using world = createWorld();
  const { tasks, dunning, receipt } = billing();
  await world.app(tasks);
  await dunning.delay(BEN, { id: "taken" });
  const event = defineEvent("paid", (bill: Bill, to) => {
    to.start(dunning, bill);
    to.start(receipt, bill, { id: "taken" });
  });
  const start = "Event paid has stopped at call 2 of 2, to.start of receipt.";
  await expect(event.send(ANNA, ID)).rejects.toThrow(`${start} Send it again with the same id`);
  await expect(event.send(ANNA)).rejects.toThrow(`${start} It has no id`);
});

test.each([
  ["its record", writing(RECORDS)],
  ["its cancel", putting("task/old#state")],
  ["its start", putting("tag/")],
])("a send that waits at %s spares what its repeat has started", async (_, matcher) => {
  await using world = createWorld();
  const [one, other] = [billing(), billing()];
  const [app] = [await world.app(one.tasks), await world.app(other.tasks)];
  await one.dunning.delay(ANNA, { id: "old" });
  const held = await world.hold(matcher, () => one.restarted.send(ANNA, ID));
  await other.restarted.send(ANNA, ID);
  await held.release();
  expect((await statesOf(app, "dunning")).sort()).toEqual(["cancelled", "pending"]);
});

test("of two sends at once, the one that ends first gives the answer for later repeats", async () => {
  await using world = createWorld();
  const [one, other] = [billing(), billing()];
  await Promise.all([world.app(one.tasks), world.app(other.tasks)]);
  await one.dunning.delay(ANNA, { id: "old" });
  const held = await world.hold(putting("task/old#state"), () => one.restarted.send(ANNA, ID));
  const first = await other.restarted.send(ANNA, ID);
  expect([first.cancelled, (await held.release()).cancelled]).toEqual([1, 0]);
  expect(await one.restarted.send(ANNA, ID)).toEqual(first);
});

test.each([
  ["cancel", "dunning", "task/same#state"],
  ["signal", "plan", "mail/same#"],
] as const)("a %s spares a later task that has taken the id of its own", async (_, name, key) => {
  await using world = createWorld();
  const [one, other] = [billing(), billing()];
  const [, app] = [await world.app(one.tasks), await world.app(other.tasks)];
  await one[name].delay(ANNA, { id: "same" });
  const held = await world.hold(putting(key), () => one.paid.send(ANNA));
  await app.tasks.remove("same");
  await other[name].delay(ANNA, { id: "same" });
  expect(await held.release()).toEqual({ ...NOBODY, started: 1 });
  expect([await statesOf(app, name), await signalsOf(world, "same")]).toEqual([["pending"], 0]);
});

test("a repeat spares a task that was retried or tagged after the send, but not one tagged before", async () => {
  await using world = createWorld();
  const { tasks, receipt, plan } = billing();
  const { app, store } = await troubledApp(world, tasks);
  const event = defineEvent("left", (bill: Bill, to) => {
    to.cancel(receipt, tagOf(bill));
    to.start(plan, bill);
  });
  const tags = [tagOf(ANNA)];
  const debounced = (key: string, more = {}) =>
    receipt.delay(ANNA, { debounce: { key, wait: "1h" }, retention: "1d", ...more });
  const [before, after] = [await debounced("before"), await debounced("after")];
  const retried = await receipt.delay(ANNA, { tags, retention: "1d" });
  await debounced("before", { tags });
  store.trouble = (parts) =>
    parts.some(putting("tag/")) ? { at: "before", error: AWAY } : undefined;
  await expect(event.send(ANNA, ID)).rejects.toMatchObject({ reached: { cancelled: 2 } });
  store.trouble = undefined;
  await debounced("after", { tags });
  await app.tasks.retry(retried.id);
  await event.send(ANNA, ID);
  const states = await Promise.all([before, after, retried].map((task) => task.state()));
  expect(states.map(({ state }) => state)).toEqual(["cancelled", "scheduled", "pending"]);
});

test("a repeat signals the task that the first try has started", async () => {
  await using world = createWorld();
  const { tasks, plan } = billing();
  const { app, store } = await troubledApp(world, tasks);
  const event = defineEvent("opened", (bill: Bill, to) => {
    to.start(plan, bill);
    to.signal(plan, tagOf(bill), payment, "first");
    to.signal(plan, tagOf(bill), payment, "second");
  });
  store.trouble = (parts) =>
    parts.some(putting("mail/")) ? { at: "after", error: AWAY } : undefined;
  await expect(event.send(ANNA, ID)).rejects.toMatchObject({ code: "EVENT_PARTIAL" });
  store.trouble = undefined;
  await plan.delay(ANNA);
  await event.send(ANNA, ID);
  const { items } = await app.tasks.list({ name: "plan" });
  expect(await Promise.all(items.map(({ id }) => signalsOf(world, id)))).toEqual([2, 0]);
});

test("a start with an id is known by that, wherever it is in the repeat", async () => {
  await using world = createWorld();
  const { tasks, receipt } = billing();
  const { app, store } = await troubledApp(world, tasks);
  const event = defineEvent("a", (bills: Bill[], to) => {
    for (const bill of bills) to.start(receipt, bill, { id: bill.customer });
  });
  store.trouble = (parts) =>
    parts.some(putting("task/")) ? { at: "after", error: AWAY } : undefined;
  await expect(event.send([BEN], ID)).rejects.toMatchObject({ code: "EVENT_PARTIAL" });
  store.trouble = undefined;
  await event.send([ANNA, BEN], ID);
  expect((await app.tasks.list()).items.map(({ id }) => id).sort()).toEqual(["anna", "ben"]);
});

test("a start is known by its type, wherever a deploy has moved it and whatever its input", async () => {
  await using world = createWorld();
  const { tasks, dunning, receipt } = billing();
  const { app, store } = await troubledApp(world, tasks);
  store.trouble = (parts) =>
    parts.some(putting("task/")) ? { at: "after", error: AWAY } : undefined;
  const stopped = defineEvent("a", (_, to) => to.start(receipt, ANNA)).send(undefined, ID);
  await expect(stopped).rejects.toMatchObject({ code: "EVENT_PARTIAL" });
  store.trouble = undefined;
  const deployed = defineEvent("a", (_, to) => {
    to.start(dunning, ANNA);
    to.start(receipt, { customer: "changed" });
    to.start(receipt, BEN);
  });
  await deployed.send(undefined, ID);
  await defineEvent("b", (_, to) => to.start(dunning, BEN)).send(undefined, ID);
  expect((await app.tasks.list()).items.map(({ name, input }) => [name, input])).toEqual([
    ["receipt", ANNA],
    ["dunning", ANNA],
    ["receipt", BEN],
    ["dunning", BEN],
  ]);
});

test("an id counts for four days, and is then that of a new send", async () => {
  await using world = createWorld();
  const { tasks, plan, paid } = billing();
  const app = await world.app(tasks);
  const waiting = await plan.delay(ANNA);
  const sendAfter = async (ms: number) => {
    await world.clock.advance(ms);
    const beat = app.createBeat();
    beat.start();
    await world.clock.advance(60_000);
    await world.drive(beat.stop());
    await paid.send(ANNA, ID);
    return [await signalsOf(world, waiting.id), (await statesOf(app, "receipt")).length];
  };
  expect(await sendAfter(0)).toEqual([1, 1]);
  expect(await sendAfter(4 * DAY_MS - 120_000)).toEqual([1, 1]);
  expect(await sendAfter(120_000)).toEqual([2, 2]);
});

test("a repeat reaches a task that has changed since, also without the store's history", async () => {
  await using world = createWorld();
  const { tasks, dunning, restarted } = billing();
  const { app, store } = await troubledApp(world, tasks);
  const task = await dunning.delay(ANNA, { id: "old" });
  store.trouble = (parts) =>
    parts.some(putting("task/")) ? { at: "before", error: AWAY } : undefined;
  await expect(restarted.send(ANNA, ID)).rejects.toMatchObject({ code: "EVENT_PARTIAL" });
  store.trouble = undefined;
  world.storage.compact(await task.setPriority(9));
  await restarted.send(ANNA, ID);
  expect((await statesOf(app, "dunning")).sort()).toEqual(["cancelled", "pending"]);
});

test("a send without an id finds the task of another process, although reads lag", async () => {
  await using world = createWorld();
  const [one, other] = [billing(), billing()];
  /** Like a member of etcd that catches up only when it gets a commit. */
  class LaggingReads extends PassingStore {
    static revision: Revision | undefined;
    override range(range: KeyRange, options?: RangeOptions) {
      const { revision } = LaggingReads;
      return super.range(range, { ...(revision && { revision }), ...options });
    }
    override async get(key: string) {
      return (await this.range(keyRange(key))).entries[0];
    }
    override commit(parts: readonly Part[]) {
      LaggingReads.revision = undefined;
      return super.commit(parts);
    }
  }
  await world.app(one.tasks, { decorate: (store) => new LossyStore(new LaggingReads(store)) });
  await world.app(other.tasks);
  LaggingReads.revision = (await other.dunning.delay(BEN)).revision;
  await other.dunning.delay(ANNA);
  expect((await one.restarted.send(ANNA)).cancelled).toBe(1);
});
