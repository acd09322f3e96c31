/**
 * Conformance cases for size limits, which every store driver must pass: a commit at a limit works,
 * and one beyond it is rejected. `refused` asserts that a commit is rejected as invalid and changes
 * nothing.
 */
import assert from "node:assert/strict";
import * as limits from "../limits.ts";
import { del, keyAbsent, keyPresent, type Part, put as putBytes } from "../part.ts";
import { prefixRange } from "../range.ts";
import type { Store } from "../store.ts";
import type { StoreCases } from "./harness.ts";
import { commitPart, contents, numbered, putValue, refused, write, writes } from "./support.ts";

const { KEY_BYTES_MAX, PAGE_BYTES, PART_OPS_MAX, limitsOf } = limits;

/**
 * The limits beyond which a store must refuse a commit. A store that declares none may be a wrapper
 * around any of our drivers, so the highest limits, those of PostgreSQL, are assumed.
 */
function upperLimits(store: Store): limits.AllLimits {
  return store.limits ? limitsOf(store) : limits.POSTGRES_LIMITS;
}

/** A part that brings a commit to exactly `bytes` bytes, with at most two values. */
function partOf(prefix: string, bytes: number): Part {
  const half = Math.floor(bytes / 2);
  const frame = limits.partBytes(writes(putValue(`${prefix}0`, "")));
  return writes(
    putBytes(`${prefix}0`, new Uint8Array(half - frame)),
    putBytes(`${prefix}1`, new Uint8Array(bytes - half - frame)),
  );
}

/** A commit with the most parts and operations allowed. `holds` says whether its guards hold. */
function largest(store: Store, holds: boolean): Part[] {
  return numbered("p", limitsOf(store).commitPartsMax).map((name) => {
    const keys = numbered(`${name}/`, PART_OPS_MAX);
    return {
      guards: keys.map((key) => (holds ? keyAbsent(key) : keyPresent(`${key}-not`))),
      writes: keys.map((key) => putValue(key, "1")),
      otherwise: keys,
    };
  });
}

/** The store's own limits and the common ones: what is allowed works, and more is refused. */
export const limitCases: StoreCases = {
  "limits: the longest key can be written, read, listed and deleted": async (harness) => {
    const { store } = harness;
    const key = "k".repeat(KEY_BYTES_MAX - harness.namespaceBytes);
    const at = await write(store, putValue(key, "1"));
    assert.equal((await store.get(key))?.key, key);
    assert.equal((await store.range(prefixRange("k"))).entries[0]?.key, key);
    const guards = [{ key, is: "unchanged", modRevision: at } as const];
    const { applied } = await commitPart(store, { guards, writes: [del(key)] });
    assert.equal(applied, true);
    assert.equal(await store.get(key), undefined);
  },
  "limits: long keys that differ in their last character are two keys": async (harness) => {
    const { store } = harness;
    const stem = "k".repeat(KEY_BYTES_MAX - harness.namespaceBytes - 1);
    await write(store, putValue(`${stem}1`, "1"), putValue(`${stem}2`, "2"));
    const { entries } = await store.range(prefixRange(stem));
    assert.deepEqual(
      entries.map(({ key }) => key.slice(-1)),
      ["1", "2"],
    );
  },
  "limits: a key that is empty, too long or not printable ASCII is refused": async (harness) => {
    const { store } = harness;
    const long = "k".repeat(KEY_BYTES_MAX - harness.namespaceBytes + 1);
    const keys = ["", long, "a\0", "\n", "a\x7f", "ü", "€", "a\u{1f600}"];
    for (const key of keys) {
      await refused(store, writes(putValue(key, "1")));
      await refused(store, writes(del(key)));
      await refused(store, { guards: [keyAbsent(key)], writes: [putValue("a", "1")] });
      await refused(store, { guards: [], writes: [putValue("a", "1")], otherwise: [key] });
    }
  },
  "limits: the largest value is stored completely": async ({ store }) => {
    const pattern = Uint8Array.from({ length: 251 }, (_, index) => index);
    const value = Buffer.alloc(limitsOf(store).valueBytesMax, pattern);
    await write(store, putBytes("a", value));
    assert.ok(Buffer.from(value).equals((await store.get("a"))?.value ?? new Uint8Array()));
    const { entries } = await store.range(prefixRange("a"));
    assert.ok(Buffer.from(value).equals(entries[0]?.value ?? new Uint8Array()));
  },
  "limits: a value that is too large is refused": async ({ store }) => {
    await refused(
      store,
      writes(putBytes("a", new Uint8Array(upperLimits(store).valueBytesMax + 1))),
    );
  },
  "limits: a page of large values ends at 16 MiB, and no sooner": async ({ store }) => {
    const { valueBytesMax } = limitsOf(store);
    if (valueBytesMax <= limits.VALUE_BYTES_MAX) return;
    const value = new Uint8Array(Math.min(valueBytesMax, PAGE_BYTES / 2 + 1));
    const keys = numbered("k", Math.ceil(PAGE_BYTES / value.length));
    for (const key of keys) await write(store, putBytes(key, value));
    await write(store, putValue("l", "1"));
    const page = await store.range({ start: "k", end: "m" }, { count: true });
    const found = [page.entries.map(({ key }) => key), page.more, page.count];
    assert.deepEqual(found, [keys, true, keys.length + 1]);
  },
  "limits: a commit of most bytes is applied, one byte more is refused": async (harness) => {
    const { store } = harness;
    const bytesMax = limitsOf(store).commitBytesMax - 4 * harness.namespaceBytes;
    const tooMany = upperLimits(store).commitBytesMax - 4 * harness.namespaceBytes + 1;
    await refused(store, partOf("a", 1_000), partOf("b", tooMany - 1_000));
    const results = await store.commit([partOf("a", 1_000), partOf("b", bytesMax - 1_000)]);
    assert.ok(results.every(({ applied }) => applied));
  },
  "limits: the most parts with the most operations are applied together": async ({ store }) => {
    const results = await store.commit(largest(store, true));
    assert.equal(results.length, limitsOf(store).commitPartsMax);
    assert.ok(
      results.every(({ applied, revision }) => applied && revision === results[0]?.revision),
    );
    const { count } = await store.range(prefixRange("p"), { limit: 1, count: true });
    assert.equal(count, results.length * PART_OPS_MAX);
    const again = await store.commit(largest(store, true));
    for (const { applied, reads } of again) {
      assert.equal(applied, false);
      assert.ok(reads.length === PART_OPS_MAX && reads.every((entry) => entry !== undefined));
    }
  },
  "limits: the most parts change nothing if none holds": async ({ store }) => {
    const results = await store.commit(largest(store, false));
    assert.ok(results.every(({ applied, reads }) => !applied && reads.length === PART_OPS_MAX));
    assert.deepEqual(await contents(store), []);
  },
  "limits: a commit without parts or with too many is refused": async ({ store }) => {
    await refused(store);
    const keys = numbered("k", upperLimits(store).commitPartsMax + 1);
    await refused(store, ...keys.map((key) => writes(putValue(key, "1"))));
  },
  "limits: a part without writes is refused": async ({ store }) => {
    await refused(store, { guards: [keyAbsent("a")], writes: [] });
    await refused(store, writes(putValue("a", "1")), { guards: [], writes: [], otherwise: ["b"] });
  },
  "limits: a part with too many guards, writes or reads is refused": async ({ store }) => {
    const keys = numbered("k", PART_OPS_MAX + 1);
    await refused(store, { guards: keys.map(keyAbsent), writes: [putValue("a", "1")] });
    await refused(store, writes(...keys.map((key) => putValue(key, "1"))));
    await refused(store, { guards: [], writes: [putValue("a", "1")], otherwise: keys });
  },
  "limits: a witness that its part does not put is refused": async ({ store }) => {
    await refused(store, { ...writes(putValue("a", "1")), witness: "b" });
    await refused(store, { ...writes(del("a")), witness: "a" });
  },
  "limits: a key that one part writes twice is refused": async ({ store }) => {
    await refused(store, writes(putValue("a", "1"), putValue("a", "2")));
    await refused(store, writes(putValue("a", "1"), del("a")));
    await refused(store, writes(del("a"), del("a")));
  },
  "limits: a key that two parts write is refused": async ({ store }) => {
    await refused(store, writes(putValue("a", "1")), writes(putValue("a", "1")));
    await refused(store, writes(putValue("a", "1")), writes(del("a")));
  },
  "limits: a key that one part writes and another looks at is refused": async ({ store }) => {
    const looking: Part = { guards: [keyAbsent("a")], writes: [putValue("b", "1")] };
    const reading: Part = { guards: [], writes: [putValue("b", "1")], otherwise: ["a"] };
    for (const part of [looking, reading]) {
      await refused(store, part, writes(putValue("a", "1")));
      await refused(store, writes(del("a")), part);
    }
  },
};
