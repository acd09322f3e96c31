import { expect, expectTypeOf, test, vi } from "vitest";
import { z } from "zod";
import { chain } from "../../../src/canvas/index.ts";
import {
  createApp,
  declareTask,
  defineEvent,
  defineSignal,
  defineTask,
  type EventCalls,
  type Middleware,
} from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { checkSend } from "../../../src/task/define/checked-send.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";
import { laggingStore } from "../../support/lagging-store.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { KEY_A, withKeys } from "../encryption/keys.ts";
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

const slowNumber = z.number().refine(async (number) => number > 0);
const counter = () => defineTask({ name: "count", input: slowNumber, run: (number) => number });

type Tasks = ReturnType<typeof billing> & { readonly count: ReturnType<typeof counter> };
type Mistake = [what: string, call: (to: EventCalls, tasks: Tasks) => unknown, error: RegExp];

test.each<Mistake>([
  ["an input that is no JSON", (to, t) => to.start(t.receipt, { customer: 1n as never }), /JSON/],
  ["an input that an async schema refuses", (to, t) => to.start(t.count, -1), /input of count/],
  ["an unknown option", (to, t) => to.start(t.count, 1, { inn: 1 } as never), /inn/],
  ["a start in 2200", (to, t) => to.start(t.count, 1, { at: new Date("2200-01-01") }), /10 years/],
  ["a transaction of its own", (to, t) => to.start(t.count, 1, { tx: {} } as never), /no tx/],
  ["a missing tag", (to, t) => to.cancel(t.plan, undefined as never), /tag must be a string/],
  ["a name for a task", (to) => to.cancel("plan" as never, "a"), /needs a task.*"plan"/],
  ["a canvas", (to, t) => to.cancel(chain(t.count, t.count), "a"), /derive\(\{ name \}\)/],
  ["a task without an app", (to) => to.cancel(declareTask({ name: "x" }), "a"), /not registered/],
  ["a value that is no JSON", (to, t) => to.signal(t.plan, "a", payment, 1n as never), /JSON/],
  ["too many calls", (to, t) => Array.from(Array(1_000), () => to.cancel(t.plan, "a")), /1000/],
  [
    "an error after a call that will be refused",
    (to, t) => [to.start(t.count, -1), JSON.parse("{")],
    /JSON/,
  ],
])("with %s, no call is made", async (_, mistake, error) => {
  await using world = createWorld();
  const all = { ...billing(), count: counter() };
  const { store } = await troubledApp(world, [...all.tasks, all.count]);
  await all.dunning.delay(ANNA);
  const event = defineEvent("wrong", (bill: Bill, to) => {
    to.cancel(all.dunning, tagOf(bill));
    to.start(all.receipt, bill);
    mistake(to, all);
  });
  store.commits.length = 0;
  await expect(event.send(ANNA, { id: "1" })).rejects.toThrow(error);
  expect(store.commits).toEqual([]);
});

test("an async function is refused, and so is a call after the function has returned", async () => {
  await using world = createWorld();
  const { tasks, receipt } = billing();
  const app = await world.app(tasks);
  // @ts-expect-error The function must be synchronous.
  const late = defineEvent<Bill>("late", async (bill: Bill, to) => {
    to.start(receipt, bill);
    await Promise.resolve();
    to.start(receipt, bill);
  });
  await expect(late.send(ANNA)).rejects.toThrow("event late is async, so nothing was sent");
  const kept: EventCalls[] = [];
  expect(await defineEvent("kept", (_, to) => kept.push(to)).send()).toEqual(NOBODY);
  expect(() => kept[0]?.start(receipt, ANNA)).toThrow("calls to.start after it has returned");
  await world.clock.settle();
  expect((await app.tasks.list()).items).toEqual([]);
});

test("a wrong name, function or id is refused", async () => {
  expect(() => defineEvent("a b", () => {})).toThrow(/event name/);
  expect(() => defineEvent("a", {} as never)).toThrow(/needs a function/);
  const event = defineEvent("a", () => {});
  await expect(event.send(undefined, { id: "" })).rejects.toThrow(/id of event a must be/);
  await expect(event.send(undefined, { key: "k" } as never)).rejects.toThrow(/key/);
});

test("a checked send is JSON, in the order of the calls, and has copies of their data", async () => {
  await using world = createWorld();
  const [{ tasks, plan, receipt }, count] = [billing(), counter()];
  await world.app([...tasks, count]);
  const bill = { customer: "anna" };
  const { send } = await checkSend("a", "1", (to) => {
    to.start(count, 1, { at: new Date(0), unique: "k", retry: { attempts: 2 } });
    to.start(receipt, bill);
    to.signal(plan, "a", defineSignal<Bill>("bill"), bill);
    bill.customer = "changed";
  });
  expect(JSON.parse(JSON.stringify(send))).toEqual(send);
  const copies = [{ request: { input: 1 } }, { request: { input: ANNA } }, { value: ANNA }];
  expect(send.calls).toMatchObject(copies);
});

test("middleware sees the starts, and a codec encrypts inputs and values", async () => {
  await using world = createWorld();
  const { tasks, plan, paid, receipts } = billing();
  const enqueue = vi.fn<Middleware["enqueue"] & object>((_, next) => next());
  const app = await world.app(tasks, { ...withKeys(KEY_A), middleware: [{ enqueue }] });
  const waiting = await plan.delay(ANNA);
  await paid.send(ANNA, { id: "1" });
  expect(enqueue.mock.calls.map(([{ name }]) => name)).toEqual(["plan", "receipt"]);
  const { entries } = await world.store.range(prefixRange(""));
  expect(entries.map(({ value }) => String(Buffer.from(value))).join()).not.toContain('"anna"');
  await world.drive(app.createWorker().start());
  expect(await world.drive(waiting.result())).toBe("anna");
  await world.until(() => receipts.length === 1);
});

test("a sender without the workers' codec makes no call if one would store plain text", async () => {
  await using world = createWorld();
  const own = billing();
  const app = await world.app(own.tasks, withKeys(KEY_A));
  await world.drive(app.createWorker().start());
  await own.dunning.delay(ANNA, { in: "1h" });
  const { tasks, dunning, paid, restarted } = billing();
  await world.app(tasks);
  await expect(paid.send(ANNA)).rejects.toMatchObject({ code: "DECODE_FAILED" });
  await expect(restarted.send(ANNA)).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  expect(await statesOf(app, "dunning")).toEqual(["scheduled"]);
  const stopped = defineEvent("stopped", (bill: Bill, to) => to.cancel(dunning, tagOf(bill)));
  expect((await stopped.send(ANNA)).cancelled).toBe(1);
});

test("each call goes to the store of its task", async () => {
  await using one = createWorld();
  await using two = createWorld(2);
  const { dunning, plan, receipt, paid } = billing();
  const [first, second] = [await one.app([dunning]), await two.app([plan, receipt])];
  // The second store's revisions are far ahead of the first's.
  for (let count = 0; count < 20; count += 1) await plan.delay(BEN);
  await Promise.all([dunning.delay(ANNA), plan.delay(ANNA)]);
  const all = { started: 1, signalled: 1, cancelled: 1 };
  expect([await paid.send(ANNA, { id: "1" }), await paid.send(ANNA, { id: "1" })]).toEqual([
    all,
    all,
  ]);
  expect(await statesOf(first, "dunning")).toEqual(["cancelled"]);
  expect(await statesOf(second, "receipt")).toEqual(["pending"]);
});

test("a send opens an app that opens on first use", async () => {
  const { tasks, restarted } = billing();
  const opening = createApp({ store: "memory:", tasks, logger: false });
  expect(await restarted.send(ANNA)).toEqual({ ...NOBODY, started: 1 });
  await using app = await opening;
  expect(await statesOf(app, "dunning")).toEqual(["pending"]);
});

test("closing the app waits for a send that is under way", async () => {
  await using world = createWorld();
  const { tasks, dunning, restarted } = billing();
  const app = await world.app(tasks, { decorate: laggingStore(world, { ms: 100 }) });
  await world.drive(dunning.delay(ANNA));
  const onSent = vi.fn();
  void restarted.send(ANNA).then(onSent);
  const callsAtClose = await world.drive(app.close().then(() => [...onSent.mock.calls]));
  expect(callsAtClose).toEqual([[{ ...NOBODY, started: 1, cancelled: 1 }]]);
});

test("in a test, a send goes to the test's app, also from runHandler", async () => {
  const { tasks, dunning, restarted } = billing();
  const sender = defineTask({ name: "sender", run: (bill: Bill) => restarted.send(bill) });
  await using real = await createApp({ store: "memory:", tasks, logger: false });
  await dunning.delay(ANNA);
  const t = await testApp({ app: real });
  expect((await restarted.send(ANNA)).cancelled).toBe(0);
  expect(await runHandler(sender, ANNA)).toEqual({ ...NOBODY, started: 1, cancelled: 1 });
  await t.skip();
  expect(await t.enqueued(dunning)).toMatchObject([{ state: "cancelled" }, {}]);
  await t.close();
  expect(await statesOf(real, "dunning")).toEqual(["pending"]);
});

test("only a signal that was sent to the task itself is reported as unread", async () => {
  await using world = createWorld();
  using unread = noteEvents("etask:task:signals-unread");
  const { tasks, plan, paid } = billing();
  const app = await world.app(tasks);
  const [quiet, loud] = [await plan.delay(ANNA), await plan.delay(BEN)];
  for (const bill of [ANNA, ANNA, BEN]) await paid.send(bill);
  await loud.signal(payment, "direct");
  await world.drive(app.createWorker().start());
  await world.clock.advance(600_000);
  expect(await statesOf(app, "plan")).toEqual(["succeeded", "succeeded"]);
  expect(unread.seen).toMatchObject([{ id: loud.id, count: 1 }]);
  const codesOf = async (id: string) => (await app.tasks.why(id)).reasons.map(({ code }) => code);
  expect(await codesOf(quiet.id)).not.toContain("signals-unread");
  expect(await codesOf(loud.id)).toContain("signals-unread");
});

test("the types of inputs and values are those of the task and the signal", () => {
  const { plan, receipt } = billing();
  const plain = defineTask({ name: "plain", run: () => {} });
  const event = defineEvent("typed", (bill: Bill, to) => {
    to.start(plain);
    to.start(declareTask<Bill>({ name: "declared" }), bill);
    to.signal(plan, "a", defineSignal("empty"));
    // @ts-expect-error The input is missing.
    to.start(receipt);
    // @ts-expect-error The input lacks a field.
    to.start(receipt, {});
    // @ts-expect-error The value is missing.
    to.signal(plan, "a", payment);
    // @ts-expect-error The value is no string.
    to.signal(plan, "a", payment, bill);
  });
  expectTypeOf(event.send).parameter(0).toEqualTypeOf<Bill>();
  defineEvent("short", (bills: Bill[], to) => bills.map((bill) => to.start(receipt, bill)));
  defineEvent("maybe", (bill: Bill | undefined, to) => bill && to.start(receipt, bill));
});
