/**
 * Conformance cases for what `Store.watch` delivers, which every store driver must pass. A watch
 * yields batches with every change in a key range after a given revision, in order and only once.
 *
 * Each case gets an empty store. `write` commits and returns the revision, `collect` reads a number
 * of events, and `lines` formats them like `12 put a=1`, where 12 is the revision. `alone` marks a
 * case during which nothing else may use the store.
 */
import assert from "node:assert/strict";
import { del } from "../part.ts";
import { keyRange, prefixRange } from "../range.ts";
import type { PartResult, Store, WatchEvent } from "../store.ts";
import { alone, type StoreCases } from "./harness.ts";
import {
  checkBatch,
  collect,
  deletedTogether,
  lines,
  numbered,
  plain,
  putMany,
  putValue,
  revisionOf,
  write,
  writes,
} from "./support.ts";

const everything = prefixRange("");

/** Puts one key this many times and returns the events that a watch must deliver for it. */
async function putTimes(store: Store, times: number): Promise<string[]> {
  const expected: string[] = [];
  for (let iteration = 1; iteration <= times; iteration++) {
    expected.push(`${await write(store, putValue("a", String(iteration)))} put a=${iteration}`);
  }
  return expected;
}

/** What a watch delivers. */
export const watchCases: StoreCases = {
  "watch: each of many watches of single keys gets its own change": async ({ store }) => {
    const keys = Array.from({ length: 60 }, (_, n) => `key/${n}`);
    const start = await write(store, putValue("start", "1"));
    const seen = Promise.all(keys.map((key) => collect(store, keyRange(key), start, 1)));
    // Small and large commits reach a watch in different ways. The last watches go first.
    const expected: string[] = [];
    for (const group of [keys.slice(58), keys.slice(18, 58), keys.slice(0, 18)]) {
      const parts = group.map((key) => writes(putValue(key, "1")));
      const [{ revision }] = (await store.commit(parts)) as [PartResult];
      expected.unshift(...group.map((key) => `${revision} put ${key}=1`));
    }
    assert.deepEqual((await seen).flatMap(lines), expected);
  },

  "watch: it delivers what happened since a past revision": async ({ store }) => {
    const first = await write(store, putValue("a", "1"));
    const second = await write(store, putValue("a", "2"), putValue("b", "1"));
    const third = await write(store, del("a"));
    assert.deepEqual(lines(await collect(store, everything, first, 3)), [
      `${second} put a=2`,
      `${second} put b=1`,
      `${third} delete a`,
    ]);
  },
  "watch: it delivers what happens from now on, and nothing older": async ({ store }) => {
    const now = await write(store, putValue("a", "1"));
    const seen = collect(store, everything, now, 2);
    const first = await write(store, putValue("a", "2"));
    const second = await write(store, del("a"));
    assert.deepEqual(lines(await seen), [`${first} put a=2`, `${second} delete a`]);
  },
  "watch: it continues from the past into the present without gap or repetition": async ({
    store,
  }) => {
    const before = await revisionOf(store);
    const past = await putTimes(store, 50);
    const seen = collect(store, everything, before, 100);
    const present = await putTimes(store, 50);
    assert.deepEqual(lines(await seen), [...past, ...present]);
  },
  "watch: after a future revision it delivers only later changes, or refuses": alone(
    async ({ store }) => {
      const now = await revisionOf(store);
      const seen = collect(store, everything, now + 2, 1).catch((error) => {
        assert.equal(error.code, "HISTORY_LOST");
        return undefined;
      });
      for (const value of ["1", "2", "3"]) await write(store, putValue("a", value));
      const events = await seen;
      if (events !== undefined) assert.deepEqual(lines(events), [`${now + 3} put a=3`]);
    },
  ),
  "watch: a put has its complete entry, a delete its key and revision": async ({ store }) => {
    const { id } = await store.grant(60_000);
    const before = await revisionOf(store);
    const first = await write(store, putValue("a", "1"));
    const second = await write(store, putValue("a", "2", id));
    const third = await write(store, del("a"));
    const fourth = await write(store, putValue("a", "3"));
    const events = await collect(store, everything, before, 4);
    const entry = { key: "a", createRevision: first, lease: undefined };
    assert.deepEqual(
      events.map((event) => (event.type === "put" ? plain(event.entry) : event)),
      [
        { ...entry, value: "1", modRevision: first, version: 1 },
        { ...entry, value: "2", modRevision: second, version: 2, lease: id },
        { type: "delete", key: "a", modRevision: third },
        { ...entry, value: "3", createRevision: fourth, modRevision: fourth, version: 1 },
      ],
    );
    assert.ok(events.every((event) => event.type === "delete" || event.entry.key === event.key));
    await store.revoke(id);
  },
  "watch: it delivers its range and nothing else": async ({ store }) => {
    const before = await revisionOf(store);
    const first = await write(
      store,
      putValue("a", "1"),
      putValue("b/1", "1"),
      putValue("b/2", "1"),
      putValue("b0", "1"),
    );
    await write(store, putValue("c", "1"));
    const last = await write(store, del("a"), del("b/1"), putValue("b", "1"));
    assert.deepEqual(lines(await collect(store, prefixRange("b/"), before, 3)), [
      `${first} put b/1=1`,
      `${first} put b/2=1`,
      `${last} delete b/1`,
    ]);
    assert.deepEqual(lines(await collect(store, keyRange("b"), before, 1)), [`${last} put b=1`]);
    const head = collect(store, { start: "", end: "b" }, before, 2);
    assert.deepEqual(lines(await head), [`${first} put a=1`, `${last} delete a`]);
  },
  "watch: deleting an absent key is not delivered": async ({ store }) => {
    const before = await revisionOf(store);
    const first = await write(store, del("a"), putValue("b", "1"));
    await write(store, del("a"));
    const second = await write(store, putValue("b", "2"));
    assert.deepEqual(lines(await collect(store, everything, before, 2)), [
      `${first} put b=1`,
      `${second} put b=2`,
    ]);
  },
  "watch: keys of a revoked lease are deleted together": async ({ store }) => {
    const { id } = await store.grant(60_000);
    const at = await write(store, ...numbered("k", 10).map((key) => putValue(key, "1", id)));
    const seen = collect(store, everything, at, 1);
    await store.revoke(id);
    assert.deepEqual(deletedTogether(await seen), numbered("k", 10));
  },
  "watch: a revision of many events comes in one batch": async ({ store }) => {
    const before = await revisionOf(store);
    const live = collect(store, everything, before, 1);
    await putMany(store, numbered("k", 3_000), "1");
    assert.equal((await live).length, 3_000);
    assert.equal((await collect(store, everything, before, 1)).length, 3_000);
  },
  "watch: a revision of many bytes comes in one batch": async ({ store }) => {
    const before = await revisionOf(store);
    const live = collect(store, everything, before, 1);
    const large = "x".repeat(300_000);
    await write(store, ...numbered("k", 4).map((key) => putValue(key, large)));
    await write(store, ...numbered("k", 4).map((key) => putValue(key, large)));
    assert.equal((await live).length % 4, 0);
    const past = await collect(store, everything, before, 8);
    assert.equal(past.length, 8);
    assert.ok(past.every((event) => event.type === "put" && event.entry.value.length === 300_000));
  },
  "watch: several see the same": async (harness) => {
    const other = await harness.another();
    const before = await revisionOf(harness.store);
    const watches = [harness.store, harness.store, other, other].map((store) =>
      collect(store, prefixRange("a"), before, 60),
    );
    for (const key of numbered("a", 30)) {
      await harness.store.commit([writes(putValue(key, "1")), writes(putValue(`a/${key}`, "1"))]);
      await write(harness.store, putValue("b", "1"));
    }
    const [first, ...others] = (await Promise.all(watches)).map(lines);
    assert.equal(first?.length, 60);
    for (const seen of others) assert.deepEqual(seen, first);
  },
  "watch: many at once each see their own": async ({ store }) => {
    const before = await revisionOf(store);
    const keys = numbered("k", 60);
    const watches = keys.map((key) => collect(store, keyRange(key), before, 1));
    await Promise.all(keys.map((key) => write(store, putValue(key, key))));
    const seen = (await Promise.all(watches)).map((events) => events.map(({ key }) => key));
    assert.deepEqual(
      seen,
      keys.map((key) => [key]),
    );
  },
  "watch: a quiet range finally gets its change": async ({ store }) => {
    const before = await revisionOf(store);
    const seen = collect(store, prefixRange("quiet"), before, 1);
    for (let iteration = 0; iteration < 100; iteration++)
      await write(store, putValue("loud", String(iteration)));
    const at = await write(store, putValue("quiet", "1"));
    assert.deepEqual(lines(await seen), [`${at} put quiet=1`]);
  },
  "watch: a slow consumer misses nothing": async ({ store }) => {
    const before = await revisionOf(store);
    const events: WatchEvent[] = [];
    let position = before;
    const written = await putTimes(store, 1);
    for await (const batch of store.watch(everything, { after: before })) {
      checkBatch(batch, position);
      position = batch.revision;
      events.push(...batch.events);
      if (events.length === 400) break;
      written.push(...(await putTimes(store, Math.min(40, 400 - written.length))));
    }
    assert.deepEqual(lines(events), written);
  },
  "watch: it may be resumed from any batch": async ({ store }) => {
    const before = await revisionOf(store);
    const writing = putTimes(store, 100);
    const events: WatchEvent[] = [];
    let position = before;
    for (let resumed = 0; events.length < 100; resumed++) {
      assert.ok(resumed < 1_000, "the watch does not go on");
      for await (const batch of store.watch(everything, { after: position })) {
        checkBatch(batch, position);
        position = batch.revision;
        events.push(...batch.events);
        break;
      }
    }
    assert.deepEqual(lines(events), await writing);
  },
};
