/** What a crash, a failover and a restore do to revisions and to work. */
import { join } from "node:path";
import { expect, test } from "vitest";
import { createApp, defineTask, openStore } from "../../../src/index.ts";
import { keyUnchanged, put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { openDriverAt } from "../../support/postgres-harness.ts";
import { type PostgresServer, startPostgres } from "../../support/postgres-server.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { waitedMs } from "../../support/waited.ts";
import { begin, noteWatch, putText } from "./support.ts";

const ALL = prefixRange("");
const RESUMES_MS = 5_000;

test("durability: a revision that is written but not durable is shown to nobody", async () => {
  // Not even on a server whose default is not to wait.
  await using server = await startPostgres({ synchronous_commit: "off" });
  await using writer = await openDriverAt(server.url);
  await using reader = await openDriverAt(server.url);
  const before = await putText(writer, "a", "old");
  const watch = noteWatch(reader, before);
  const require = async (standby: string) => {
    await server.sql(`alter system set synchronous_standby_names = '${standby}'`);
    await server.sql("select pg_reload_conf()");
  };
  await require("absent");
  await using probe = await begin(server.url);
  const waits = "select from pg_stat_activity where wait_event = 'SyncRep'";
  // The setting takes effect a moment later.
  await probe.query("set local synchronous_commit = on; create table probe ()");
  await expect
    .poll(() => server.sql("show synchronous_standby_names"))
    .toMatchObject([{ synchronous_standby_names: "absent" }]);
  void probe.query("commit").catch(() => {});
  await expect.poll(() => server.sql(waits)).not.toEqual([]);
  const told: string[] = [];
  const writes = [put("a", Buffer.from("new")), put("b", Buffer.from("new"))];
  const written = writer.commit([{ guards: [], writes }]).then(() => told.push("written"));
  written.catch(() => {});
  await expect.poll(() => server.sql("select from etask.entries where key = 'b'")).toHaveLength(1);
  // A refused commit would reveal it, too.
  const late = { guards: [keyUnchanged("a", before)], writes: [put("c", Buffer.from("1"))] };
  const refused = reader.commit([late]).then(() => told.push("refused"));
  refused.catch(() => {});
  const page = await reader.range(ALL);
  expect(page).toMatchObject({ revision: before, entries: [{ value: Buffer.from("old") }] });
  expect([await reader.get("b"), watch.keys, told]).toEqual([undefined, [], []]);
  await require("");
  await Promise.allSettled([written, refused]);
  await expect.poll(() => watch.keys).toEqual(["a", "b"]);
  expect((await reader.range(ALL)).entries).toHaveLength(2);
});

test("durability: a crash loses nothing that anybody saw, and watches go on", async () => {
  await using server = await startPostgres({ commit_delay: 5_000, commit_siblings: 0 });
  await using writer = await openStore(server.url);
  await using reader = await openStore(server.url);
  const watch = noteWatch(reader, (await reader.range(ALL)).revision);
  const seen = new Map<string, number>();
  let [count, isOver] = [0, false];
  const write = async () => {
    while (!isOver) {
      const key = `k${count++}`;
      const part = {
        guards: [keyUnchanged(key, 0)],
        writes: [put(key, Buffer.from(key))],
        witness: key,
      };
      const [result] = await writer.commit([part]);
      seen.set(key, Number(result?.revision));
      const last = await reader.get(`k${count - 1}`);
      if (last) seen.set(last.key, last.modRevision);
    }
  };
  const writing = Promise.all(Array.from({ length: 8 }, write));
  for (let crashes = 1; crashes <= 3; crashes += 1) {
    const before = seen.size;
    await expect.poll(() => seen.size).toBeGreaterThan(before + 50);
    await server.crash();
    await server.start();
  }
  isOver = true;
  await writing;
  for (const [key, revision] of seen) expect((await reader.get(key))?.modRevision).toBe(revision);
  await expect.poll(() => [...watch.keys].sort()).toEqual([...seen.keys()].sort());
  expect(watch.end).toBeUndefined();
});

/**
 * Takes a backup. What it returns brings the backup back at the same address, and may be repeated.
 */
type Backup = (server: PostgresServer, at: Others) => Promise<() => Promise<void>>;

/** Further servers, which are stopped at the end. */
class Others {
  readonly all: PostgresServer[] = [];
  async [Symbol.asyncDispose]() {
    for (const each of this.all) await each[Symbol.asyncDispose]();
  }
}

const BACKUPS: Readonly<Record<string, Backup>> = {
  async "a promoted replica that lagged"(server, { all }) {
    const replica = await server.copy({ follows: true });
    all.push(replica);
    return async () => {
      await server.crash();
      replica.port = server.port;
      await replica.start({ primary_conninfo: "" });
      await replica.sql("select pg_promote()");
    };
  },
  async "a copy of the files"(server, { all }) {
    const copy = await server.copy();
    all.push(copy);
    return async () => {
      await server.crash();
      copy.port = server.port;
      await copy.start();
    };
  },
  async "a dump that is loaded into the running server"(server) {
    const file = join(server.directory, "dump");
    await server.run("pg_dump", "--schema=etask", "--format=custom", `--file=${file}`, "postgres");
    return async () => {
      await server.sql("ALTER SCHEMA etask RENAME TO etask_old");
      await server.run("pg_restore", "--single-transaction", "--dbname=postgres", file);
    };
  },
};

test.each(Object.entries(BACKUPS))("after %s, revisions never repeat", async (_name, backUp) => {
  await using server = await startPostgres();
  await using others = new Others();
  await using watcher = await openStore(server.url);
  const kept = await putText(watcher, "kept");
  const restore = await backUp(server, others);
  const watch = noteWatch(watcher, kept);
  let lost = 0;
  for (let n = 0; n < 5; n += 1) lost = await putText(watcher, "lost");
  await expect.poll(() => watch.keys).toHaveLength(5);
  await restore();
  // Another process gets there first, and writes more than was lost.
  await using producer = await openStore(server.url);
  for (let n = 0; n < 10; n += 1) expect(await putText(producer, "new")).toBeGreaterThan(lost);
  await expect.poll(() => watch.end).toBe("HISTORY_LOST");
  await expect(watcher.range(ALL, { revision: lost })).rejects.toMatchObject({
    code: "HISTORY_LOST",
  });
  expect((await watcher.range(ALL)).entries.map(({ key }) => key)).toEqual(["kept", "new"]);
  const resumed = noteWatch(watcher, kept);
  await expect.poll(() => resumed.keys).toEqual(Array(10).fill("new"));
});

test("durability: a watch that begins after the others have ended by a restore works", async () => {
  await using server = await startPostgres();
  await using others = new Others();
  // Without ticks, so that the watch is the first to meet the restored server.
  await using store = await openStore(server.url, { tend: false });
  const kept = await putText(store, "kept");
  const restore = await BACKUPS["a copy of the files"]?.(server, others);
  const watch = noteWatch(store, kept);
  await putText(store, "lost");
  await expect.poll(() => watch.keys).toEqual(["lost"]);
  await restore?.();
  await expect.poll(() => watch.end).toBe("HISTORY_LOST");
  const next = noteWatch(store, kept);
  await putText(store, "new");
  await expect.poll(() => next.end ?? next.keys[0]).toBeDefined();
  expect(next).toEqual({ keys: ["new"], end: undefined });
});

test.each(Object.entries(BACKUPS))("after %s, work resumes within 5 s", async (_name, backUp) => {
  await using server = await startPostgres();
  await using others = new Others();
  const job = defineTask({ name: "job", run: (n: number) => n });
  await using app = await createApp({ store: server.url, tasks: [job], logger: false });
  const runs = (n: number) => job.delay(n).then((handle) => handle.result());
  await job.delay(0, { id: "before" });
  const restore = await backUp(server, others);
  // Its session is younger than the backup.
  await app.createWorker().start();
  await Promise.all([1, 2, 3].map(runs));
  const lost = (await job.delay(4, { in: "1h" })).result().catch(({ code }) => code);
  await restore();
  const results = Promise.all([5, 6, 7].map(runs));
  const resumed = Promise.all([results, lost]);
  // Real time: the app must learn of the restore when it reconnects, not at a later timer.
  expect(await waitedMs(resumed)).toBeLessThan(RESUMES_MS);
  expect(await results).toEqual([5, 6, 7]);
  expect(await job.handle("before").result()).toBe(0);
  expect(await lost).toBe("TASK_NOT_FOUND");
});

test("durability: watches end if revisions go back after all, and new ones work", async () => {
  await using server = await startPostgres();
  await using store = await openStore(server.url);
  const first = await putText(store, "a");
  const last = await putText(store, "a");
  await server.sql(`delete from etask.log where revision = ${last};
    delete from etask.durable where revision = ${last}; delete from etask.entries`);
  const watch = noteWatch(store, first);
  await expect.poll(() => watch.end).toBe("HISTORY_LOST");
  const next = noteWatch(store, first);
  await putText(store, "b");
  await expect.poll(() => next.keys).toEqual(["b"]);
});

test("durability: a lease does not expire for the time that the server was down", async () => {
  await using server = await startPostgres();
  await using store = await openStore(server.url);
  // Real time: the server must be down for longer than the lease.
  const { id } = await store.grant(3_000);
  const grantedAt = performance.now();
  await store.commit([{ guards: [], writes: [put("mine", Buffer.from("1"), id)] }]);
  await server.crash();
  await expect.poll(() => performance.now() - grantedAt).toBeGreaterThan(3_000);
  await server.start();
  expect(await store.get("mine")).toMatchObject({ lease: id });
  await expect.poll(() => store.get("mine")).toBeUndefined();
});

test("durability: a commit whose answer is lost is applied once, and says so", async () => {
  await using server = await startPostgres();
  await using proxy = await TcpProxy.start({ host: "127.0.0.1", port: server.port });
  const url = server.url.replace(`:${server.port}`, `:${proxy.endpoint.port}`);
  // Without ticks, so that the commit finds the connection free.
  await using store = await openStore(url, { tend: false });
  const before = await putText(store, "first");
  proxy.silence();
  const part = {
    guards: [keyUnchanged("a", 0)],
    writes: [put("a", Buffer.from("1"))],
    witness: "a",
  };
  const results = await store.commit([part]);
  expect(results).toMatchObject([{ applied: true, revision: before + 1, resent: true }]);
  expect((await store.range(ALL)).revision).toBe(before + 1);
});

test("durability: when connections fall silent, even a slow read is repeated soon", async () => {
  await using server = await startPostgres();
  await using proxy = await TcpProxy.start({ host: "127.0.0.1", port: server.port });
  const url = server.url.replace(`:${server.port}`, `:${proxy.endpoint.port}`);
  await using store = await openStore(url, { tend: false });
  await putText(store, "a");
  proxy.silence();
  // It may take 30 s by itself.
  const counted = store.range(ALL, { count: true });
  // The count occupies the only connection, so this opens another.
  const firstMs = await waitedMs(store.get("a"));
  proxy.silence();
  const secondMs = await waitedMs(Promise.all([counted, store.get("a")]));
  // Real time: the count must be repeated before its own limit.
  expect(firstMs + secondMs).toBeLessThan(20_000);
});
