import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { findPython } from "../../../scripts/python.mjs";
import { systemClock } from "../../../src/base/time/clock.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { carryOutRequests } from "../../../src/broker/requests/carry-out.ts";
import type { Codec } from "../../../src/codec/index.ts";
import { type AppOptions, createApp, defineSignal, defineTask } from "../../../src/index.ts";
import { countIn, prefixRange } from "../../../src/store/range.ts";
import { optionsFor } from "../../../src/task/define/enqueue-options.ts";
import { readPages } from "../../repo/docs/pages.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { SETUPS } from "./setups.ts";
import { connect } from "./support.ts";

const server = postgresForFile();
const note = defineSignal<string>("note");
const SOON = { timeout: HANG_MS };

async function openShop(options: AppOptions = {}) {
  const ran: unknown[] = [];
  const run = (input: unknown) => {
    ran.push(input);
    return input;
  };
  const mail = defineTask({ name: "mail.send", run });
  const chat = defineTask({
    name: "chat",
    run: async (count: number, ctx) => {
      const notes: unknown[] = [];
      while (notes.length < count)
        notes.push(await ctx.waitFor(note, { as: `note-${notes.length}` }));
      return notes;
    },
  });
  const store = String(options.store ?? newStoreIn(server().url));
  const tasks = [mail, chat, defineTask({ name: "order.index", run })];
  const app = await createApp({ logger: false, ...options, store, tasks });
  const tx = await connect(store);
  const schema = /schema=(\w+)/.exec(store)?.[1] ?? "etask";
  const sql = async (text: string, ...values: unknown[]) => {
    const { rows } = await tx.query(text.replaceAll("etask.", `${schema}.`), values);
    return Object.values(rows[0] ?? {})[0] as string;
  };
  const work = async () => {
    await app.store.inbox?.requests?.takeIn();
    // Otherwise takes may overtake each other, and `ran` would not show the order of the queue.
    await app.queues.set("default", { order: "strict" });
    await app.createWorker({ concurrency: 1 }).start();
  };
  /** One pass of a process that believes that it leads. */
  const carryOut = async () => {
    const { producer } = app.services;
    const deps = { ...app.services, stored: app.store, clock: systemClock, random: systemRandom };
    await app.store.inbox?.requests?.takeIn();
    const enqueue = producer.enqueueRequested.bind(producer);
    await carryOutRequests({ ...deps, enqueue }, new AbortController().signal);
  };
  const count = (prefix: string) => countIn(app.store, prefixRange(prefix));
  const close = () => tx.end().then(() => app.close());
  return {
    app,
    store,
    tx,
    mail,
    chat,
    ran,
    sql,
    work,
    carryOut,
    count,
    [Symbol.asyncDispose]: close,
  };
}

describe.each(SETUPS)("$name", (setup) => {
  test("requests: signals from tx and SQL arrive in order, unless they are rolled back", async () => {
    await using database = await setup.start();
    await using shop = await openShop({ store: database.url });
    const { tx, sql, chat } = shop;
    await shop.work();
    await sql("BEGIN");
    const lost = await shop.mail.delay("lost", { tx, unique: "k" });
    await sql("ROLLBACK");
    await expect(lost.result()).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
    await sql("BEGIN ISOLATION LEVEL SERIALIZABLE");
    const handle = await chat.signalOrStart(4, note, "a", { id: "c", tx });
    await expect(handle.state()).rejects.toThrow("still open");
    await sql("SAVEPOINT s");
    await handle.signal(note, "lost", { tx });
    await sql("ROLLBACK TO s");
    await sql(`select etask.signal('c', 'note', '"b"')`);
    await handle.signal(note, "c", { tx });
    await sql(`select etask.signal_or_start('chat', '4', 'note', '"d"', '{"id": "c"}')`);
    await sql("COMMIT");
    expect(await handle.result()).toEqual(["a", "b", "c", "d"]);
    expect(await shop.count("request")).toBe(0);
  });
});

test("requests: keep their order among plain enqueues, and a cancel frees a key", async () => {
  await using shop = await openShop();
  const { tx, sql, mail } = shop;
  const old = await mail.delay("old", { unique: "k" });
  await sql("BEGIN");
  await mail.delay(1, { tx });
  expect(await old.cancel({ tx })).toMatchObject({ outcome: "requested", state: "pending" });
  await mail.delay(2, { tx, unique: "k" });
  await mail.delay(3, { tx });
  await sql(`select etask.enqueue('mail.send', '4', '{"id": "four"}')`);
  await mail.delay("too late", { tx, id: "four" });
  await sql("select etask.cancel(etask.enqueue('mail.send', '0'))");
  const last = await mail.delay(5, { tx });
  await sql("COMMIT");
  await shop.carryOut();
  await shop.work();
  await last.result();
  expect(shop.ran).toEqual([1, 2, 3, 4, 5]);
  await sql("BEGIN");
  expect((await mail.delay(6, { tx })).enqueued).toBe("created");
});

test.each([
  [{ unique: "k" }, "first"],
  [{ throttle: { key: "k", per: "1h" } }, "first"],
  [{ debounce: { key: "k", wait: "1h" } }, "third"],
] as const)("requests: with %j, the id leads to the joined task", async (claim, input) => {
  await using shop = await openShop();
  const { tx, sql, mail, app } = shop;
  await sql("BEGIN");
  const { id } = await mail.delay("first", { tx, ...claim });
  const second = await mail.delay("second", { tx, ...claim });
  const third = await sql(`select etask.enqueue('mail.send', '"third"', $1)`, claim);
  await sql("COMMIT");
  await shop.carryOut();
  expect(await second.state()).toMatchObject({ id, input });
  expect(await app.tasks.get(third)).toMatchObject({ id, input });
  expect(await app.tasks.cancel(third)).toMatchObject({ id, outcome: "cancelled" });
  expect(await app.tasks.handle(third).settle()).toEqual({ state: "cancelled" });
});

test("requests: a task that ends before the commit does not swallow the change", async () => {
  await using shop = await openShop();
  const before = await shop.mail.delay("before", { unique: "k" });
  await shop.sql("BEGIN");
  const after = await shop.mail.delay("after", { tx: shop.tx, unique: "k" });
  await shop.work();
  await before.result();
  await shop.sql("COMMIT");
  expect(await after.result()).toBe("after");
});

test("requests: three leaders at once carry out each exactly once", async () => {
  await using shop = await openShop();
  const handle = await shop.chat.delay(20, { id: "c" });
  await shop.sql("select etask.signal('c', 'note', to_jsonb(n)) from generate_series(0, 19) n");
  await shop.sql("select etask.cancel('nobody')");
  await Promise.all([shop.carryOut(), shop.carryOut(), shop.carryOut()]);
  expect((await shop.app.tasks.failed()).items).toHaveLength(1);
  await shop.work();
  expect(await handle.result()).toEqual([...Array(20).keys()]);
});

test("requests: a refused one becomes a failed task, and holds up no other", async () => {
  await using shop = await openShop();
  const { sql, app } = shop;
  await shop.chat.delay(1, { id: "taken" });
  await sql("BEGIN");
  const bad = await sql(`select etask.enqueue('mail.send', '1', '{"at": "soon", "tags": ["a"]}')`);
  await sql(`select etask.enqueue('mail.send', '2', '{"id": "taken"}')`);
  await sql("select etask.signal('nobody', 'note')");
  await sql("select etask.leave_request('', 'no JSON')");
  const good = await sql("select etask.enqueue('mail.send', '3')");
  await sql("COMMIT");
  await shop.work();
  expect(await app.tasks.handle(good).result()).toBe(3);
  expect(await app.tasks.get(bad)).toMatchObject({ state: "failed", input: 1, tags: ["a"] });
  const { items } = await app.tasks.list({ state: "failed" });
  const codes = ["ID_TAKEN", "INVALID_OPTIONS", "INVALID_OPTIONS", "TASK_NOT_FOUND"];
  expect(items.map(({ error }) => error?.code).sort()).toEqual(codes);
  expect(await (await app.tasks.handle(bad).retry({ force: true })).result()).toBe(1);
});

test("requests: SQL raises what it can check, and knows the options of delay", async () => {
  await using shop = await openShop();
  const enqueue = (options: unknown, name: unknown = "a") =>
    shop.sql("select etask.enqueue($1, null, $2)", name, JSON.stringify(options));
  const wrong = {
    priority: 1.5,
    queue: "a b",
    id: "a/",
    in: "soon",
    tags: "a",
    unique: 1,
    debounce: { key: "k" },
  };
  for (const [option, value] of Object.entries(wrong)) {
    await expect(enqueue({ [option]: value })).rejects.toThrow(`${option} must be`);
  }
  await expect(enqueue({}, null)).rejects.toThrow("name must be");
  await expect(enqueue([])).rejects.toThrow("options must be");
  await expect(enqueue({ in: 1, at: 1 })).rejects.toThrow("either in or at");
  await expect(enqueue({ unique: "k".repeat(2 ** 20) })).rejects.toThrow("the limit is");
  const known = await enqueue({ delay: 1 }).catch(({ message }) => message.split(": ")[1]);
  expect(known.match(/\w+/g).sort()).toEqual([...optionsFor("remote")].sort());
  const valid = { idPrefix: "a/", in: "1 hour and 5m", tags: [], priority: 9, queue: null };
  expect(await enqueue(valid)).toMatch(/^a\/0[0-9A-Z]{25}$/);
});

test("requests: payloads get their tenant's key, and a missing key holds up no other", async () => {
  const keys = new Map([["a", 1]]);
  const flip: Codec["encode"] = (bytes, { tags }) => {
    const key = keys.get(String(tags));
    if (!key) throw new Error("no key");
    return Uint8Array.from(bytes, (byte) => byte ^ key);
  };
  await using shop = await openShop({ codec: { encode: flip, decode: flip } });
  const { tx, sql } = shop;
  const plainIn = (table: string) =>
    sql(`select count(*) from etask.${table} where value like '%secret%'`);
  await sql("BEGIN");
  const chat = await shop.chat.signalOrStart(2, note, "secret", { tx, id: "c", tags: ["a"] });
  await chat.signal(note, "secret too", { tx });
  await shop.mail.delay("secret", { tx, unique: "k", tags: ["a"] });
  expect(await plainIn("requests")).toBe("0");
  await sql("COMMIT");
  const enqueue = (tag: string) =>
    sql(`select etask.enqueue('mail.send', '"secret"', $1)`, { tags: [tag] });
  const [waiting, passing] = [await enqueue("b"), await enqueue("a")];
  await shop.work();
  expect(await chat.result()).toEqual(["secret", "secret too"]);
  expect(await shop.mail.handle(passing).result()).toBe("secret");
  expect(await plainIn("entries")).toBe("1");
  keys.set("b", 2);
  expect(await shop.mail.handle(waiting).result()).toBe("secret");
  expect(await plainIn("entries")).toBe("0");
});

test(
  "requests: 10,000 of one statement arrive, and a poll skips their dead rows",
  SOON,
  async () => {
    await using shop = await openShop();
    const { sql } = shop;
    await using long = await connect(shop.store);
    await long.query("BEGIN ISOLATION LEVEL REPEATABLE READ; select pg_current_xact_id()");
    await sql("select count(etask.enqueue('a', to_jsonb(n))) from generate_series(1, 10000) n");
    await shop.carryOut();
    expect([await shop.count("ready/default/"), await shop.count("request")]).toEqual([10_000, 0]);
    const poll = "select etask.has_requests(pg_current_snapshot())";
    await sql(poll);
    const { Plan } = Object((await sql(`explain (analyze, buffers, format json) ${poll}`))[0]);
    expect(Plan["Shared Hit Blocks"]).toBeLessThan(100);
  },
);

test("requests: without their SQL, plain tx works and the error says what to run", async () => {
  const store = newStoreIn(server().url);
  {
    await using first = await openShop({ store });
    await first.sql("drop function etask.take_in_requests");
    await first.sql("drop table etask.requests");
  }
  await using shop = await openShop({ store });
  await shop.work();
  await shop.sql("BEGIN");
  const handle = await shop.mail.delay(1, { tx: shop.tx });
  await expect(handle.cancel({ tx: shop.tx })).rejects.toThrow("npx etask postgres sql");
  await shop.sql("COMMIT");
  expect(await handle.result()).toBe(1);
});

test("requests: a refused signal has the tags of its task, and is erased with it", async () => {
  await using shop = await openShop();
  await (await shop.mail.delay(1, { id: "a", tags: ["tenant"] })).cancel();
  await shop.sql("select etask.signal('a', 'note', '\"late\"')");
  await shop.carryOut();
  const { items } = await shop.app.tasks.failed();
  expect(items).toMatchObject([{ name: "etask.request" }]);
  await shop.app.erase({ tag: "tenant" });
  expect((await shop.app.tasks.list()).items).toEqual([]);
});

test("requests: the guide's SQL, grants, trigger and Python work", async () => {
  const page = readPages().find(({ path }) => path === "docs/guides/sql.md");
  const blocks = page?.blocks.filter(({ text }) => text.includes("etask.enqueue")) ?? [];
  const textIn = (wanted: string) =>
    blocks.flatMap(({ language, text }) => (language === wanted ? [text] : [])).join("\n");
  await using shop = await openShop({ store: server().url });
  await shop.tx.query(`create role storefront; ${textIn("sql")}; set role storefront`);
  await shop.sql("select etask.enqueue('mail.send', '1')");
  for (const other of ["etask.cancel('a')", "etask.leave_request('', '')", "from etask.requests"]) {
    await expect(shop.sql(`select ${other}`)).rejects.toThrow("permission denied");
  }
  await shop.tx.query("reset role; insert into orders values (1, 'pen')");
  await shop.work();
  await expect.poll(() => shop.ran, SOON).toEqual([1, { id: 1, item: "pen" }]);
  const env = { ...process.env, DATABASE_URL: server().url };
  const python = findPython("python-psycopg2");
  const { stdout } = await promisify(execFile)(python, ["-c", textIn("python")], { env });
  expect(await shop.app.tasks.handle(stdout.trim()).result()).toEqual({ to: "sales" });
});

test("requests: a handler's own key and a wrong replace are refused at once", async () => {
  await using shop = await openShop();
  const { tx, sql } = shop;
  const wrong = sql("select etask.enqueue('a', '1', $1)", { unique: { key: "k", replace: "no" } });
  await expect(wrong).rejects.toThrow('unique.replace must be "always", true or false; got "no"');
  const timer = defineTask<void, string>({
    name: "timer",
    unique: { key: "game", replace: "always" },
    async run() {
      await sql("BEGIN");
      const next: Promise<unknown> = timer.delay(undefined, { tx });
      return next.then(() => "accepted", String).finally(() => sql("COMMIT"));
    },
  });
  await using app = await createApp({ store: shop.store, tasks: [timer], logger: false });
  await app.createWorker().start();
  expect(await (await timer.delay()).result()).toContain("cancel the task itself");
});

test("requests: calls with replace take effect after the commit, in their order", async () => {
  await using shop = await openShop();
  const { app, tx, sql, mail } = shop;
  const unique = { key: "post", replace: true };
  const first = await mail.delay("first", { unique });
  await sql("BEGIN");
  await mail.delay("lost", { tx, unique });
  await sql("ROLLBACK");
  await sql("BEGIN");
  const second = await mail.delay("second", { tx, unique });
  const last = await sql(`select etask.enqueue('mail.send', '"last"', $1)`, { unique });
  expect((await first.state()).state).toBe("pending");
  await sql("COMMIT");
  await shop.carryOut();
  await shop.work();
  await expect.poll(() => shop.ran, SOON).toEqual(["last"]);
  expect(await app.tasks.get(last)).toMatchObject({ replaces: second.id });
  expect(await app.tasks.get(second.id)).toMatchObject({ state: "cancelled", replaces: first.id });
});
