/** The proof on PostgreSQL: what ends an epoch, and what does not. */
import pg from "pg";
import { expect, onTestFinished, test, vi } from "vitest";
import { postgresSite, type Site } from "../../../chaos/restores/sites.ts";
import { aborted } from "../../../src/base/async/aborted.ts";
import { createApp, defineTask, openStore, type Store } from "../../../src/index.ts";
import { EpochStore } from "../../../src/store/epoch-store.ts";
import { type Part, put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { Statements } from "../../../src/store/postgres/statements.ts";
import { HANG_MS } from "../../support/hang.ts";
import { startPgBouncer, startPostgres } from "../../support/postgres-server.ts";
import { proxyFor } from "./server-states.ts";
import { begin } from "./support.ts";

const WAIT = { timeout: HANG_MS };
const putting = (key: string): Part[] => [{ guards: [], writes: [put(key, Buffer.from("1"))] }];

function verdictsOf(store: Store): string[] {
  const verdicts: string[] = [];
  store.epochs?.onLoss(({ verdict }) => verdicts.push(verdict));
  return verdicts;
}

/** Marks the site once its replica has all that was written so far. */
async function markAll(site: Site): Promise<void> {
  const [{ lsn } = {}] = (await site.sql?.("select pg_current_wal_lsn() as lsn")) ?? [];
  const replayed = `select from pg_stat_replication where replay_lsn >= '${lsn}'`;
  await vi.waitUntil(async () => (await site.sql?.(replayed))?.length, WAIT);
  await site.mark();
}

test("failover: after a loss, only commits of the next epoch land", async () => {
  await using site = await postgresSite();
  // Without ticks, so that a commit is the first to meet the new server.
  await using store = await openStore(site.url, { tend: false });
  const verdicts = verdictsOf(store);
  await site.prepare?.();
  await markAll(site);
  const life = new EpochStore(store);
  await life.commit(putting("lost"));
  await site.back(0);
  const answers = [life.commit(putting("life")), store.commit(putting("producer"))];
  expect(await Promise.allSettled(answers)).toMatchObject([
    { reason: { code: "HISTORY_LOST" } },
    { value: [{ applied: true }] },
  ]);
  expect(await store.get("life")).toBeUndefined();
  expect(verdicts).toEqual(["lost"]);
});

test.each(["pass", "blackhole"] as const)(
  "failover: after a loss, tx is accepted once the store answers (at first: %s)",
  async (mode) => {
    await using site = await postgresSite();
    await using proxy = await proxyFor(site.url);
    await using store = await openStore(proxy.url, { tend: false });
    const mail = defineTask({ name: "mail", run: (n: number) => n });
    await using app = await createApp({ store, tasks: [mail], logger: false });
    await site.prepare?.();
    await markAll(site);
    await mail.delay(1);
    proxy.mode = mode;
    await site.back(0);
    await using tx = await begin(site.url);
    if (mode === "blackhole") {
      const unavailable = { code: "STORE_UNAVAILABLE", applied: "no" };
      await expect(mail.delay(2, { tx })).rejects.toMatchObject(unavailable);
      proxy.mode = "pass";
      proxy.reset();
    }
    const handle = await mail.delay(3, { tx });
    await tx.query("COMMIT");
    expect((await app.tasks.list()).items).toMatchObject([{ id: handle.id }]);
  },
);

test("failover: a switch without loss ends no epoch", async () => {
  await using site = await postgresSite();
  await using store = await openStore(site.url);
  const life = new EpochStore(store);
  await life.commit(putting("kept"));
  await site.prepare?.();
  await markAll(site);
  await site.back(0);
  expect(await life.commit(putting("next"))).toMatchObject([{ applied: true }]);
  expect(life.ended.aborted).toBe(false);
});

test("failover: a compaction ends an epoch only together with a restart", async () => {
  await using server = await startPostgres();
  await using store = await openStore(server.url, { tend: false });
  await using other = await openStore(server.url);
  const verdicts = verdictsOf(store);
  const compactAll = async () => {
    await other.commit(putting("other"));
    const [last] = await other.commit(putting("other"));
    await other.upkeep?.compact(last?.revision ?? 0);
  };
  await store.commit(putting("first"));
  await compactAll();
  using statements = vi.spyOn(Statements.prototype, "rows");
  await store.commit(putting("second"));
  expect(statements.mock.calls.filter(([{ text }]) => !text.includes("tend"))).toHaveLength(1);
  await server.crash();
  await server.start();
  await store.commit(putting("third"));
  expect(verdicts).toEqual([]);
  await server.crash();
  await server.start();
  await compactAll();
  await store.commit(putting("fourth"));
  expect(verdicts).toEqual(["unknown"]);
});

test("failover: a watch goes on from a cursor of the new server, but not from a lost one", async () => {
  await using site = await postgresSite();
  await using store = await openStore(site.url, { tend: false });
  await using idle = await createApp({ store, logger: false });
  await site.prepare?.();
  await markAll(site);
  const lost = await idle.tasks.enqueue("mail");
  await site.back(0);
  await using busy = await createApp({ store: site.url, logger: false });
  const first = await busy.tasks.enqueue("mail");
  const second = await busy.tasks.enqueue("mail");
  await idle.tasks.enqueue("mail");
  const watch = idle.tasks.watch({ after: first.revision });
  expect((await watch.next()).value).toMatchObject({ id: second.id });
  await watch.return();
  const refused = idle.tasks.watch({ after: lost.revision }).next();
  await expect(refused).rejects.toMatchObject({ code: "HISTORY_LOST" });
});

/** Holds back all commits while `held` is set. */
class HoldingStore extends PassingStore {
  held: Promise<void> | undefined;

  override async commit(parts: readonly Part[]) {
    await this.held;
    return this.below.commit(parts);
  }
}

/** The URL of a new role that may create a store, but not read the rows of steps. */
async function ownRoleAt(site: Site): Promise<string> {
  await site.sql?.("create role jobs login password 'jobs'");
  await site.sql?.("grant create on database postgres to jobs");
  return Object.assign(new URL(site.url), { username: "jobs", password: "jobs" }).href;
}

test.each([
  { row: "lost", role: "one role" },
  { row: "lost", role: "a role that cannot read it" },
  { row: "kept", role: "a role that cannot read it" },
])("failover: a transaction that is $row alone commits once, with $role", async ({ row, role }) => {
  await using site = await postgresSite();
  await site.sql?.("create table moves (half text)");
  const db = new pg.Pool({ connectionString: site.url }).on("error", () => {});
  onTestFinished(() => db.end());
  await using opened = await openStore(role === "one role" ? site.url : await ownRoleAt(site));
  const verdicts = verdictsOf(opened);
  const store = new HoldingStore(opened);
  const [reached, marked, back] = [
    Promise.withResolvers(),
    Promise.withResolvers(),
    Promise.withResolvers<void>(),
  ];
  const move = (half: string) => async (tx: pg.PoolClient) =>
    void (await tx.query("insert into moves values ($1)", [half]));
  const transfer = defineTask({
    name: "transfer",
    async run(_: undefined, ctx) {
      await ctx.transaction("open", db, move("open"));
      reached.resolve(undefined);
      await marked.promise;
      await ctx.transaction("debit", db, move("debit"));
      await ctx.transaction("credit", db, move("credit"));
    },
  });
  const reporting = Promise.withResolvers<AbortSignal>();
  const report = defineTask({
    name: "report",
    run(_: undefined, { signal }) {
      reporting.resolve(signal);
      return aborted(signal);
    },
  });
  await using app = await createApp({ store, tasks: [transfer, report], logger: false });
  await app.createWorker({ leaseTtl: "5m", concurrency: 3, drain: 0 }).start();
  await report.delay(undefined);
  const bystander = await reporting.promise;
  await site.prepare?.();
  const task = await transfer.delay(undefined);
  await reached.promise;
  store.held = back.promise;
  if (row === "lost") await markAll(site);
  marked.resolve(undefined);
  const halves = async () => (await site.sql?.("select half from moves"))?.map(({ half }) => half);
  await vi.waitUntil(async () => (await halves())?.includes("debit"), WAIT);
  if (row === "kept") await markAll(site);
  await site.back(0);
  back.resolve();
  await task.result(WAIT);
  expect(await halves()).toEqual(["open", "debit", "credit"]);
  const isProven = role === "one role";
  expect([verdicts, bystander.aborted]).toEqual([isProven ? ["lost"] : [], isProven]);
});

test("failover: the proof waits for no transaction that holds the pooler's connections", async () => {
  await using server = await startPostgres();
  await using pooler = await startPgBouncer(server, { default_pool_size: 1 });
  const db = new pg.Pool({ connectionString: pooler.url }).on("error", () => {});
  onTestFinished(() => db.end());
  const book = defineTask({
    name: "book",
    run: (_: undefined, ctx) => ctx.transaction("book", db, () => "seat"),
  });
  await using app = await createApp({ store: pooler.url, tasks: [book], logger: false });
  await app.createWorker({ drain: 0 }).start();
  const task = await book.delay(undefined);
  expect(await task.result({ timeout: HANG_MS })).toBe("seat");
});
