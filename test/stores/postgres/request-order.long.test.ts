/** What has committed comes first, and a large transaction holds up no other. */
import { expect, test, vi } from "vitest";
import { type Codec, encrypt } from "../../../src/codec/index.ts";
import { type AppOptions, createApp, defineSignal, defineTask } from "../../../src/index.ts";
import { Statements } from "../../../src/store/postgres/statements.ts";
import { countIn, prefixRange } from "../../../src/store/range.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { connect } from "./support.ts";

const server = postgresForFile();
const note = defineSignal<string>("note");
const SOON = { timeout: HANG_MS };

/** An app without a worker. Its requests come from another connection, so it learns of none. */
async function open(options: AppOptions = {}) {
  const sync = defineTask({ name: "sync", run: (input: unknown) => input });
  const read = defineTask({
    name: "read",
    run: async (_, ctx) => [
      await ctx.waitFor(note, { as: "a" }),
      await ctx.waitFor(note, { as: "b" }),
    ],
  });
  const store = newStoreIn(server().url);
  const app = await createApp({ store, tasks: [sync, read], logger: false, ...options });
  const client = await connect(store);
  const schema = /schema=(\w+)/.exec(store)?.[1] ?? "etask";
  const sql = async (text: string, ...values: unknown[]) => {
    const { rows } = await client.query(text.replaceAll("etask.", `${schema}.`), values);
    return Object.values(rows[0] ?? {})[0] as string;
  };
  const enqueue = (input: unknown, options: object) =>
    sql("select etask.enqueue('sync', $1, $2)", JSON.stringify(input), options);
  const close = () => client.end().then(() => app.close());
  return { app, store, client, sync, read, sql, enqueue, [Symbol.asyncDispose]: close };
}

const KEYS = ["plan-1", 'Grüße, "Welt"\n', "ü".repeat(900)];

test("the last input of a debounce wins, whatever its key", async () => {
  await using shop = await open();
  for (const key of KEYS) {
    const debounce = { key, wait: "1h" } as const;
    const older = await shop.enqueue("older", { debounce });
    const newer = await shop.sync.delay("newer", { debounce });
    expect([newer.id, (await newer.state()).input]).toEqual([older, "newer"]);
  }
});

test("a key is free after a committed cancel of its holder, also by an id that has joined it", async () => {
  await using shop = await open();
  const first = await shop.sync.delay(1, { unique: "k" });
  await shop.sql("select etask.cancel($1)", first.id);
  const second = await shop.sync.delay(2, { unique: "k" });
  const joined = await shop.enqueue(3, { unique: "k" });
  expect((await shop.sync.delay(4, { unique: "k" })).id).toBe(second.id);
  await shop.sql("select etask.cancel($1)", joined);
  const [third] = await shop.sync.delayMany([5], { unique: "k" });
  expect([second.created, third?.created]).toEqual([true, true]);
});

test("calls for one task keep their order while other requests wait", async () => {
  await using shop = await open();
  await shop.enqueue("unrelated", {});
  const inputs = [1, 2, 3, 4, 5];
  for (let round = 0; round < 10; round += 1) {
    const debounce = { key: `k${round}`, wait: "1h" } as const;
    const [debounced] = await Promise.all(inputs.map((n) => shop.sync.delay(n, { debounce })));
    const [named] = await Promise.all(inputs.map((n) => shop.sync.delay(n, { id: `t${round}` })));
    expect([(await debounced?.state())?.input, (await named?.state())?.input]).toEqual([5, 1]);
  }
});

test("a caller carries out the earlier requests of the same transaction first", async () => {
  await using shop = await open();
  await shop.client.query("begin");
  const ids = [await shop.enqueue(1, {}), await shop.enqueue(2, {})];
  ids.push(await shop.enqueue(3, { unique: "k" }));
  await shop.enqueue(4, {});
  await shop.client.query("commit");
  await shop.sync.delay(5, { unique: "k" });
  const { items } = await shop.app.tasks.list({ state: "pending" });
  // The list is sorted by id, and SQL's ids of one millisecond are in random order.
  expect(items.map(({ id }) => id)).toEqual(ids.toSorted());
});

test("inputs that only mention a type, a key or an operation do not count as one", async () => {
  await using shop = await open();
  const input = { about: "sync", account: "acme" };
  await shop.sql("select count(etask.enqueue('sync', $1)) from generate_series(1, 2100)", input);
  await shop.sync.delay(1, { unique: "acme" });
  expect(await countIn(shop.app.store, prefixRange("ready/"))).toBe(1);
  const id = await shop.enqueue({ op: "cancel" }, {});
  const waiting = shop.app.tasks.handle(id).result({ timeout: 500 });
  await expect(waiting).rejects.toThrow("Timed out");
});

test("a task with retention 0 gives its result after the store has had a request", async () => {
  await using shop = await open();
  await shop.app.createWorker().start();
  await shop.sync.handle(await shop.enqueue(0, {})).result(SOON);
  for (let n = 1; n <= 15; n += 1) {
    expect(await (await shop.sync.delay(n, { retention: 0 })).result(SOON)).toBe(n);
  }
});

test("signals keep their order", async () => {
  await using shop = await open();
  const task = await shop.read.delay(undefined);
  await shop.sql(`select etask.signal($1, 'note', '"1"')`, task.id);
  await task.signal(note, "2");
  await shop.app.createWorker().start();
  expect(await task.result(SOON)).toEqual(["1", "2"]);
});

test.each<[string, (shop: Awaited<ReturnType<typeof open>>) => Promise<unknown>, object]>([
  ["delay", ({ sync }) => sync.delay("later", { id: "x" }), { input: "first" }],
  [
    "delayMany",
    ({ app }) => app.tasks.enqueueMany("sync", [{ input: 2, id: "x" }]),
    { input: "first" },
  ],
  ["edit", ({ app }) => app.tasks.edit("x", { priority: 9 }), { priority: 9 }],
  ["cancel", ({ app }) => app.tasks.cancel("x"), { state: "cancelled" }],
])("%s follows the store's very first request", async (_, call, expected) => {
  await using shop = await open();
  await shop.enqueue("first", { id: "x" });
  await call(shop);
  expect(await shop.app.tasks.get("x")).toMatchObject(expected);
});

test("a later transaction does not pass a committed request for its id", async () => {
  await using shop = await open();
  await shop.enqueue("first", { id: "x" });
  await shop.client.query("begin");
  await shop.sync.delay("second", { id: "x", tx: shop.client });
  await shop.client.query("commit");
  await shop.app.createWorker().start();
  expect(await shop.app.tasks.handle("x").result(SOON)).toBe("first");
});

test.each(["a row", "an entry"])("nor does it pass a committed cancel that is %s", async (form) => {
  await using shop = await open();
  await shop.client.query("begin");
  await shop.app.tasks.cancel("x", { tx: shop.client });
  await shop.client.query("commit");
  if (form === "an entry") await shop.app.store.inbox?.requests?.takeIn();
  await shop.client.query("begin");
  await shop.sync.delay("later", { id: "x", tx: shop.client });
  await shop.client.query("commit");
  // Carries out what waits for the id, before a worker could end the task.
  await shop.sync.delay("last", { id: "x" });
  await shop.app.createWorker().start();
  expect(await shop.app.tasks.handle("x").result(SOON)).toBe("later");
});

test("behind a request that is stuck, a call fails and writes nothing, but a cancel goes ahead", async () => {
  let isDown = false;
  const codec: Codec = {
    encode: (data) => {
      if (isDown && Buffer.from(data).includes("stuck")) throw new Error("The key is unavailable.");
      return data;
    },
    decode: (data) => data,
  };
  await using shop = await open({ codec });
  const debounce = { key: "k", wait: "1h" } as const;
  const task = await shop.sync.delay("first", { debounce });
  isDown = true;
  await shop.enqueue("stuck", { debounce });
  expect((await shop.sync.delay("other", { unique: "other" })).created).toBe(true);
  const [later, cancel] = [shop.sync.delay("later", { debounce }), task.cancel()];
  await expect(later).rejects.toMatchObject({ code: "STORE_BUSY", applied: "no" });
  await cancel;
  expect(await task.state()).toMatchObject({ state: "cancelled", input: "first" });
});

test("a caller without the codec leaves a request from SQL to the workers", async () => {
  await using shop = await open({
    codec: encrypt({ keys: [Buffer.alloc(32).toString("base64")] }),
  });
  await using plain = await createApp({ store: shop.store, logger: false });
  await shop.enqueue("SECRET", { id: "x", in: "1h" });
  await expect(plain.tasks.edit("x", { priority: 9 })).rejects.toThrow("has no codec");
  await shop.app.createWorker().start();
  await plain.tasks.edit("x", { priority: 9 });
  expect(await shop.app.tasks.get("x")).toMatchObject({ input: "SECRET", priority: 9 });
  expect((await plain.tasks.get("x"))?.input).not.toBe("SECRET");
});

test("a cancel that cannot carry out a request deletes it, so the task never runs", async () => {
  await using shop = await open({
    codec: encrypt({ keys: [Buffer.alloc(32).toString("base64")] }),
  });
  await using plain = await createApp({ store: shop.store, logger: false });
  await shop.enqueue("SECRET", { id: "x" });
  expect(await plain.tasks.cancel("x")).toMatchObject({ outcome: "cancelled" });
  expect(await shop.app.store.inbox?.requests?.isWaiting()).toBe(false);
  expect(await shop.app.tasks.get("x")).toBeUndefined();
});

test("a store that has never had a request runs no further statement", async () => {
  await using shop = await open();
  using rows = vi.spyOn(Statements.prototype, "rows");
  using row = vi.spyOn(Statements.prototype, "row");
  const task = await shop.read.delay(undefined, { id: "x" });
  await shop.sync.delay(1, { unique: "k" });
  await shop.sync.delay(2, { unique: "k" });
  await task.signal(note, "1");
  await task.cancel();
  const texts = [...rows.mock.calls, ...row.mock.calls].map(([{ text }]) => text);
  expect(texts.filter((text) => text.includes(".commit(")).length).toBeGreaterThan(3);
  expect(texts.filter((text) => text.includes("has_requests"))).toEqual([]);
});

test("requests and calls pass a large transaction, unless they concern its tasks", async () => {
  const COUNT = 30_000;
  await using shop = await open();
  await shop.app.createWorker().start();
  const imported = `select count(etask.enqueue('index', to_jsonb(n), '{"queue": "bulk"}')) from generate_series(1, ${COUNT}) n`;
  await shop.client.query("begin");
  await shop.sql(imported);
  await shop.enqueue("of the import", { id: "shared" });
  await shop.client.query("commit");
  await shop.enqueue("later", { id: "shared" });
  const urgent = await shop.enqueue("urgent", {});
  const stateOf = (id: string) => shop.sql("select state from etask.task($1)", id);
  await vi.waitUntil(async () => (await stateOf(urgent)) === "succeeded", {
    ...SOON,
    interval: 50,
  });
  expect(await (await shop.sync.delay("direct", { unique: "k" })).result(SOON)).toBe("direct");
  expect(await shop.app.tasks.handle("shared").result(SOON)).toBe("of the import");
  expect(await countIn(shop.app.store, prefixRange("ready/bulk/"))).toBeLessThan(COUNT / 2);
});

test("bulk operations find committed requests while no worker runs", async () => {
  await using shop = await open();
  const { tasks, queues } = shop.app;
  /** Leaves one request from SQL and one from TypeScript. */
  const request = async (key: string) => {
    const options = { tags: [key], queue: key };
    await shop.sql("begin");
    await shop.enqueue(1, options);
    await shop.sync.delay(2, { ...options, unique: key, tx: shop.client });
    await shop.sql("commit");
  };
  for (const key of ["a", "b", "c", "d", "e", "other"]) await request(key);
  expect((await tasks.cancelMany({ name: "sync", tag: "a" })).done).toBe(2);
  expect((await tasks.cancelMany({ tag: "b" }, { undo: false })).done).toBe(2);
  expect((await tasks.removeMany({ queue: "c", state: ["pending", "scheduled"] })).done).toBe(2);
  expect(await queues.purge("d", { confirm: "d" })).toBe(2);
  const { ids } = await tasks.editMany({ tag: "e" }, { priority: 9 });
  expect(ids).toHaveLength(2);
  await shop.sql("select etask.cancel($1)", ids[0]);
  expect((await tasks.retryMany({ tag: "e", state: "cancelled" })).ids).toEqual([ids[0]]);
  expect(await countIn(shop.app.store, prefixRange("request/"))).toBe(2);
});
