/** Commits of many parts, whose guards the client arranges so that the server reads less. */
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { del, type Guard, guardHolds, keyAbsent, type Part, put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Entry } from "../../../src/store/store.ts";
import { newStoreIn, openDriverAt, postgresForFile } from "../../support/postgres-harness.ts";
import { buildRelease } from "../../support/releases.ts";

const server = postgresForFile({ fsync: "off", autovacuum: "off" });
const VALUE = Buffer.from("1");

/** Most guards hold, so that whole commits do. */
const GUARD = fc.record({
  key: fc.constantFrom("own/0", "own/1", "own/2", "shared/there", "shared/also", "shared/not"),
  is: fc.constantFrom("present", "unchanged", "created"),
  isWrong: fc.nat(11).map((n) => n === 5),
});
const WRITE = fc.record({ key: fc.constantFrom("own/0", "own/1", "own/2"), isPut: fc.boolean() });
const PART = fc.record({
  guards: fc.array(GUARD, { maxLength: 4 }),
  writes: fc.uniqueArray(WRITE, { minLength: 1, selector: ({ key }) => key }),
});
type Drawn = typeof PART extends fc.Arbitrary<infer Value> ? Value : never;

function guardOn(key: string, entry: Entry | undefined, drawn: Drawn["guards"][number]): Guard {
  const { is, isWrong } = drawn;
  if (is === "present" || !entry) return { key, is: isWrong === !entry ? "present" : "absent" };
  if (is === "created") return { key, is, createRevision: entry.createRevision + Number(isWrong) };
  return { key, is, modRevision: entry.modRevision + Number(isWrong) };
}

function partOf(drawn: Drawn, index: number, before: ReadonlyMap<string, Entry>): Part {
  const own = (key: string) => key.replace("own/", `own/${index}/`);
  const guards = drawn.guards.map((it) => guardOn(own(it.key), before.get(own(it.key)), it));
  const writes = drawn.writes.map(({ key, isPut }) =>
    isPut ? put(own(key), VALUE) : del(own(key)),
  );
  return { guards, writes, otherwise: guards.map(({ key }) => key) };
}

test.each(["this release", "0.4.0"])("each part is judged alone by the SQL of %s", async (by) => {
  let url = newStoreIn(server().url);
  if (by === "0.4.0") {
    const old = await import(join(await buildRelease("0.4.0"), "dist/index.js"));
    await (await old.openStore(url)).close();
    // This role may not upgrade the functions.
    const schema = new URL(url).searchParams.get("schema");
    await server().sql(`create role shop login password 'shop';
      grant usage on schema ${schema} to shop; grant all on all tables in schema ${schema} to shop;
      grant all on all routines in schema ${schema} to shop`);
    url = url.replace("admin@", "shop:shop@");
  }
  await using store = await openDriverAt(url);
  const schema = new URL(url).searchParams.get("schema");
  const [installed] = await server().sql(`select ${schema}.functions_version() as version`);
  expect(installed?.version === 3).toBe(by === "0.4.0");
  expect(store.limits.commitPartsMax).toBe(by === "0.4.0" ? 96 : 512);
  const read = async () =>
    new Map((await store.range(prefixRange(""))).entries.map((entry) => [entry.key, entry]));
  await store.commit([
    { guards: [], writes: [put("shared/there", VALUE), put("shared/also", VALUE)] },
  ]);
  const outcomes = new Set<string>();
  let before = await read();
  for (const drawn of await fc.sample(fc.array(PART, { minLength: 1 }), {
    seed: 1,
    numRuns: 300,
  })) {
    const parts = drawn.map((part, index) => partOf(part, index, before));
    const results = await store.commit(parts);
    const expected = new Map([...before].map(([key, { version }]) => [key, version]));
    for (const [index, { guards, writes }] of parts.entries()) {
      const applied = guards.every((guard) => guardHolds(guard, before.get(guard.key)));
      const reads = applied ? [] : guards.map(({ key }) => before.get(key));
      expect(results[index]).toMatchObject({ applied, reads });
      for (const { op, key } of applied ? writes : []) {
        if (op === "put") expected.set(key, (expected.get(key) ?? 0) + 1);
        else expected.delete(key);
      }
    }
    before = await read();
    expect(new Map([...before].map(([key, { version }]) => [key, version]))).toEqual(expected);
    outcomes.add([...new Set(results.map(({ applied }) => applied))].sort().join());
  }
  expect(outcomes).toEqual(new Set(["true", "false", "false,true"]));
});

test("a commit looks up each key once, however many guards and writes name it", async () => {
  const url = newStoreIn(server().url);
  const store = await openDriverAt(url);
  const parts = Array.from({ length: 500 }, (_, n) => ({
    guards: [keyAbsent("shared"), keyAbsent(`own/${n}`)],
    writes: [put(`own/${n}`, VALUE)],
  }));
  // As large as the list of a take, which is stored apart from the log.
  await store.commit([...parts, { guards: [], writes: [put("list", Buffer.alloc(10_000))] }]);
  // A backend reports its counts when it ends.
  await store.close();
  const count = `select idx_scan::int from pg_stat_user_indexes
    where schemaname = '${new URL(url).searchParams.get("schema")}' and indexrelname = 'entries_pkey'`;
  const scans = async () => (await server().sql(count))[0]?.idx_scan;
  await expect.poll(scans).toBeGreaterThan(500);
  expect(await scans()).toBeLessThan(510);
});

test("a bulk call and a worker fill their commits, and tasks start in order", async () => {
  const started: number[] = [];
  const fences = new Set<number>();
  const job = current.defineTask({
    name: "job",
    run: (n: number, { fence }) => {
      started.push(n);
      fences.add(fence);
    },
  });
  await using app = await current.createApp({ store: newStoreIn(server().url), tasks: [job] });
  const inputs = Array.from({ length: 300 }, (_, n) => n);
  const handles = await job.delayMany(inputs);
  const specs = await app.store.range(prefixRange("task/"));
  expect(new Set(specs.entries.map(({ modRevision }) => modRevision)).size).toBe(1);
  await app.createWorker({ concurrency: 300 }).start();
  await Promise.all(handles.map((handle) => handle.result()));
  expect(fences.size).toBe(1);
  expect(started).toEqual(inputs);
});

// Without a bound, 500 such inputs exceed the longest string of Node.js, and the process dies.
test("a large commit may not read much, so a bulk call joins large tasks in pieces", async () => {
  const job = current.defineTask<string>({ name: "job", run: () => {} });
  const store = newStoreIn(server().url);
  await using app = await current.createApp({ store, tasks: [job], payloadBytesMax: "1MiB" });
  const options = (_: string, n: number) => ({ id: `job-${n}` });
  await job.delayMany(Array(100).fill("x".repeat(350_000)), options);
  const refused = Array.from({ length: 100 }, (_, n) => `task/job-${n}#spec`).map((key) => ({
    guards: [keyAbsent(key)],
    writes: [del(key)],
    otherwise: [key],
  }));
  const parts = [...refused, { guards: [], writes: [put("other", VALUE)] }];
  const counted = app.store.commit(parts).then(({ length }) => length);
  await expect(counted).rejects.toMatchObject({ code: "INVALID_COMMIT", applied: "no" });
  expect(await app.store.get("other")).toBeUndefined();
  const handles = await job.delayMany(Array(101).fill(""), options);
  expect(handles.map(({ created }) => created)).toEqual([...Array(100).fill(false), true]);
});

test("a refused part is listed once, since each read and write searches that list", async () => {
  const url = newStoreIn(server().url);
  await using _installed = await openDriverAt(url);
  const schema = new URL(url).searchParams.get("schema");
  const threePresent = "'{0,0,0}', '{a,b,c}', '{1,1,1}', '{0,0,0}'";
  const apply = `${schema}.apply(${threePresent}, '{}', '{}', '{0}', '{a}', '{1}', '{null}')`;
  expect(await server().sql(`select refused from ${apply}`)).toEqual([{ refused: [0] }]);
});
