import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { Queue } from "../../../src/bullmq/index.ts";
import { chain } from "../../../src/canvas/index.ts";
import { followTask } from "../../../src/client/index.ts";
import { createTaskFeed } from "../../../src/dashboard/index.ts";
import {
  type AppOptions,
  createApp,
  defineTask,
  type Middleware,
  openStore,
} from "../../../src/index.ts";
import { newStoreIn, openDriverAt, postgresForFile } from "../../support/postgres-harness.ts";
import { startPgBouncer } from "../../support/postgres-server.ts";
import { Program } from "../../support/program.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { waitedMs } from "../../support/waited.ts";
import { begin, connect } from "./support.ts";

const server = postgresForFile();

async function openShop({ works = true, ...options }: AppOptions & { works?: boolean } = {}) {
  const ran: unknown[] = [];
  const mail = defineTask({
    name: "mail",
    input: z.string(),
    run: (to) => {
      ran.push(to);
      return `sent to ${to}`;
    },
  });
  const bill = defineTask({ name: "bill", run: (to: string) => `billed ${to}` });
  const store = String(options.store ?? newStoreIn(server().url));
  const tasks = [mail, bill, ...(options.tasks ?? [])];
  const app = await createApp({ logger: false, ...options, store, tasks });
  if (works) await app.createWorker().start();
  const schema = /schema=(\w+)/.exec(store)?.[1];
  return { app, store, schema, mail, bill, ran, [Symbol.asyncDispose]: () => app.close() };
}

test("tx: an open transaction holds up nobody, and has no lock of ours", async () => {
  await using shop = await openShop();
  await using open = await begin(shop.store);
  const waiting = await shop.mail.delay("first", { tx: open });
  await using other = await begin(shop.store, "ISOLATION LEVEL SERIALIZABLE");
  const passing = await shop.mail.delay("second", { tx: other });
  await other.query("COMMIT");
  await passing.result();
  await (await shop.mail.delay("third")).result();
  const { rows } = await open.query(`select distinct locktype, mode from pg_locks
    where pid = pg_backend_pid() and locktype in ('advisory', 'relation') order by mode`);
  expect(rows.map(({ mode }) => mode)).toEqual(["AccessShareLock", "RowExclusiveLock"]);
  expect(shop.ran).toEqual(["second", "third"]);
  await open.query("COMMIT");
  expect(await waiting.result()).toBe("sent to first");
});

test("tx: the handle works before the commit", async () => {
  await using shop = await openShop();
  await using tx = await begin(shop.store);
  const handle = await shop.mail.delay("ops", { tx, priority: 9 });
  expect(await handle.state()).toMatchObject({ id: handle.id, state: "pending", priority: 9 });
  expect((await handle.log()).lines).toEqual([]);
  await expect(handle.cancel()).rejects.toThrow("Its transaction is still open");
  await expect(handle.result({ timeout: 50 })).rejects.toMatchObject({ code: "WAIT_TIMEOUT" });
  const byId = shop.app.tasks.handle(handle.id).result();
  const watched = (async () => {
    let last: string | undefined;
    for await (const { state } of handle.watch()) last = state;
    return last;
  })();
  await tx.query("COMMIT");
  expect([await byId, await watched]).toEqual(["sent to ops", "succeeded"]);
});

test("tx: the timeout of a wait holds while the server is silent", async () => {
  await using proxy = await TcpProxy.start({ host: "127.0.0.1", port: server().port });
  const direct = newStoreIn(server().url);
  const store = direct.replace(`:${server().port}`, `:${proxy.endpoint.port}`);
  await using shop = await openShop({ store, works: false });
  await using tx = await begin(direct);
  const handle = await shop.mail.delay("ops", { tx });
  await tx.query("COMMIT");
  // Through another handle, so that the first one still has to find its task.
  await shop.app.tasks.handle(handle.id).state();
  proxy.mode = "blackhole";
  const refused = expect(handle.result({ timeout: 50 })).rejects.toMatchObject({
    code: "WAIT_TIMEOUT",
  });
  // Real time: the caller's timeout must end the wait, not the 9.5 s of a statement.
  expect(await waitedMs(refused)).toBeLessThan(5_000);
  proxy.mode = "pass";
  proxy.reset();
});

test("tx: followTask waits for a task whose transaction is open", async () => {
  await using shop = await openShop();
  const feed = createTaskFeed(shop.app, { secret: "s".repeat(32) });
  await using tx = await begin(shop.store);
  const { id } = await shop.mail.delay("ops", { tx });
  await using http = createServer(async (request, response) => {
    void feed.node(request, response);
    await expect.poll(() => response.headersSent).toBe(true);
    await tx.query("COMMIT");
  }).listen(0, "127.0.0.1");
  await new Promise((resolve) => http.once("listening", resolve));
  const url = `http://127.0.0.1:${(http.address() as AddressInfo).port}/progress`;
  let last: unknown;
  for await (const task of followTask(url, feed.token(id, { result: true }))) last = task;
  http.closeAllConnections();
  expect(last).toMatchObject({ state: "succeeded", result: "sent to ops" });
});

test("tx: a read in any process shows a committed task, before anybody has taken it in", async () => {
  const url = newStoreIn(server().url);
  await using store = await openStore(url, { tend: false });
  await using reader = await createApp({ store, logger: false });
  const shop = await openShop({ store: url, works: false });
  await using tx = await begin(url);
  const [one, two] = await shop.mail.delayMany(["a", "b"], { tx });
  await shop.app.close();
  await tx.query("COMMIT");
  expect(await server().sql(`select from ${shop.schema}.inbox`)).toHaveLength(2);
  expect(await reader.tasks.cancel(String(one?.id))).toMatchObject({ outcome: "cancelled" });
  expect((await reader.tasks.list()).items.map(({ id }) => id)).toEqual([one?.id, two?.id]);
});

test("tx: queues and later calls count a committed task at once", async () => {
  const url = newStoreIn(server().url);
  await using store = await openStore(url, { tend: false });
  await using app = await createApp({ store, logger: false });
  const commit = async (...ids: string[]) => {
    const shop = await openShop({ store: url, works: false });
    await using tx = await begin(url);
    for (const id of ids) await shop.mail.delay("first", { tx, id });
    await shop.app.close();
    await tx.query("COMMIT");
  };
  await commit("a");
  expect((await app.tasks.enqueue("mail", "second", { id: "a" })).created).toBe(false);
  expect(await app.tasks.get("a")).toMatchObject({ input: "first" });
  await commit("b");
  expect(await app.queues.list()).toMatchObject([{ queue: "default", waiting: 2 }]);
  await commit("c", "d");
  expect(await app.queues.purge("default", { confirm: "default" })).toBe(4);
  await commit("e");
  expect(await app.tasks.cancelMany({ queue: "default" })).toMatchObject({ done: 1 });
});

test("tx: the caller's timeout holds while its connection is busy", async () => {
  await using shop = await openShop();
  await using other = await begin(shop.store);
  await using tx = await begin(shop.store);
  await other.query("select pg_advisory_xact_lock(1)");
  const busy = tx.query("select pg_advisory_xact_lock(1)");
  const late = shop.mail.delay("late", { tx }, { timeout: 100 });
  await expect(late).rejects.toMatchObject({ code: "STORE_UNAVAILABLE", applied: "unknown" });
  await Promise.all([busy, other.query("COMMIT")]);
  await tx.query("ROLLBACK");
  expect((await shop.app.tasks.list()).items).toEqual([]);
});

test("tx: a worker takes in what a process committed just before it died", async () => {
  await using working = await openShop();
  const dying = await openShop({ store: `${working.store}&application_name=dying`, works: false });
  await using tx = await begin(working.store);
  await dying.mail.delay("last", { tx });
  await dying.app.close();
  await tx.query("COMMIT");
  await expect.poll(() => working.ran).toEqual(["last"]);
});

test("tx: a rollback to a savepoint removes only what followed it", async () => {
  await using shop = await openShop();
  await using tx = await begin(shop.store);
  const kept = await shop.mail.delay("kept", { tx });
  await tx.query("SAVEPOINT s");
  const undone = await shop.mail.delay("undone", { tx });
  await tx.query("ROLLBACK TO s; COMMIT");
  await expect(undone.result()).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  await kept.result();
  expect(shop.ran).toEqual(["kept"]);
});

test("tx: a call that the rollback overtakes enqueues nothing", async () => {
  const input = z.string().refine(async () => true);
  const checked = defineTask({ name: "checked", input, run: () => {} });
  await using shop = await openShop({ tasks: [checked] });
  await using tx = await begin(shop.store);
  // As when another statement in the same Promise.all has failed. The input is still being checked.
  const late = checked.delay("late", { tx });
  await Promise.all([expect(late).rejects.toThrow("open transaction"), tx.query("ROLLBACK")]);
  expect((await shop.app.tasks.list()).items).toEqual([]);
});

test("tx: a transaction whose connection is killed ends the wait", async () => {
  await using shop = await openShop();
  await using tx = await begin(shop.store);
  const result = (await shop.mail.delay("lost", { tx })).result();
  result.catch(() => {});
  await server().killBackends();
  await expect(result).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
});

test("tx: options, limits, middleware and canvases apply as without it", async () => {
  let running = 0;
  const slow = defineTask({
    name: "slow",
    limit: { running: 1 },
    run: async (_n: number, ctx) => {
      const atOnce = ++running;
      await new Promise((resolve) => setTimeout(resolve, 20));
      running -= 1;
      return [atOnce, ctx.headers.tenant];
    },
  });
  const next = defineTask({ name: "next", run: (n: number) => n + 1 });
  const twice = chain(next, next);
  const middleware: Middleware[] = [{ enqueue: (_call, go) => go({ tenant: "a" }) }];
  await using shop = await openShop({
    tasks: [slow, next, twice],
    middleware,
  });
  await using tx = await begin(shop.store);
  const limited = await slow.delayMany([1, 2, 3], { tx });
  const canvas = await twice.delay(1, { tx });
  const later = await shop.mail.delay("later", { tx, in: "1h" });
  const soon = await shop.app.tasks.enqueue("mail", "soon", { tx, in: 200 });
  await tx.query("COMMIT");
  expect(await Promise.all(limited.map((each) => each.result()))).toEqual(Array(3).fill([1, "a"]));
  expect([await canvas.result(), await soon.result()]).toEqual([3, "sent to soon"]);
  expect((await later.state()).state).toBe("scheduled");
});

test("tx: thousands of tasks and the largest input fit into one transaction", async () => {
  await using shop = await openShop({ payloadBytesMax: 1_048_576 });
  await using tx = await begin(shop.store);
  const inputs = Array.from({ length: 3_000 }, (_, n) => `${n}'\\"é\u0000`);
  const handles = await shop.mail.delayMany(["x".repeat(1_000_000), ...inputs], { tx });
  await tx.query("COMMIT");
  await Promise.all(handles.map((each) => each.settle()));
  expect(shop.ran.filter((each) => String(each).length < 100).sort()).toEqual(inputs.sort());
  expect(shop.ran).toHaveLength(3_001);
});

test("tx: an id makes one task, also from two open transactions", async () => {
  await using shop = await openShop();
  await using one = await begin(shop.store);
  await using two = await begin(shop.store);
  const first = await shop.mail.delay("ops", { tx: one, id: "order-1" });
  const second = await shop.mail.delay("ops", { tx: two, id: "order-1" });
  await Promise.all([one.query("COMMIT"), two.query("COMMIT")]);
  expect([await first.result(), await second.result()]).toEqual(Array(2).fill("sent to ops"));
  await one.query("BEGIN");
  expect((await shop.mail.delay("ops", { tx: one, id: "order-1" })).created).toBe(false);
  const taken = shop.bill.delay("ops", { tx: one, id: "order-1" });
  await expect(taken).rejects.toMatchObject({ code: "ID_TAKEN" });
  const refused = () => shop.app.store.range({ start: "refused/", end: "refused0" });
  await expect.poll(async () => (await refused()).entries).toEqual([]);
  expect((await shop.app.tasks.list()).items).toHaveLength(1);
  expect(shop.ran).toEqual(["ops"]);
});

test("tx: a row whose id another task took is a failed task, and blocks no other", async () => {
  await using shop = await openShop();
  await using tx = await begin(shop.store);
  const clashing = await shop.mail.delay("clash", { tx, id: "order-1" });
  const other = await shop.mail.delay("other", { tx });
  await shop.bill.delay("ops", { id: "order-1" });
  await tx.query("COMMIT");
  await other.result();
  await expect(clashing.result()).rejects.toMatchObject({ code: "ID_TAKEN" });
  await expect(clashing.cancel()).rejects.toMatchObject({ code: "ID_TAKEN" });
  const failed = async () => (await shop.app.tasks.failed()).items;
  await expect.poll(failed).toMatchObject([{ name: "mail", error: { code: "ID_TAKEN" } }]);
  const id = String((await failed())[0]?.id);
  expect(id).toMatch(/^refused\//);
  await expect(shop.app.tasks.retry(id)).rejects.toMatchObject({ code: "RETRY_REFUSED" });
  await shop.app.tasks.retry(id, { force: true });
  expect(await shop.app.tasks.handle(id).result()).toBe("sent to clash");
});

test("tx: rows that others write into the inbox block nothing", async () => {
  await using shop = await openShop();
  await using store = await openDriverAt(shop.store);
  await using tx = await begin(shop.store);
  await shop.bill.delay("ops", { id: "there" });
  const junk = { value: Buffer.from("no spec"), others: [], refusedKey: "refused/junk" };
  await store.inbox.put(tx, [{ key: "task/there#spec", ...junk }]);
  const good = await shop.mail.delay("good", { tx });
  await tx.query("COMMIT");
  await good.result();
  await expect.poll(() => shop.app.tasks.get("refused/junk")).toMatchObject({ state: "failed" });
  await tx.query(
    `insert into ${shop.schema}.inbox values ('k', 'refused/no-key', 'v', '{NULL}', '{v}')`,
  );
  await expect.poll(() => shop.app.tasks.get("refused/no-key")).toMatchObject({ state: "failed" });
});

test("tx: what cannot work is refused by name, before the insert", async () => {
  await using shop = await openShop();
  const { mail } = shop;
  await using tx = await begin(shop.store);
  await using idle = await connect(shop.store);
  const pool = new pg.Pool({ connectionString: server().url });
  onTestFinished(() => pool.end());
  const refusals: [Promise<unknown>, RegExp][] = [
    [mail.delay(1 as never, { tx }), /input of mail/],
    [mail.delay("a", { tx: pool, unique: "k" }), /open transaction.*BEGIN/],
    [mail.delayMany(new Set(["a"]), { tx }), /^tx cannot be used with an iterable/],
    [mail.delayMany(["a", "b"], (to) => (to === "a" ? {} : { tx })), /same for all/],
    [mail.delay("a", { tx: null as never }), /tx must be a transaction of pg.*got null/],
    [
      mail.delay("a", { tx: "postgres://u:secret@db" as never }),
      /^(?!.*secret).*got another string\. For any other library/,
    ],
    [mail.delay("a", { tx: Promise.resolve(tx) }), /a promise: await it/],
    [mail.delay("a", { tx: {} }), /tx must be a transaction of pg/],
    [mail.delay("a", { tx: pool }), /open transaction.*BEGIN/],
    [mail.delay("a", { tx: idle }), /open transaction.*BEGIN/],
  ];
  await Promise.all(refusals.map(([call, why]) => expect(call).rejects.toThrow(why)));
  expect((await tx.query("COMMIT")).command).toBe("COMMIT");
  expect((await shop.app.tasks.list()).items).toEqual([]);
});

test("tx: a transaction of another database is refused, also if that has a store", async () => {
  await using shop = await openShop();
  await server().sql("create database elsewhere");
  const elsewhere = shop.store.replace("/postgres?", "/elsewhere?");
  const refusal = { code: "INVALID_OPTIONS", message: expect.stringMatching(/another database/) };
  await using bare = await begin(elsewhere);
  await expect(shop.mail.delay("a", { tx: bare })).rejects.toMatchObject(refusal);
  await using other = await openDriverAt(elsewhere);
  await using tx = await begin(elsewhere);
  await expect(shop.mail.delay("a", { tx })).rejects.toMatchObject(refusal);
  await tx.query("COMMIT");
  expect((await other.range({ start: "", end: "~" })).entries).toEqual([]);
});

test("tx: all of it works through PgBouncer, with and without a listener", async () => {
  await using bouncer = await startPgBouncer(server());
  for (const listen of ["", `&listen=127.0.0.1:${server().port}`]) {
    await using shop = await openShop({ store: newStoreIn(bouncer.url) + listen });
    await using tx = await begin(bouncer.url);
    const handle = await shop.mail.delay("ops", { tx });
    await tx.query("COMMIT");
    expect(await handle.result()).toBe("sent to ops");
    const listeners = `select from pg_stat_activity where query = 'listen "etask.${shop.schema}"'`;
    await expect.poll(() => server().sql(listeners)).toHaveLength(listen ? 1 : 0);
  }
});

test("tx: a Queue of etask/bullmq adds jobs while its transaction fills the pool", async () => {
  await using bouncer = await startPgBouncer(server(), { default_pool_size: 1 });
  await using app = await createApp({ store: newStoreIn(bouncer.url), logger: false });
  const queue = new Queue("mail", { app });
  await queue.waitUntilReady();
  await using tx = await begin(bouncer.url);
  await queue.add("one", 1, { tx });
  await queue.addBulk([{ name: "two", data: 2, opts: { tx } }]);
  await tx.query("COMMIT");
  await expect.poll(() => queue.getWaitingCount()).toBe(2);
  await queue.close();
});

test("tx: the example runs, and ends by itself", async () => {
  await using program = new Program(["examples/transaction.ts"], {
    ETASK_STORE: newStoreIn(server().url),
  });
  expect(await program.ended, program.text).toBe(0);
  expect(program.text).toMatch(/^ROLLBACK: .*was rolled back.*\nCOMMIT: order 2 is shipped$/m);
});
