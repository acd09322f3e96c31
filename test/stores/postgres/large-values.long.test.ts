/** The log refers to large values, and no reader can tell. */

import { createHash } from "node:crypto";
import { join } from "node:path";
import * as fc from "fast-check";
import { beforeAll, expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { del, put } from "../../../src/store/part.ts";
import { LARGE_BYTES } from "../../../src/store/postgres/sql/large-values.ts";
import { keyRange } from "../../../src/store/range.ts";
import type { Entry, Revision, Store } from "../../../src/store/store.ts";
import { POSTGRES_VERSIONS } from "../../support/extent.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { buildRelease } from "../../support/releases.ts";
import { putText } from "./support.ts";

const BEYOND_ALL_KEYS = { start: "", end: "\uffff" };
const CHANGE = fc.record({
  key: fc.constantFrom("a", "b", "c"),
  bytes: fc.constantFrom(null, 0, 10, LARGE_BYTES - 1, LARGE_BYTES, 30_000),
  isLeased: fc.boolean(),
});
const COMMIT = fc.uniqueArray(CHANGE, { minLength: 1, selector: ({ key }) => key });

let old: typeof current;
beforeAll(async () => {
  old = await import(join(await buildRelease("0.3.0"), "dist/index.js"));
});

function noise(outputLength: number, seed: unknown): Buffer {
  return createHash("shake256", { outputLength }).update(String(seed)).digest();
}

function asText(entries: Iterable<Entry>) {
  return [...entries]
    .map((entry) => ({ ...entry, value: Buffer.from(entry.value).toString("base64") }))
    .sort((one, other) => one.key.localeCompare(other.key));
}

/** The entries after each revision, as they were read right then. */
type States = Map<Revision, readonly Entry[]>;

async function writeSome(store: Store, seed: number, states: States): Promise<void> {
  const note = async () => {
    const { revision, entries } = await store.range(BEYOND_ALL_KEYS);
    states.set(revision, entries);
  };
  const { id } = await store.grant(300_000);
  for (const changes of await fc.sample(COMMIT, { seed, numRuns: 20 })) {
    const writes = changes.map(({ key, bytes, isLeased }) =>
      bytes === null
        ? del(key)
        : put(key, noise(bytes, key + states.size), isLeased ? id : undefined),
    );
    await store.commit([{ guards: [], writes }]);
    await note();
  }
  await store.revoke(id);
  await note();
}

async function expectHistory(store: Store, states: States, from: Revision): Promise<void> {
  for (const [revision, entries] of [...states].filter(([each]) => each >= from)) {
    const page = await store.range(BEYOND_ALL_KEYS, { revision, count: true });
    expect([asText(page.entries), page.count]).toEqual([asText(entries), entries.length]);
    const one = await store.range(keyRange("b"), { revision, limit: 1 });
    expect(asText(one.entries)).toEqual(asText(entries.filter(({ key }) => key === "b")));
  }
  const replayed = new Map(states.get(from)?.map((entry) => [entry.key, entry]));
  for await (const { revision, events } of store.watch(BEYOND_ALL_KEYS, { after: from })) {
    for (const [index, event] of events.entries()) {
      if (event.type === "put") replayed.set(event.key, event.entry);
      else replayed.delete(event.key);
      if (events[index + 1]?.modRevision === event.modRevision) continue;
      expect(asText(replayed.values())).toEqual(asText(states.get(event.modRevision) ?? []));
    }
    if (revision === Math.max(...states.keys())) break;
  }
}

test.each(POSTGRES_VERSIONS)("on %i, both releases read the same history", async (version) => {
  await using server = await startPostgres({ fsync: "off" }, version);
  const states: States = new Map();
  await using previous = await old.openStore(server.url);
  await writeSome(previous, 1, states);
  await using store = await current.openStore(server.url);
  await writeSome(store, 2, states);
  await writeSome(previous, 3, states);
  const revisions = [...states.keys()];
  for (const from of [0, 30, -5].map((index) => Number(revisions.at(index)))) {
    await store.upkeep?.compact(from);
    await expectHistory(store, states, from);
    await expectHistory(previous, states, from);
  }
  await store.commit([{ guards: [], writes: ["a", "b", "c"].map((key) => del(key)) }]);
  await previous.upkeep?.compact((await store.range(BEYOND_ALL_KEYS)).revision);
  expect(await server.sql("select key from etask.entries")).toEqual([
    { key: Buffer.from("\x7fsecret") },
  ]);
});

test("a large value goes into the WAL once, until it is compacted", async () => {
  await using server = await startPostgres({ full_page_writes: "off", autovacuum: "off" });
  await using store = await current.openStore(server.url);
  const position = async () =>
    Number((await server.sql("select pg_current_wal_insert_lsn() - '0/0' as at"))[0]?.at);
  const before = await position();
  await store.commit([{ guards: [], writes: [put("a", noise(500_000, 1))] }]);
  await putText(store, "a");
  await store.upkeep?.compact(await putText(store, "b"));
  expect((await position()) - before).toBeLessThan(1.3 * 500_000);
});

test("a view shows a large task whose removal is not durable yet", async () => {
  await using server = await startPostgres();
  const job = current.defineTask({ name: "job", run: (_text: string) => {} });
  const input = noise(20_000, 1).toString("hex");
  const app = await current.createApp({ store: server.url, tasks: [job], logger: false });
  await job.delay(input, { id: "a" }).finally(() => app.close());
  await server.sql("select etask.write(etask.lock(), '{task/a#spec}', null, null)");
  expect(await server.sql("select id, input from etask.tasks")).toEqual([{ id: "a", input }]);
});
