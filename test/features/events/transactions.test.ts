import { expect, test } from "vitest";
import type { Codec } from "../../../src/codec/index.ts";
import { defineEvent, defineSignal, defineTask, type Middleware } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { putting } from "../../support/commit-holds.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { createWorld } from "../../support/world.ts";
import { ANNA, BEN, type Bill, billing, NOBODY, payment, statesOf, tagOf } from "./billing.ts";
import { requestingWorld } from "./requesting-world.ts";

const REQUESTED = { ...NOBODY, requested: true };
const ONCE = { unique: "once" };
const times = <T>(length: number, each: T) => Array.from({ length }, () => each);

test("with tx, a send reaches earlier tasks and requests, and spares later ones", async () => {
  const { tasks, dunning, restarted } = billing();
  await using world = await requestingWorld(tasks);
  await dunning.delay(ANNA, { id: "before" });
  await world.commit((tx) => dunning.delay(ANNA, { tx, id: "requested", unique: "1" }));
  const report = await world.commit(async (tx) => {
    await dunning.delay(ANNA, { tx, id: "own", unique: "2" });
    return restarted.send(ANNA, { tx });
  });
  expect(report).toEqual(REQUESTED);
  await dunning.delay(ANNA, { id: "after" });
  await world.carryOut();
  const { items } = await world.app.tasks.list({ state: "cancelled" });
  expect(items.map(({ id }) => id).sort()).toEqual(["before", "own", "requested"]);
  expect((await world.app.tasks.list({ state: "pending" })).items).toHaveLength(2);
});

test("with tx, a send reaches the run that an earlier signalOrStart has begun", async () => {
  const { tasks, plan, paid } = billing();
  await using world = await requestingWorld(tasks);
  await (await plan.delay(ANNA, { id: "plan" })).cancel();
  await world.commit(async (tx) => {
    await plan.signalOrStart(ANNA, defineSignal<number>("other"), 1, { tx, id: "plan" });
    await paid.send(ANNA, { tx });
  });
  await world.carryOut();
  await world.drive(world.app.createWorker().start());
  expect(await world.drive(plan.handle("plan").result())).toBe("anna");
});

test("with tx, a send whose last call is refused leaves nothing in the transaction", async () => {
  const { tasks, dunning, receipt } = billing();
  const guard: Middleware = {
    enqueue: (call, next) => (call.name === "receipt" ? Promise.reject(new Error("no")) : next()),
  };
  await using world = await requestingWorld(tasks, { middleware: [guard] });
  const event = defineEvent("event", (bill: Bill, to) => {
    to.start(dunning, bill);
    to.cancel(dunning, tagOf(bill));
    to.start(receipt, bill);
  });
  await expect(world.commit((tx) => event.send(ANNA, { tx }))).rejects.toThrow("no");
  expect(world.keys("")).toMatchObject([{ key: "meta" }]);
});

test.each(["tx, tx", "tx, direct", "direct, tx"])("a repeated id does nothing: %s", async (how) => {
  const { tasks, restarted } = billing();
  await using world = await requestingWorld(tasks);
  for (const way of how.split(", ")) {
    if (way === "direct") await restarted.send(ANNA, { id: "1" });
    else await world.commit((tx) => restarted.send(ANNA, { id: "1", tx }));
    await world.carryOut();
  }
  expect(await statesOf(world.app, "dunning")).toEqual(["pending"]);
  expect(world.keys("request")).toEqual([]);
});

test.each(["tx, tx", "tx, direct", "direct, tx"])("a repeat starts no more: %s", async (how) => {
  const { tasks, receipt } = billing();
  await using world = await requestingWorld(tasks);
  const event = defineEvent("event", (bills: Bill[], to) => {
    for (const bill of bills) to.start(receipt, bill);
  });
  const bills: Bill[] = [];
  for (const way of how.split(", ")) {
    bills.unshift(bills.length === 0 ? ANNA : BEN);
    if (way === "direct") await event.send(bills, { id: "1" });
    else await world.commit((tx) => event.send(bills, { id: "1", tx }));
    await world.carryOut();
  }
  expect((await world.app.tasks.list()).items).toMatchObject([{ input: ANNA }]);
});

test("a repeat with tx does the rest of a direct send, as of that send", async () => {
  const { tasks, plan, receipt } = billing();
  let isRefused = true;
  const guard: Middleware = {
    enqueue: (call, next) =>
      call.name === "receipt" && isRefused ? Promise.reject(new Error("no")) : next(),
  };
  await using world = await requestingWorld(tasks, { middleware: [guard] });
  const event = defineEvent("event", (bill: Bill, to) => {
    to.signal(plan, tagOf(bill), payment, "first");
    to.start(plan, bill, { id: "own" });
    to.start(receipt, bill);
    to.signal(plan, tagOf(bill), payment, "second");
  });
  await plan.delay(ANNA, { id: "before" });
  await expect(event.send(ANNA, { id: "1" })).rejects.toMatchObject({ code: "EVENT_PARTIAL" });
  await plan.delay(ANNA, { id: "between" });
  isRefused = false;
  await world.commit((tx) => event.send(ANNA, { id: "1", tx }));
  await world.carryOut();
  const signals = ["before", "own", "between"].map(world.payments);
  expect(signals).toEqual([["first", "second"], ["second"], []]);
  expect(await statesOf(world.app, "receipt")).toEqual(["pending"]);
});

test("repeated starts that share a commit create one task for each id", async () => {
  const { tasks, receipt } = billing();
  await using world = await requestingWorld(tasks);
  const replace = { unique: { key: "once", replace: "always" } } as const;
  const event = defineEvent("event", (bill: Bill, to) => to.start(receipt, bill, replace));
  await world.commit(async (tx) => {
    for (const id of "1122121") await event.send(ANNA, { id, tx });
  });
  await world.carryOut(2);
  expect(await statesOf(world.app, "receipt")).toEqual(["cancelled", "pending"]);
  expect(world.keys("request")).toEqual([]);
});

test("a start that is refused after the commit becomes a failed task", async () => {
  const { tasks, dunning, receipt } = billing();
  await using world = await requestingWorld(tasks);
  const event = defineEvent("event", (bill: Bill, to) => {
    to.start(receipt, bill, { id: "taken" });
    to.start(dunning, bill);
  });
  await world.commit((tx) => event.send(ANNA, { id: "1", tx }));
  await dunning.delay(BEN, { id: "taken" });
  await world.carryOut();
  const { items } = await world.app.tasks.list({ name: "receipt" });
  expect(items).toMatchObject([{ state: "failed", input: ANNA, error: { code: "ID_TAKEN" } }]);
  expect(await statesOf(world.app, "dunning")).toEqual(["pending", "pending"]);
});

test("a wide event holds up only what depends on it, however long it takes", async () => {
  const { tasks, plan, dunning, receipt, paid, restarted } = billing();
  await using world = await requestingWorld(tasks);
  await world.drive(plan.delay(ANNA, { id: "oldest", ...ONCE }));
  await world.drive(plan.delayMany(times(449, ANNA)));
  await world.commit((tx) => paid.send(ANNA, { tx }));
  await world.commit((tx) => restarted.send(ANNA, { tx }));
  await world.commit((tx) => plan.handle("oldest").signal(payment, "later", { tx }));
  await world.commit((tx) => plan.delay(ANNA, { tx, ...ONCE }));
  await world.commit((tx) => receipt.delay(BEN, { tx, id: "unrelated", ...ONCE }));
  await world.commit((tx) => restarted.send(BEN, { tx }));
  await world.clock.advance(120_000);

  // Each pass begins anew, like another process after a crash.
  for (const reached of [200, 400]) {
    expect(await world.pass()).toBe(false);
    expect(world.payments()).toHaveLength(reached);
    expect(world.keys("request/")).toHaveLength(6);
  }
  const inputsOf = async ({ name }: { name: string }) =>
    (await world.app.tasks.list({ name })).items.map(({ input }) => input);
  expect([await inputsOf(receipt), await inputsOf(dunning)]).toEqual([[BEN], [BEN]]);

  await world.carryOut(2);
  expect(world.payments()).toHaveLength(451);
  expect(world.payments("oldest")).toEqual(["anna", "later"]);
  expect(world.keys("request")).toEqual([]);
});

test.each([
  ["sets no progress back", 1],
  ["leaves no cursor behind", 2],
])("a process that others have overtaken %s", async (_, passes) => {
  const { tasks, plan, paid } = billing();
  await using world = await requestingWorld(tasks);
  await world.drive(plan.delayMany(times(450, ANNA)));
  await world.commit((tx) => paid.send(ANNA, { tx }));
  const held = await world.hold(putting("requested/#"), world.beginPass);
  for (let pass = 0; pass < passes; pass += 1) await world.pass();
  const cursors = world.keys("requested/#");
  await held.release();
  expect(world.keys("requested/#")).toEqual(cursors);
  await world.pass();
  expect([world.payments().length, world.keys("request")]).toEqual([450, []]);
});

/** Encodes with the first tag as the key, unless that is in `lost`. */
function tenantCodec(lost: ReadonlySet<string>): Codec {
  const flip: Codec["encode"] = (bytes, { tags }) => {
    if (lost.has(tags[0] ?? "")) throw new Error("no key");
    return bytes.map((byte) => byte ^ (tags[0] ?? "").length);
  };
  return { encode: flip, decode: flip };
}

test("a signal is encoded in its request, and waits for a key that is lost", async () => {
  const { tasks, plan, paid } = billing();
  const lost = new Set<string>();
  await using world = await requestingWorld(tasks, { codec: tenantCodec(lost) });
  await plan.delay(BEN, { id: "plan", tags: [tagOf(ANNA)] });
  await world.commit((tx) => paid.send(ANNA, { tx }));
  expect(
    world
      .keys("request/")
      .map(({ value }) => `${Buffer.from(value)}`)
      .join(),
  ).not.toContain('"anna"');
  lost.add(tagOf(ANNA));
  await expect(world.carryOut()).rejects.toMatchObject({ code: "DECODE_FAILED" });
  lost.clear();
  await world.carryOut();
  await world.drive(world.app.createWorker().start());
  expect(await world.drive(plan.handle("plan").result())).toBe("anna");
});

test("erase deletes the calls for its tag, and counts them as no task", async () => {
  const { tasks, plan, paid } = billing();
  await using world = await requestingWorld(tasks);
  await plan.delay(ANNA);
  await world.commit((tx) => paid.send(ANNA, { tx }));
  const tag = tagOf(ANNA);
  for (const dryRun of [true, false]) {
    const report = await world.drive(world.app.erase({ tag, dryRun }));
    expect(report).toMatchObject({ removed: 1, left: [] });
  }
  expect(world.keys("request/")).toHaveLength(1);
});

test("a replay repeats a send with tx, like the other writes of its transaction", async () => {
  const { tasks, paid, receipt, receipts } = billing();
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      await paid.send(ANNA, { tx: {} });
      await receipt.delay(BEN, { tx: {} });
      await ctx.sleep("a", "1h");
    },
  });
  await using t = await testApp({ tasks: [...tasks, flow], logger: false });
  await t.run(flow, undefined);
  const { anna = [], ben = [] } = Object.groupBy(receipts, (customer) => customer);
  expect(anna.length).toBeGreaterThan(1);
  expect(anna).toHaveLength(ben.length);
});

test("in a test app, a send with tx takes effect at once, and reports as on PostgreSQL", async () => {
  const { tasks, dunning, paid } = billing();
  await using t = await testApp({ tasks, logger: false });
  await dunning.delay(ANNA, { in: "1d" });
  await expect(paid.send(ANNA, { tx: 1 as never })).rejects.toThrow("tx must be an object");
  expect(await paid.send(ANNA, { tx: {} })).toEqual(REQUESTED);
  expect(await statesOf(t.app, "dunning")).toEqual(["cancelled"]);
});

test("tx is refused without PostgreSQL, below layout 4, and for the tasks of two apps", async () => {
  const { dunning, plan, receipt, paid, restarted } = billing();
  await using plain = createWorld();
  await plain.app([plan, receipt]);
  const started = defineEvent("started", (bill: Bill, to) => to.start(plan, bill));
  await expect(started.send(ANNA, { tx: {} })).rejects.toThrow("tx needs a postgres: store");
  await using world = await requestingWorld([dunning]);
  await expect(world.commit((tx) => paid.send(ANNA, { tx }))).rejects.toThrow("to one app");
  await useThirdLayout(world.store);
  await expect(world.commit((tx) => restarted.send(ANNA, { tx }))).rejects.toMatchObject({
    code: "SCHEMA_VERSION",
    message: expect.stringMatching(/send with tx needs version 4.* etask store upgrade$/),
  });
  expect(world.keys("request/")).toEqual([]);
});
