import pg from "pg";
import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import type { Codec } from "../../../src/codec/index.ts";
import { type AppOptions, createApp, defineEvent, defineTask } from "../../../src/index.ts";
import { countIn, prefixRange } from "../../../src/store/range.ts";
import { ANNA, BEN, billing, payment, tagOf } from "../../features/events/billing.ts";
import { diagnose } from "../../support/diagnose.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { startProgram } from "../../support/program.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import { begin } from "./support.ts";

const server = postgresForFile();
const SOON = { timeout: HANG_MS };
const HOUR_MS = 3_600_000;

/** An app with its own definitions, as in another process. */
async function openShop(store = newStoreIn(server().url), options: AppOptions = {}) {
  const definitions = billing();
  const tasks = [...definitions.tasks, ...(options.tasks ?? [])];
  const app = await createApp({ logger: false, ...options, store, tasks });
  const commit = async (act: (tx: pg.Client) => Promise<unknown>) => {
    await using tx = await begin(store);
    await act(tx);
    await tx.query("COMMIT");
  };
  const count = (prefix: string) => countIn(app.store, prefixRange(prefix));
  const carryOut = async () => {
    await app.store.inbox?.requests?.takeIn();
    await using worker = app.createWorker({ queues: ["none"] });
    await worker.start();
    await expect.poll(() => count("request"), SOON).toBe(0);
  };
  const idsIn = async (state: "pending" | "cancelled") =>
    (await app.tasks.list({ name: "dunning", state, limit: 1_000 })).items.map(({ id }) => id);
  const parts = { app, store, commit, count, carryOut, idsIn };
  return { ...definitions, ...parts, [Symbol.asyncDispose]: () => app.close() };
}

/** A clock without timers, so that its app takes nothing in by itself. */
function stoppedClock(skewMs: number) {
  return Object.assign(createWrongClock(systemClock, skewMs), { after: () => () => {} });
}

test.each(["read committed", "repeatable read", "serializable"])(
  "events: in %s, a send reaches all from before it and nothing later, whatever the clocks",
  async (level) => {
    await using shop = await openShop(undefined, { clock: stoppedClock(0) });
    await using ahead = await openShop(shop.store, { clock: stoppedClock(HOUR_MS) });
    await using behind = await openShop(shop.store, { clock: stoppedClock(-HOUR_MS) });
    const enqueueBy = async ({ dunning, commit }: typeof shop, when: string) => {
      await dunning.delay(ANNA, { idPrefix: `${when}-direct-` });
      await commit((tx) => dunning.delay(ANNA, { tx, idPrefix: `${when}-deposit-` }));
      await commit((tx) => dunning.delay(ANNA, { tx, id: `${when}-request-`, unique: when }));
    };
    await using rolledBack = await begin(shop.store);
    await shop.paid.send(ANNA, { tx: rolledBack, id: "1" });
    await rolledBack.query("ROLLBACK");

    await enqueueBy(ahead, "before");
    await using tx = await begin(shop.store, `isolation level ${level}`);
    await tx.query("select 1");
    await enqueueBy(shop, "during");
    await shop.dunning.delay(ANNA, { tx, id: "own-deposit-" });
    await shop.dunning.delay(ANNA, { tx, id: "own-request-", unique: "own" });
    await shop.paid.send(ANNA, { tx, id: "1" });
    await shop.dunning.delay(ANNA, { tx, id: "later-own-" });
    await tx.query("COMMIT");
    await enqueueBy(behind, "later");

    await using worker = await openShop(shop.store);
    await worker.carryOut();
    const kindsIn = async (state: "pending" | "cancelled") =>
      (await worker.idsIn(state)).map((id) => id.split("-", 2).join(" "));
    const ways = ["deposit", "direct", "request"];
    expect(await kindsIn("cancelled")).toEqual([
      ...ways.map((way) => `before ${way}`),
      ...ways.map((way) => `during ${way}`),
      "own deposit",
      "own request",
    ]);
    const later = ["deposit", "direct", "own", "request"];
    expect(await kindsIn("pending")).toEqual(later.map((way) => `later ${way}`));
    expect((await worker.app.tasks.list({ name: "receipt" })).items).toHaveLength(1);
  },
);

test("events: later calls come after a committed send, even without a worker", async () => {
  await using shop = await openShop();
  const { app, plan, dunning, paid, commit } = shop;
  const told = defineEvent("told", (text: string, to) =>
    to.signal(plan, tagOf(ANNA), payment, text),
  );
  await commit((tx) => plan.delay(ANNA, { tx, id: "plan", unique: "plan" }));
  await commit((tx) => told.send("1", { tx }));
  await plan.handle("plan").signal(payment, "2");
  await commit((tx) => told.send("3", { tx }));
  await plan.handle("plan").signal(payment, "4");
  await commit((tx) => told.send("5", { tx }));
  await told.send("6");
  const { entries } = await app.store.range(prefixRange("mail/plan#payment/"));
  const values = entries.map(({ value }) => JSON.parse(`${Buffer.from(value)}`).value);
  expect(values).toEqual([..."123456"]);

  await dunning.delay(ANNA, { id: "old", unique: "anna" });
  await commit((tx) => paid.send(ANNA, { tx }));
  expect((await dunning.delay(ANNA, { id: "new", unique: "anna" })).id).toBe("new");
  await commit((tx) => paid.send(ANNA, { tx }));
  expect(await app.tasks.removeMany({ name: "dunning", state: "cancelled" })).toMatchObject({
    done: 2,
  });
});

test("events: a send that goes ahead takes along the requests that it must reach", async () => {
  await using shop = await openShop();
  const { dunning, receipt, restarted, commit } = shop;
  await dunning.delay(ANNA, { id: "direct" });
  await commit(async (tx) => {
    await receipt.delay(BEN, { tx, unique: "first" });
    await dunning.delayMany(Array(700).fill(ANNA), { tx });
  });
  await commit((tx) => dunning.delay(BEN, { tx, id: "unrelated", unique: "ben" }));
  await commit((tx) => restarted.send(ANNA, { tx }));
  expect(await dunning.handle("direct").cancel()).toMatchObject({ outcome: "ended" });
  expect(await shop.idsIn("cancelled")).toHaveLength(701);
  expect(await shop.count("requested/unrelated#")).toBe(1);
});

test("events: after a SIGKILL, two processes finish a send, and double no signal", async () => {
  const codec: Codec = { encode: (bytes) => bytes, decode: (bytes) => bytes };
  await using shop = await openShop(undefined, { codec });
  await shop.plan.delayMany(Array(600).fill(ANNA));
  await shop.commit((tx) => shop.paid.send(ANNA, { tx }));
  // The first page outlasts a turn, and the process dies within the second.
  await using program = await startProgram(`
    import { createApp, defineTask } from "etask";
    let count = 0;
    const encode = async (bytes) => {
      count += 1;
      if (count === 1) await new Promise((resolve) => setTimeout(resolve, 300));
      if (count === 300) process.kill(process.pid, "SIGKILL");
      return bytes;
    };
    const tasks = [defineTask({ name: "other", run() {} })];
    const codec = { encode, decode: (bytes) => bytes };
    const app = await createApp({ store: ${JSON.stringify(shop.store)}, tasks, codec });
    await app.createWorker({ queues: ["none"] }).start();`);
  expect(await program.ended).toBe("SIGKILL");
  expect([await shop.count("requested/#"), await shop.count("request/")]).toEqual([1, 2]);

  const inTwoMinutes = createWrongClock(systemClock, 120_000);
  const stuck = (await diagnose(shop.app.store, inTwoMinutes)).find(
    ({ code }) => code === "request-stuck",
  );
  expect(JSON.stringify(stuck)).toContain("The first, signal of event paid, was made");

  await using other = await openShop(shop.store, { codec });
  // A later send for the tag first carries it out, without waiting for the dead leader's lease.
  await Promise.all([shop, other].map(({ restarted }) => restarted.send(ANNA)));
  // Each signal has a second key, for its id.
  expect(await shop.count("mail/")).toBe(2 * 600);
  expect(await shop.count("requested/#")).toBe(0);
});

test("events: a send needs no other connection than that of its transaction", async () => {
  const store = newStoreIn(server().url);
  await using proxy = await TcpProxy.start({ host: "127.0.0.1", port: server().port });
  await using shop = await openShop(
    Object.assign(new URL(store), { port: proxy.endpoint.port }).href,
  );
  await shop.dunning.delay(ANNA, { id: "before" });
  await using tx = await begin(store);
  proxy.mode = "refuse";
  proxy.reset();
  await shop.paid.send(ANNA, { tx, id: "1" });
  await tx.query("COMMIT");
  proxy.mode = "pass";
  await shop.carryOut();
  expect(await shop.idsIn("cancelled")).toEqual(["before"]);
});

test("events: a send in ctx.transaction happens with the try that commits", async () => {
  const store = newStoreIn(server().url);
  const pool = new pg.Pool({ connectionString: store });
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) =>
      ctx.transaction(
        "pay",
        pool,
        async (tx, { attempt }) => {
          await shop.paid.send(attempt === 1 ? BEN : ANNA, { tx });
          if (attempt === 1) throw new Error("again");
        },
        { retry: { attempts: 2, delay: 1 } },
      ),
  });
  await using shop: Awaited<ReturnType<typeof openShop>> = await openShop(store, { tasks: [flow] });
  await using _pool = { [Symbol.asyncDispose]: () => pool.end() };
  const plan = await shop.plan.delay(ANNA);
  await shop.app.createWorker().start();
  await (await flow.delay(undefined)).result();
  expect(await plan.result()).toBe("anna");
  await expect.poll(() => shop.receipts, SOON).toEqual(["anna"]);
});
