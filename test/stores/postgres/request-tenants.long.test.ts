import { describe, expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import type { Codec } from "../../../src/codec/index.ts";
import { type AppOptions, createApp, defineSignal, defineTask } from "../../../src/index.ts";
import { countIn, prefixRange } from "../../../src/store/range.ts";
import { defineIngest, keysWith } from "../../features/tags/support.ts";
import { diagnose } from "../../support/diagnose.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { connect } from "./support.ts";

const server = postgresForFile();
const SOON = { timeout: HANG_MS };
const note = defineSignal<object>("note");

/** An app that knows `ingest`, which has tags, and `echo`; and one that knows neither. */
async function openShop(options: AppOptions = {}) {
  const store = newStoreIn(server().url);
  const ingest = defineIngest();
  const echo = defineTask({ name: "echo", run: (input: unknown) => input });
  const tasks = [ingest, echo, ...(options.tasks ?? [])];
  const app = await createApp({ logger: false, ...options, store, tasks });
  const other = defineTask({ name: "other", run() {} });
  const stranger = await createApp({ logger: false, store, tasks: [other] });
  const tx = await connect(store);
  const schema = /schema=(\w+)/.exec(store)?.[1] ?? "etask";
  const sql = async (text: string, ...values: unknown[]) => {
    const { rows } = await tx.query(text.replaceAll("etask.", `${schema}.`), values);
    return Object.values(rows[0] ?? {})[0] as string;
  };
  const enqueue = (name: string, input: unknown, given: object = {}) =>
    sql("select etask.enqueue($1, $2, $3)", name, input, given);
  const waiting = async () => {
    await app.store.inbox?.requests?.takeIn();
    return countIn(app.store, prefixRange("request/"));
  };
  /** Runs a worker that takes no task until no request is left. */
  const carryOut = async (by = app) => {
    await waiting();
    const worker = by.createWorker({ queues: ["none"] });
    await worker.start();
    await expect.poll(waiting, SOON).toBe(0);
    await worker.stop();
  };
  const close = async () => void (await Promise.all([tx.end(), app.close(), stranger.close()]));
  const parts = { app, stranger, store, ingest, echo, tx, sql, enqueue, waiting, carryOut };
  return { ...parts, [Symbol.asyncDispose]: close };
}

/** A codec that has no key for the tenant `keyless`. */
const copy: Codec["encode"] = (bytes, { tags }) => {
  if (tags.includes("keyless")) throw new Error("no key");
  return bytes;
};
const codec = { encode: copy, decode: copy };

describe.each([
  ["with the definition", "app", false],
  ["without the definition", "stranger", true],
  ["without the definition, before any worker has published it", "stranger", false],
] as const)("requests that are carried out %s", (_, by, isPublished) => {
  test("keep tenants apart, and join as before for a type without tags", SOON, async () => {
    await using shop = await openShop();
    if (isPublished) await shop.carryOut();
    const keyed = [
      { id: "1" },
      { unique: "1" },
      { throttle: { key: "1", per: "1h" } },
      { debounce: { key: "1", wait: "1h" } },
    ];
    for (const tenant of ["a", "b"]) {
      const tags = [tenant];
      for (const options of keyed) await shop.enqueue("ingest", { tenant }, { tags, ...options });
      const start = "select etask.signal_or_start('ingest', $1, 'go', $1, $2)";
      await shop.sql(start, { tenant }, { id: "2", tags });
      await shop.enqueue("echo", 1, { unique: "1", tags: [`call-${tenant}`] });
    }
    // It names no tenant, and must not be filed under that of the task which it has met.
    await shop.enqueue("ingest", { tenant: "c" }, { id: "3", tags: ["c"] });
    await shop.sql(`select etask.signal_or_start('echo', '1', 'go', '1', '{"id": "3"}')`);
    await shop.carryOut(shop[by]);
    const of = async (tag: string) => (await shop.app.tasks.list({ tag })).items;
    expect(await of("a")).toMatchObject(Array(5).fill({ input: { tenant: "a" }, tags: ["a"] }));
    expect(await of("b")).toMatchObject(Array(5).fill({ error: { code: "TAG_MISMATCH" } }));
    expect(await of("c")).toHaveLength(1);
    const isKnown = by === "app" || isPublished;
    expect(await of("call-b")).toHaveLength(isKnown ? 0 : 1);
  });
});

test.each([{}, { codec }])(
  "one id with another input and other tags is refused from tx and SQL: %j",
  SOON,
  async (options) => {
    await using shop = await openShop(options);
    const { tx, echo } = shop;
    await shop.carryOut();
    const MISMATCH = { code: "TAG_MISMATCH" };
    const call = (tenant: string, more: object) => echo.delay(tenant, { tags: [tenant], ...more });
    await call("a", { id: "early" });
    await shop.sql("BEGIN");
    await expect(call("b", { tx, id: "early" })).rejects.toMatchObject(MISMATCH);
    await expect(call("b", { tx, id: "early", unique: "1" })).rejects.toMatchObject(MISMATCH);
    expect((await echo.delay("a", { tx, id: "early", tags: ["again"] })).created).toBe(false);
    const deposited = await call("b", { tx, id: "late" });
    const requested = await call("b", { tx, id: "keyed", unique: "2" });
    await shop.enqueue("echo", '"b"', { id: "early", tags: ["b"] });
    await call("a", { id: "late" });
    await call("a", { id: "keyed" });
    await shop.sql("COMMIT");
    await shop.app.createWorker().start();
    await expect(deposited.result()).rejects.toMatchObject(MISMATCH);
    await expect(requested.result()).rejects.toMatchObject(MISMATCH);
    const ofB = async () => (await shop.app.tasks.list({ tag: "b" })).items;
    await expect.poll(ofB, SOON).toMatchObject(Array(3).fill({ error: MISMATCH }));
  },
);

test("requests: a call by name with tx does not join another tenant's task", SOON, async () => {
  await using shop = await openShop();
  await shop.carryOut();
  const { tx, stranger } = shop;
  const enqueue = (tenant: string, options: object) =>
    stranger.tasks.enqueue("ingest", { tenant }, { tags: [tenant], ...options });
  await enqueue("a", { id: "early", unique: "1" });
  await shop.sql("BEGIN");
  const MISMATCH = { code: "TAG_MISMATCH" };
  await expect(enqueue("b", { tx, id: "early" })).rejects.toMatchObject(MISMATCH);
  await expect(enqueue("b", { tx, id: "early", unique: "2" })).rejects.toMatchObject(MISMATCH);
  const late = await enqueue("b", { tx, id: "late" });
  const keyed = await enqueue("b", { tx, unique: "1" });
  await enqueue("a", { id: "late" });
  await shop.sql("COMMIT");
  await shop.app.createWorker({ queues: ["none"] }).start();
  await expect(late.result()).rejects.toMatchObject(MISMATCH);
  await expect(keyed.result()).rejects.toMatchObject({ failure: MISMATCH });
});

test("requests: a number from SQL that JavaScript cannot hold arrives as a string", async () => {
  const hear = defineTask({ name: "hear", run: (_: unknown, ctx) => ctx.waitFor(note) });
  await using shop = await openShop({ tasks: [hear] });
  const row = '{"id": 1234567890123456789, "safe": 9007199254740991, "price": 19.90}';
  const exact = { id: "1234567890123456789", safe: 9007199254740991, price: 19.9 };
  const id = await shop.enqueue("echo", row);
  await shop.enqueue("hear", null, { id: "hear" });
  await shop.sql("select etask.signal('hear', 'note', $1)", row);
  await shop.sql("BEGIN");
  const own = await shop.echo.delay(2 ** 60, { tx: shop.tx, unique: "1" });
  await shop.sql("COMMIT");
  await shop.app.createWorker().start();
  expect(await shop.echo.handle(id).result()).toEqual(exact);
  expect(await hear.handle("hear").result()).toEqual(exact);
  expect(await own.result()).toBe(2 ** 60);
});

test("requests: a refused one keeps its id, name, tags and input", SOON, async () => {
  await using shop = await openShop();
  const ids = [
    await shop.enqueue("echo", '{"order": 7, "x": {"__proto__": 1}}', { tags: ["a"] }),
    await shop.sql(
      `select etask.enqueue('echo', '7', '{"tags": ["a"], "headers": {"__proto__": ""}}')`,
    ),
    await shop.enqueue("echo", "12345678901234567890", { tags: ["a", ""] }),
  ];
  const text = await shop.enqueue("echo", JSON.stringify({ text: '{"__proto__": 1}' }));
  await shop.carryOut();
  const same = { name: "echo", tags: ["a"], state: "failed" };
  expect(await Promise.all(ids.map((id) => shop.app.tasks.get(id)))).toMatchObject([
    { ...same, input: { order: 7, x: { "[__proto__]": 1 } }, error: { code: "NOT_JSON" } },
    { ...same, input: 7, error: { code: "INVALID_OPTIONS" } },
    { ...same, input: "12345678901234567890", error: { code: "INVALID_OPTIONS" } },
  ]);
  expect(await shop.app.tasks.get(text)).toMatchObject({ input: { text: '{"__proto__": 1}' } });
});

test("requests: why advises a retry only if that does what the call asked for", SOON, async () => {
  await using shop = await openShop({ payloadBytesMax: 2_000 });
  const { tasks } = shop.app;
  await shop.ingest.delay({ tenant: "a" }, { id: "taken", unique: "1" });
  const plain = await shop.enqueue("echo", JSON.stringify("x".repeat(3_000)));
  const early = await shop.enqueue("echo", 1, { at: "2099-01-01" });
  await shop.enqueue("echo", JSON.stringify("x".repeat(3_000)), { in: "30d" });
  await shop.enqueue("echo", JSON.stringify("x".repeat(800_000)));
  await shop.enqueue("echo", '{"__proto__": 1}');
  await shop.enqueue("echo", 1, { id: "taken" });
  await shop.sql("select etask.signal('nobody', 'note')");
  await shop.sql("BEGIN");
  await shop.ingest.delay({ tenant: "b" }, { tx: shop.tx, unique: "1" });
  await shop.sql("COMMIT");
  await shop.carryOut();
  const { items } = await tasks.list({ state: "failed" });
  expect(items).toHaveLength(8);
  for (const { id } of items) {
    const { reasons } = await tasks.why(id);
    expect(reasons[0]?.remedy).toBe(`etask tasks ${id === plain ? "retry" : "get"} ${id}`);
  }
  const { warnings } = await tasks.retry(early, { dryRun: true });
  expect(warnings).toEqual([expect.stringMatching(/at once and without: at\.$/)]);
});

test("erase: deletes the waiting requests of its tag, and no others", SOON, async () => {
  await using shop = await openShop({ codec });
  const { app, tx, sql } = shop;
  await shop.ingest.delay({ tenant: "a" }, { id: "old" });
  await sql("BEGIN");
  await shop.ingest.delay({ tenant: "a" }, { tx, unique: "1", in: "30d" });
  await sql("COMMIT");
  await shop.enqueue("echo", '{"__proto__": "MARKER"}', { tags: ["a"] });
  await shop.enqueue("echo", '"MARKER"', { id: "new", tags: ["a"] });
  for (const id of ["old", "new"]) await sql(`select etask.signal($1, 'go', '"MARKER"')`, id);
  const kept = await shop.enqueue("echo", 1, { tags: ["b"] });
  expect(await app.erase({ tag: "a", dryRun: true })).toMatchObject({
    complete: false,
    removed: 4,
  });
  expect(await shop.waiting()).toBe(6);
  expect(await app.erase({ tag: "a" })).toMatchObject({ complete: true, removed: 4 });
  expect(await keysWith(app.store, /^request|MARKER/)).toHaveLength(2);
  await shop.carryOut();
  expect((await app.tasks.list()).items).toMatchObject([{ id: kept }]);

  await app.createWorker().start();
  await shop.enqueue("echo", '"MARKER"', { tags: ["keyless"] });
  expect(await app.erase({ tag: "keyless" })).toMatchObject({ complete: true, removed: 1 });
  expect(await keysWith(app.store, /^request|MARKER/)).toEqual([]);
});

test("erase: deletes an enqueue with tx that has lost its id to another tenant", async () => {
  await using shop = await openShop();
  await shop.sql("BEGIN");
  await shop.ingest.delay({ tenant: "a", data: "MARKER" }, { tx: shop.tx, id: "same" });
  await shop.ingest.delay({ tenant: "b" }, { id: "same" });
  await shop.sql("COMMIT");
  expect(await shop.app.erase({ tag: "a" })).toMatchObject({ complete: true, removed: 1 });
  expect(await keysWith(shop.app.store, /MARKER/)).toEqual([]);
  expect((await shop.app.tasks.list()).items).toMatchObject([{ tags: ["b"] }]);
});

test("erase: keeps the cancel of another tenant, whose request has the id first", async () => {
  await using shop = await openShop();
  for (const tenant of ["b", "a"]) {
    await shop.enqueue("ingest", { tenant }, { id: "same", tags: [tenant] });
  }
  await shop.sql("select etask.cancel('same')");
  expect(await shop.app.erase({ tag: "a" })).toMatchObject({ complete: true, removed: 1 });
  await shop.carryOut();
  expect(await shop.app.tasks.get("same")).toMatchObject({ tags: ["b"], state: "cancelled" });
});

test("erase: reports later requests, and spares those of an undo", SOON, async () => {
  const undo = async () => {
    await shop.sql("BEGIN");
    await shop.echo.delay(1, { tx: shop.tx, id: "refund", unique: "1", tags: ["a", "held"] });
    await shop.sql("COMMIT");
    await shop.enqueue("echo", 1, { id: "late", tags: ["a", "keyless"] });
  };
  const order = defineTask({
    name: "order",
    tags: ["a"],
    run: async (_: undefined, ctx) => {
      await ctx.step("pay", () => 1, { undo });
      await ctx.waitFor(note);
    },
  });
  // Neither request can be carried out.
  const decode: Codec["decode"] = (bytes) => bytes;
  let encoded = 0;
  const encode: Codec["encode"] = (bytes, task) =>
    task.tags.includes("held") && ++encoded > 1
      ? copy(bytes, { ...task, tags: ["keyless"] })
      : copy(bytes, task);
  await using shop = await openShop({ tasks: [order], codec: { encode, decode } });
  await shop.app.createWorker().start();
  const { id } = await order.delay(undefined);
  await expect.poll(async () => (await shop.app.tasks.get(id))?.state).toBe("scheduled");
  const erase = async () =>
    (await shop.app.erase({ tag: "a" })).left.map(({ id, reason }) => `${id} ${reason}`);
  expect(await erase()).toEqual(["refund enqueued-by-undo", "late new-arrival"]);
  expect(await erase()).toEqual(["refund enqueued-by-undo"]);
  expect(await shop.waiting()).toBe(1);
});

/** The findings about requests, as they will be in `ms`. */
async function stuckIn({ store }: { store: Parameters<typeof diagnose>[0] }, ms: number) {
  const clock = Object.create(systemClock, { now: { value: () => Date.now() + ms } });
  return (await diagnose(store, clock)).filter(({ code }) => code === "request-stuck");
}

test("requests: one without progress is a finding, whose name removes it", SOON, async () => {
  await using shop = await openShop({ codec });
  const { app } = shop;
  await shop.echo.delay(1, { id: "kept" });
  const id = await shop.enqueue("echo", '"MARKER"', { tags: ["keyless"] });
  expect(await stuckIn(app, 0)).toEqual([]);
  expect(await stuckIn(app, 61_000)).toMatchObject([
    { advice: expect.stringMatching(/^Start a worker/) },
  ]);
  await app.createWorker().start();
  await shop.echo.handle(await shop.enqueue("echo", 1)).result();
  const [finding] = await stuckIn(app, 61_000);
  expect(finding?.message).toContain(`enqueue for task ${id}`);
  const named = /That request is named (\S+)\. .*codec/.exec(finding?.message ?? "")?.[1] as string;
  expect([await app.tasks.remove(named), await app.tasks.remove(named)]).toEqual([true, false]);
  expect(await stuckIn(app, 61_000)).toEqual([]);

  await shop.enqueue("echo", '"MARKER"', { id: "by-id", tags: ["keyless"] });
  expect(await app.tasks.remove("by-id")).toBe(true);
  expect(await keysWith(app.store, /^request|MARKER/)).toEqual([]);
});

test("requests: old ones are no finding while the line before them moves", SOON, async () => {
  await using shop = await openShop({ codec });
  const old = (id: string, tags: string[]) => {
    const call = { op: "enqueue", id, name: "echo", at: Date.now() - 600_000, sql: {} };
    const value = Buffer.from(JSON.stringify({ ...call, options: { tags } }));
    return shop.sql("select etask.leave_request($1, $2)", id, value);
  };
  await old("passed", ["keyless"]);
  await old("done", []);
  await old("next", ["keyless"]);
  await shop.app.createWorker().start();
  const count = async (ms: number) => (await stuckIn(shop.app, ms))[0]?.message.split(" ")[0];
  await expect.poll(() => count(0), SOON).toBe("1");
  expect(await count(61_000)).toBe("2");
});
