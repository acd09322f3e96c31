/** `etask store copy`, with a real folder and a real PostgreSQL. */
import { expect, test, vi } from "vitest";
import { type Copy, copyStore } from "../../../src/app/copy/copy-store.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { createApp, defineTask, openStore } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { CopyTarget } from "../../../src/store/postgres/copy-target.ts";
import { installSql } from "../../../src/store/postgres/sql/install.ts";
import type { PostgresLocation } from "../../../src/store/postgres/url.ts";
import { pagesOf, prefixRange } from "../../../src/store/range.ts";
import { parseStoreUrl } from "../../../src/store/store-url.ts";
import { jsonLines, makeSandbox } from "../../features/cli/command.ts";
import { withinOn, withinTerminal } from "../../features/cli/within.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { HANG_MS } from "../../support/hang.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { newStoreIn, openDriverAt, postgresForFile } from "../../support/postgres-harness.ts";
import { Program } from "../../support/program.ts";
import { PREVIOUS_RELEASE } from "../../support/releases.ts";
import { loadRelease } from "../../system/compat/load-release.ts";
import { createHastyClock } from "./hasty-clock.ts";

failOnMistakes();

// Some tests build the previous release, or copy a store many times.
vi.setConfig({ testTimeout: 2 * HANG_MS });

const server = postgresForFile();
const KILLED = compiledProgram(new URL("./killed-copy.ts", import.meta.url));

const copy = (...args: string[]) => withinOn(createHastyClock(), "store", "copy", ...args);
const schemaIn = (url: string) => (parseStoreUrl(url) as PostgresLocation).schema;
const refusal = (text: string) => ({ code: 3, stderr: expect.stringContaining(text) });
const opening = (store: string) => createApp({ store, logger: false }).then((app) => app.close());

async function openPrevious(store: string) {
  const previous = await loadRelease(PREVIOUS_RELEASE);
  return await previous.createApp({ store, logger: false });
}

/** A folder with tasks, and the URL of a schema that does not exist. */
async function openPair(tasks = 3, isForPrevious = false) {
  const sandbox = await makeSandbox();
  if (isForPrevious) await sandbox.within(({ store }) => useThirdLayout(store));
  const inputs = Array.from({ length: tasks }, (_, n) => n);
  await sandbox.within((app) => Promise.all(inputs.map((n) => app.tasks.enqueue("mail", n))));
  return Object.assign(sandbox, { from: sandbox.store, to: newStoreIn(server().url) });
}

/** All entries but `meta`, whose revision the mark changes. */
async function entriesAt(url: string): Promise<unknown[]> {
  await using store = await openStore(url, { inline: true });
  const all = [];
  for await (const { entries } of pagesOf(store, prefixRange(""))) all.push(...entries);
  return all
    .filter(({ key }) => key !== "meta")
    .map((entry) => ({ ...entry, value: Buffer.from(entry.value).toString("base64") }));
}

/** Runs a copy, and awaits `act` when it is about to verify its first page. */
async function copyWith(from: string, to: string, act: (copy: Copy) => Promise<unknown>) {
  const runtime = { clock: createHastyClock(), random: systemRandom };
  await using source = await openStore(from, { inline: true });
  await using target = new CopyTarget(parseStoreUrl(to) as PostgresLocation, runtime);
  const has = target.has.bind(target);
  let acted: Promise<unknown> | undefined;
  target.has = async (...args) => {
    acted ??= act({ source, target, runtime });
    await acted;
    return has(...args);
  };
  return await copyStore({ source, target, runtime });
}

test("store copy: a dry run changes nothing; a copy keeps revisions, and continues above", async () => {
  await using pair = await openPair();
  const { from, to } = pair;
  const large = (key: string) => [{ guards: [], writes: [put(key, Buffer.alloc(9e6, key))] }];
  await pair.within(async ({ store }) => {
    for (const key of ["a", "b", "c", "a"]) await store.commit(large(`selftest/${key}`));
  });
  const before = await entriesAt(from);
  expect((await copy(from, to, "--dry-run")).stdout).toMatch(/^Would copy 3 tasks \(11 records/);
  const found = await server().sql(`select to_regnamespace('${schemaIn(to)}') as schema`);
  expect(found).toEqual([{ schema: null }]);
  await opening(from);

  const { stdout, code } = await copy(from, to.replace("admin@", "admin:hunter2@"), "--json");
  expect([code, ...jsonLines(stdout)]).toMatchObject([0, { changed: true, tasks: 3 }]);
  expect(await entriesAt(to)).toEqual(before);
  await using store = await openStore(to);
  expect((await store.range(prefixRange("meta"))).revision).toBeGreaterThan(1e13);
  const listed = await pair.etask("tasks", "list");
  expect(listed).toMatchObject(refusal(`has moved to ${to.replace("admin@", "")}.`));
  expect(listed.stderr).not.toMatch(/hunter2|upgrad/);
});

test("store copy: a paused type stays paused, and other types of its queue run", async () => {
  await using pair = await openPair(1);
  const tasks = ["mail", "other"].map((name) => defineTask({ name, run: () => name }));
  const options = { tasks, logger: false } as const;
  {
    await using app = await createApp({ store: pair.from, ...options });
    await app.types.pause("mail");
    await app.createWorker().start();
    // A repeat marks the queue of the worker.
    await app.types.pause("mail");
  }
  expect(await copy(pair.from, pair.to)).toMatchObject({ code: 0 });
  await using app = await createApp({ store: pair.to, ...options });
  await app.createWorker({ concurrency: 1 }).start();
  expect(await (await app.tasks.enqueue("other", 1, { priority: 0 })).result()).toBe("other");
  expect(await app.queues.get("default")).toMatchObject({ waiting: 1 });
  expect(await app.types.resume("mail")).toMatchObject({ changed: true });
});

test.concurrent("store copy: a running producer of the previous release loses no task", async () => {
  await using pair = await openPair(3, true);
  const { from, to } = pair;
  await using producer = await openPrevious(from);
  const accepted = ["last"];
  const copied = withinTerminal(from, "", "store", "copy", from, to);
  const marker = `select from pg_tables where schemaname = '${schemaIn(to)}'`;
  await vi.waitFor(async () => expect(await server().sql(marker)).not.toEqual([]), HANG_MS);
  await expect(openPrevious(from)).rejects.toMatchObject({ code: "SCHEMA_VERSION" });
  // Its last check is recent, unless the machine is very slow.
  await producer.tasks.enqueue("mail", 0, { id: "last" }).catch(() => accepted.pop());

  const { code, stderr } = await copied;
  expect([code, stderr]).toEqual([0, expect.stringContaining(`${"█".repeat(30)} 100%`)]);
  await expect(producer.tasks.enqueue("mail", 0)).rejects.toMatchObject({ code: "SCHEMA_VERSION" });
  await using moved = await openPrevious(to);
  expect((await moved.tasks.list()).items).toHaveLength(3 + accepted.length);
});

test.concurrent("examples: move.ts ends its workflow on PostgreSQL", async () => {
  await using program = new Program(["examples/move.ts", newStoreIn(server().url)]);
  expect(await program.ended, program.text).toBe(0);
  expect(program.lines).toContain("42 EUR are paid");
  expect(program.lines.filter((line) => line === "invoice 7 is sent")).toHaveLength(1);
});

test("store copy: after a kill at any stage, no store is open, and the next run finishes", async () => {
  await using pair = await openPair(600);
  await using other = await openPair();
  const { from, to } = pair;
  const before = await entriesAt(from);
  const killAfter = async (call: string) => {
    await using program = new Program([KILLED, from, to, ...call.split(" ")]);
    expect(await program.ended, program.text).toBe("SIGKILL");
    await expect(opening(from)).rejects.toThrow("has moved");
  };
  await killAfter("commit 1");
  for (const call of ["claim 2", "insert 1", "has 1", "clear 1", "commit 2"]) {
    await killAfter(call);
    await expect(opening(to), call).rejects.toThrow("holds an unfinished copy");
    await expect(openPrevious(to), call).rejects.toThrow("holds an unfinished copy");
  }
  expect(await copy(other.from, to)).toMatchObject(refusal("is not empty"));
  expect(await copy(from, other.to)).toMatchObject(refusal("is marked as moved to"));
  await killAfter("open 1");
  expect(await entriesAt(to)).toEqual(before);

  await using app = await createApp({ store: to, logger: false });
  const { id } = await app.tasks.enqueue("mail", 0);
  expect(await copy(from, to)).toMatchObject({ code: 0, stdout: expect.stringMatching(/already/) });
  expect(await app.tasks.get(id)).toMatchObject({ state: "pending" });
});

test("store copy: a write to the source or a damaged copy keeps the target closed", async () => {
  await using pair = await openPair();
  const { from, to } = pair;
  const write = ({ source }: Copy) =>
    source.commit([{ guards: [], writes: [put("selftest/late", Buffer.of())] }]);
  await expect(copyWith(from, to, write)).rejects.toThrow("has written to");
  const damage = () => server().sql(`update ${schemaIn(to)}.entries set created = 1`);
  await expect(copyWith(from, to, damage)).rejects.toThrow("differs from the source");
  await expect(opening(to)).rejects.toThrow("holds an unfinished copy");
  await expect(copyWith(from, to, () => copy(from, to))).rejects.toThrow("has taken over");
  expect(await entriesAt(to)).toEqual(await entriesAt(from));
});

test("store copy: a store that was open before cannot write, and a call from SQL waits", async () => {
  await using pair = await openPair();
  const { from, to } = pair;
  await using early = await openDriverAt(to);
  await copyWith(from, to, async () => {
    const write = early.commit([{ guards: [], writes: [put("selftest/early", Buffer.of())] }]);
    await expect(write).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
    await server().sql(`select ${schemaIn(to)}.enqueue('mail', '1')`);
  });
  await using store = await openStore(to);
  const requests = async () => (await store.range(prefixRange("request/"))).entries;
  await vi.waitFor(async () => expect(await requests()).toHaveLength(1), HANG_MS);
  expect(await store.get("selftest/early")).toBeUndefined();
});

test("store copy: --abort lifts the mark, but after a finished copy only with --force", async () => {
  await using pair = await openPair();
  const { from, to } = pair;
  await expect(copyWith(from, to, () => copy(from, to, "--abort"))).rejects.toThrow("taken over");
  await opening(from);
  expect(await entriesAt(to)).toEqual([]);
  expect(await copy(from, to)).toMatchObject({ code: 0 });
  expect(await copy(from, to, "--abort")).toMatchObject(refusal("has finished"));
  expect(await copy(from, to, "--abort", "--force", "--dry-run")).toMatchObject({ code: 0 });
  await expect(opening(from)).rejects.toThrow("has moved");
  expect((await copy(from, to, "--abort", "--force")).stdout).toContain("Lifted the mark");
  await opening(from);
  expect(await entriesAt(to)).toEqual(await entriesAt(from));
});

test("store copy: a target that commands have only looked at counts as empty", async () => {
  await using pair = await openPair();
  const { from, to } = pair;
  const before = await entriesAt(from);
  await withinOn(createHastyClock(), "doctor", "--store", to);
  await opening(to);
  const metaAt = async (url: string) => {
    await using store = await openStore(url, { inline: true });
    return Buffer.from((await store.get("meta"))?.value ?? []).toString();
  };
  const [ofSource, ofTarget] = [await metaAt(from), await metaAt(to)];
  expect(await copy(from, to, "--dry-run")).toMatchObject({ code: 0 });
  expect(await metaAt(to)).toBe(ofTarget);
  expect(await copy(from, to)).toMatchObject({ code: 0 });
  expect(await entriesAt(to)).toEqual(before);
  expect(await metaAt(to)).toBe(ofSource);
});

test("store copy: refuses a live worker, a used target and a missing right before the mark", async () => {
  await using pair = await openPair();
  const { from, to } = pair;
  const [used, requested] = [newStoreIn(server().url), newStoreIn(server().url)];
  await using app = await createApp({ store: used, logger: false });
  await app.tasks.enqueue("mail", 0);
  expect(await copy(from, used)).toMatchObject(refusal("is not empty"));
  const schema = schemaIn(requested);
  await server().sql(`${installSql(schema)} select ${schema}.enqueue('mail')`);
  expect(await copy(from, requested)).toMatchObject(refusal("is not empty"));
  await server().sql("create role shop login password 'secret'");
  const asShop = to.replace("admin@", "shop:secret@");
  expect(await copy(from, asShop)).toMatchObject(refusal("may not create the tables"));
  await pair.within(async (app) => {
    const { id } = await app.store.grant(LONG_LEASE_MS);
    await app.store.commit([{ guards: [], writes: [put("worker/w", Buffer.from('{"v":1}'), id)] }]);
    expect(await copy(from, to)).toMatchObject(refusal("is in use by a worker"));
    await app.store.revoke(id);
  });
  await opening(from);
  await server().sql(installSql(schemaIn(to), "shop"));
  expect(await copy(from, asShop)).toMatchObject({ code: 0 });
});

test("store copy: refuses other pairs with the reason", async () => {
  await using pair = await openPair();
  const { from, to } = pair;
  // Refused before any connection.
  const etcd = `etcd://root:hunter2@127.0.0.1:${server().port}`;
  for (const [reason, ...args] of [
    ["etcd cannot set revisions", from, etcd],
    ["cp -a", from, `${from}2`],
    ["only in one process", from, "memory:"],
    ["with pg_dump", to, from],
    ["with a snapshot", etcd, to],
    ["holds no store", `${from}2`, to],
    ["FROM: The store URL is malformed", pair.directory, to],
    ["only to --abort", from, to, "--force"],
  ] as const) {
    const said = await copy(...args);
    expect(said).toMatchObject({ code: 2, stderr: expect.stringContaining(reason) });
    expect(said.stderr).not.toContain("hunter2");
  }
});

test("store restored: creates no tables in a database that still waits for its backup", async () => {
  const url = newStoreIn(server().url);
  const args = ["store", "restored", "--pause", "--store", url];
  const said = await withinOn(createHastyClock(), ...args);
  expect(said).toMatchObject({ code: 2, stderr: expect.stringContaining("is empty") });
  const found = await server().sql(`select to_regnamespace('${schemaIn(url)}') as schema`);
  expect(found).toEqual([{ schema: null }]);
});
