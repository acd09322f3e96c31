/** Trouble in its own store does not fail a handler that enqueues. */
import { describe, expect, test } from "vitest";
import {
  type AppOptions,
  defineSignal,
  defineTask,
  type EnqueuePartialError,
  type TaskContext,
} from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { createResolvingStore } from "../../../src/store/resolving-store.ts";
import type { Store } from "../../../src/store/store.ts";
import { StoreFullError, StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { ADMISSION_KEY } from "../../../src/task/keys/keyspace.ts";
import { holdStore } from "../../support/held-store.ts";
import { SmallQuota } from "../../support/small-quota.ts";
import { TroubledStore, troubledApp, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

const go = defineSignal("go");
const range = (length: number) => Array.from({ length }, (_, index) => index);
const receipt = defineTask({ name: "receipt", queue: "mail", run: (_: number) => {} });
const codeOf = (error: { code: string; cause?: { code: string } }) =>
  error.code.startsWith("ENQUEUE") ? error.cause?.code : error.code;

type Code = (ctx: TaskContext, trouble: Promise<void>) => Promise<unknown>;

type Setting = Pick<AppOptions, "codec"> & { isWorkflow?: boolean; leaseTtl?: string };

/** Starts a paid order, whose `code` awaits `trouble` before it enqueues. */
async function paid(code: Code, { isWorkflow = true, leaseTtl = "2m", ...options }: Setting = {}) {
  const world = createWorld();
  const did: string[] = [];
  const trouble = Promise.withResolvers<void>();
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      if (isWorkflow) await ctx.step("charge", () => {}, { undo: () => void did.push("refund") });
      return code(ctx, trouble.promise);
    },
  });
  const held = holdStore(TroubledStore);
  // As every store that is opened by its URL, it repeats a commit for 9 s.
  const decorate = (inner: Store) => createResolvingStore(held.decorate(inner), world);
  const app = await world.app([order, receipt], { beat: false, decorate, ...options });
  const { store } = held;
  const worker = app.createWorker({ queues: ["default"], leaseTtl });
  await world.drive(worker.start());
  const handle = await world.drive(order.delay(undefined));
  await world.clock.advance("1s");
  return {
    ...{ world, app, worker, store, handle, did },
    goOn: trouble.resolve,
    async outage(duration: `${number}s`) {
      store.away = true;
      trouble.resolve();
      await world.clock.advance(duration);
      store.away = false;
    },
    async fill() {
      await world.store.commit([{ guards: [], writes: [put(ADMISSION_KEY, Buffer.from("{}"))] }]);
      trouble.resolve();
    },
    async outcome() {
      await world.drive(handle.settle());
      const { state, result } = (await world.drive(app.tasks.get(handle.id))) ?? {};
      const { items } = await world.drive(app.tasks.list({ name: "receipt" }));
      return { state, result, did, receipts: items.length };
    },
    [Symbol.asyncDispose]: world[Symbol.asyncDispose],
  };
}

const inStep =
  (enqueue: () => Promise<unknown>): Code =>
  (ctx, trouble) =>
    ctx.step("mail", () => trouble.then(enqueue));
const inHandler =
  (enqueue: () => Promise<unknown>): Code =>
  (_, trouble) =>
    trouble.then(enqueue);

const CALLS: [string, () => Promise<unknown>][] = [
  ["delay", () => receipt.delay(1)],
  ["an id", () => receipt.delay(1, { id: "receipt-1" })],
  ["unique", () => receipt.delay(1, { unique: "one" })],
  ["replace", () => receipt.delay(1, { unique: { key: "one", replace: true } })],
  ["debounce", () => receipt.delay(1, { debounce: { key: "one", wait: "1h" } })],
  ["a limit", () => receipt.delay(1, { limit: { across: "smtp", running: 2 } })],
  ["a list", () => receipt.delayMany([1])],
  ["an iterable", () => receipt.delayMany(new Set([1]), { limit: { across: "smtp", running: 2 } })],
  ["signalOrStart", () => receipt.signalOrStart(1, go, undefined, { id: "receipt-1" })],
];
const SENT = { state: "succeeded", did: [], receipts: 1 };

describe("an outage", () => {
  test.each(CALLS)("a step outlasts it with %s", async (_, enqueue) => {
    await using order = await paid(inStep(enqueue));
    await order.outage("40s");
    expect(await order.outcome()).toMatchObject(SENT);
  });

  test.each([true, false])("so does a handler; with steps: %s", async (isWorkflow) => {
    await using order = await paid(
      inHandler(() => receipt.delay(1)),
      { isWorkflow },
    );
    await order.outage("40s");
    expect(await order.outcome()).toMatchObject(SENT);
  });

  test("so does the undo of a cancelled workflow", async () => {
    await using order = await paid(async (ctx, trouble) => {
      const undo = () => trouble.then(() => receipt.delay(1));
      await ctx.step("ship", () => {}, { undo });
      await ctx.waitFor(go);
    });
    await order.world.drive(order.handle.cancel());
    await order.world.clock.advance("1s");
    await order.outage("40s");
    await order.world.clock.advance("3s");
    expect(await order.outcome()).toMatchObject({ state: "cancelled", receipts: 1 });
  });

  test.each([
    ["delay", async () => (await receipt.delay(1)).enqueued],
    ["a list", async () => (await receipt.delayMany([1]))[0]?.enqueued],
  ])("after a lost answer, %s has created one task", async (_, enqueue) => {
    await using order = await paid(inStep(enqueue));
    const error = new StoreUnavailableError("The answer was lost.", "unknown");
    order.store.trouble = (parts) =>
      writtenKeys(parts).some((key) => key.includes("mail")) ? { at: "after", error } : undefined;
    order.goOn();
    await order.world.clock.advance("40s");
    order.store.trouble = undefined;
    expect(await order.outcome()).toMatchObject({ ...SENT, result: "created" });
  });

  test("a list whose answer was lost may be stored, whatever the next try is told", async () => {
    const missing = (error: EnqueuePartialError) => error.missing.map(({ applied }) => applied);
    await using order = await paid(inStep(() => receipt.delayMany(range(11)).catch(missing)));
    const error = new StoreUnavailableError("The answer was lost.", "unknown");
    order.store.trouble = () => ({ at: "before", error });
    await order.fill();
    await order.world.clock.advance("15s");
    order.store.trouble = undefined;
    expect(await order.outcome()).toMatchObject({ result: Array(11).fill("unknown") });
  });

  test("the loss of the lease ends the wait, and the step runs again", async () => {
    const ends: unknown[] = [];
    const enqueue = () =>
      receipt.delay(1).catch((error) => {
        ends.push([error.code, order.store.away]);
        throw error;
      });
    await using order = await paid(inStep(enqueue), { leaseTtl: "30s" });
    await order.outage("60s");
    expect(ends).toEqual([["STORE_UNAVAILABLE", true]]);
    expect(await order.outcome()).toMatchObject(SENT);
  });

  test.each<[string, Code]>([
    ["the call's timeout", inStep(() => receipt.delay(1, {}, { timeout: "15s" }).catch(codeOf))],
    [
      "the step's timeout",
      (ctx, trouble) => {
        const mail = () => trouble.then(() => receipt.delay(1).catch(codeOf));
        return ctx.step("mail", mail, { timeout: { soft: "15s" } });
      },
    ],
  ])("%s ends the wait", async (_, code) => {
    await using order = await paid(code);
    await order.outage("40s");
    await order.world.clock.advance("1m");
    expect(await order.outcome()).toMatchObject({ result: "STORE_UNAVAILABLE", receipts: 0 });
  });

  test("a call after the end of its attempt does not wait", async () => {
    let end: unknown;
    await using order = await paid(async (_, trouble) => {
      void trouble.then(async () => {
        end = await receipt.delay(1).catch(codeOf);
      });
    });
    await order.outage("12s");
    expect(end).toBe("STORE_UNAVAILABLE");
  });

  test("a call into another store does not wait", async () => {
    await using other = createWorld();
    const audit = defineTask({ name: "audit", run: () => {} });
    const { store } = await troubledApp(other, [audit], { beat: false });
    await using order = await paid(inStep(() => audit.delay().catch(codeOf)));
    store.away = true;
    order.goOn();
    await order.world.clock.advance("1s");
    await other.clock.advance("15s");
    store.away = false;
    expect(await order.outcome()).toMatchObject({ result: "STORE_UNAVAILABLE" });
  });

  test("a worker stops in time, although a free slot could begin the task at once", async () => {
    await using order = await paid(inStep(() => receipt.delay(1, { queue: "default" })));
    const error = new StoreUnavailableError("The store is away.", "no");
    order.store.trouble = (parts) =>
      writtenKeys(parts).some((key) => key.endsWith("#spec")) ? { at: "before", error } : undefined;
    order.goOn();
    await order.world.clock.advance("1s");
    const since = order.world.clock.now();
    await order.world.drive(order.worker.stop());
    expect(order.world.clock.now() - since).toBeLessThan(35_000);
  });

  test("a call outside of handlers does not inherit the wait through a key", async () => {
    const debounced = () => receipt.delay(1, { debounce: { key: "one", wait: "1h" } });
    await using order = await paid(inStep(debounced));
    await order.outage("1s");
    order.store.away = true;
    const since = order.world.clock.now();
    expect(await order.world.drive(debounced().catch(codeOf))).toBe("STORE_UNAVAILABLE");
    expect(order.world.clock.now() - since).toBeLessThan(30_000);
    order.store.away = false;
  });

  test("no call waits for a codec that refuses its input", async () => {
    const encode = (bytes: Uint8Array, { name }: { name: string }) => {
      if (name === "receipt") throw new Error("The tenant's key is deleted.");
      return bytes;
    };
    const codec = { encode, decode: (bytes: Uint8Array) => bytes };
    const code = inStep(() => receipt.delay(1).catch(codeOf));
    await using order = await paid(code, { codec });
    order.goOn();
    expect(await order.outcome()).toMatchObject({ result: "STORE_UNAVAILABLE", receipts: 0 });
  });

  test("no call waits for space", async () => {
    await using order = await paid(inStep(() => receipt.delay(1).catch(codeOf)));
    const error = new StoreFullError("The disk is full.", "no");
    order.store.trouble = () => ({ at: "before", error });
    order.goOn();
    await order.world.clock.advance("15s");
    order.store.trouble = undefined;
    expect(await order.outcome()).toMatchObject({ result: "STORE_FULL", receipts: 0 });
  });
});

describe("a nearly full store", () => {
  const tryEach = (count: number) =>
    Promise.all(range(count).map((each) => receipt.delay(each).then(() => "sent", codeOf)));
  const TEN = [...Array(10).fill("sent"), "STORE_NEARLY_FULL"];

  test.each(CALLS)("accepts the task of a step with %s", async (_, enqueue) => {
    await using order = await paid(inStep(enqueue));
    await order.fill();
    expect(await order.outcome()).toMatchObject(SENT);
  });

  test("accepts ten tasks in each step, and ten between two steps", async () => {
    await using order = await paid(async (ctx, trouble) => {
      await trouble;
      const first = await tryEach(11);
      const second = await ctx.step("a", () => tryEach(11));
      const third = await ctx.step("b", () => tryEach(11));
      return [first, second, third, await tryEach(11)];
    });
    await order.fill();
    expect(await order.outcome()).toMatchObject({ result: [TEN, TEN, TEN, TEN], receipts: 40 });
  });

  test("refuses a longer list whole", async () => {
    await using order = await paid(inStep(() => receipt.delayMany(range(11)).catch(codeOf)));
    await order.fill();
    expect(await order.outcome()).toMatchObject({ result: "STORE_NEARLY_FULL", receipts: 0 });
  });

  test("refuses a handler without steps", async () => {
    await using order = await paid(
      inHandler(() => tryEach(1)),
      { isWorkflow: false },
    );
    await order.fill();
    expect(await order.outcome()).toMatchObject({ result: ["STORE_NEARLY_FULL"] });
  });
});

describe("a store with a quota", () => {
  const QUOTA = 4_000_000;
  const LARGE = "x".repeat(10_000);

  /** Starts `count` workflows, and lets them enqueue once the store is filled to `share`. */
  async function enqueueAt(share: number, count: number, hasUndo: boolean, inputs: string[]) {
    await using world = createWorld();
    const quota = new SmallQuota(world, QUOTA);
    const filled = Promise.withResolvers<void>();
    const item = defineTask({ name: "item", queue: "items", run: (_: string) => {} });
    const order = defineTask({
      name: "order",
      async run(_: number, ctx) {
        await ctx.step("charge", () => {}, hasUndo ? { undo: () => {} } : {});
        await ctx.step("wait", () => filled.promise);
        // The record of that step makes the worker measure the store.
        await ctx.step("pack", () => world.clock.sleep(2_000));
        return item.delayMany(inputs).then(() => "sent", codeOf);
      },
    });
    const app = await world.app([order, item], { decorate: quota.decorate });
    await world.drive(app.createWorker({ queues: ["default"], concurrency: count }).start());
    const handles = await world.drive(order.delayMany(range(count)));
    await world.clock.advance("1s");
    for (const next of [0.805, share]) {
      quota.fillTo(next);
      await world.clock.advance("1m");
    }
    filled.resolve();
    const results = await world.drive(Promise.all(handles.map((handle) => handle.result())));
    return { results: new Set(results), peak: quota.peak };
  }

  test.each([
    [0.81, false, "sent"],
    [0.83, false, "STORE_NEARLY_FULL"],
    [0.87, true, "sent"],
  ])("at %d, a workflow with undos: %s, gets %s", async (share, hasUndo, result) => {
    expect((await enqueueAt(share, 1, hasUndo, ["small"])).results).toEqual(new Set([result]));
  });

  test("many workflows that enqueue at once do not fill it", async () => {
    const { results, peak } = await enqueueAt(0.81, 20, true, Array(10).fill(LARGE));
    expect(results).toEqual(new Set(["sent", "STORE_NEARLY_FULL"]));
    expect(peak).toBeLessThan(0.92);
  });
});
