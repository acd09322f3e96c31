import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { systemClock } from "../../base/time/clock.ts";
import { createSeededRandom } from "../../testing/seeded-random.ts";
import { del, put } from "../part.ts";
import { inRange, type KeyRange, keyRange, prefixRange } from "../range.ts";
import type { Revision } from "../store.ts";
import { openDirectory } from "./directory.ts";
import { type EmbeddedStore, openEmbeddedStore } from "./embedded-store.ts";
import { Past } from "./past.ts";
import { rangeQuery } from "./reading.ts";
import { closeDataFile, snapshot, type Tables } from "./tables.ts";

const VALUE_BYTES = 4_000;
const STEP_BYTES = 1_048_576;

let directory: string;
let store: EmbeddedStore;
let tables: Tables;
/** The keys at some revisions, with the markers of their values. */
let moments: Map<Revision, ReadonlyMap<string, number>>;
const present = new Map<string, number>();
const random = createSeededRandom(7);
const below = (count: number) => Math.floor(random.next() * count);

beforeEach(async () => {
  directory = join(mkdtempSync(join(tmpdir(), "etask-")), "store");
  store = await openEmbeddedStore({ directory, inline: true });
  tables = openDirectory(directory, random);
  moments = new Map();
  present.clear();
});

afterEach(async () => {
  await closeDataFile(tables);
  await store.close();
  rmSync(join(directory, ".."), { recursive: true });
});

/** Writes, rewrites and deletes some keys at each of so many revisions, and notes each tenth. */
async function change(revisions: number): Promise<void> {
  for (let n = 0; n < revisions; n += 1) {
    const keys = new Set(Array.from({ length: 8 }, () => `${"ab"[below(2)]}${below(300)}`));
    const writes = [...keys].map((key) => {
      if (present.has(key) && below(2) === 0) {
        present.delete(key);
        return del(key);
      }
      const mark = below(256);
      present.set(key, mark);
      return put(key, new Uint8Array(VALUE_BYTES).fill(mark));
    });
    const [result] = await store.commit([{ guards: [], writes }]);
    if (n % 10 === 0) moments.set(result?.revision ?? 0, new Map(present));
  }
}

const RANGES: readonly KeyRange[] = [
  prefixRange(""),
  prefixRange("a"),
  prefixRange("b1"),
  { start: "a2", end: "b2" },
  ...["a7", "b70", "nothing"].map(keyRange),
];

/** Reads ranges of all moments, and compares them with what was noted then. */
async function compare(past: Pick<Past, "range">): Promise<void> {
  for (const [revision, noted] of moments) {
    for (const range of RANGES) {
      const limit = below(2) === 0 ? 1_000 : 1 + below(20);
      const count = below(2) === 0;
      const keys = [...noted.keys()].filter((key) => inRange(range, key)).sort();
      const page = await past.range(rangeQuery(range, { revision, limit, count }));
      const found = page.entries.map(({ key, value }) => [key, value.length, value[0]]);
      const expected = keys.slice(0, limit).map((key) => [key, VALUE_BYTES, noted.get(key)]);
      expect(found).toEqual(expected);
      expect([page.more, page.count]).toEqual([
        keys.length > limit,
        count ? keys.length : undefined,
      ]);
    }
  }
}

const readFrom =
  (from: Tables) =>
  <T>(read: (tables: Tables) => T): T =>
    snapshot(from, () => read(from));

test("past: each range is as it was, also while more is written, and without memory", async () => {
  const past = new Past(readFrom(tables), systemClock);
  const forgetful = new Past(readFrom(tables), systemClock, 1);
  for (const revisions of [30, 1, 20]) {
    await change(revisions);
    await compare(past);
    await compare(forgetful);
  }
  past.close();
  forgetful.close();
});

test("past: all ranges of a revision take one walk through the log, in short steps", {
  tags: "long",
}, async () => {
  await change(100);
  const steps: number[] = [];
  let bytes = 0;
  const log = Object.create(tables.log, {
    getRange: {
      value: function* (options: object) {
        for (const record of tables.log.getRange(options)) {
          bytes += record.value.byteLength;
          yield record;
        }
      },
    },
  });
  const read = readFrom({ ...tables, log });
  const past = new Past((act) => {
    const [before, result] = [bytes, read(act)];
    steps.push(bytes - before);
    return result;
  }, systemClock);
  const [revision = 0] = moments.keys();
  for (let n = 0; n < 200; n += 1) {
    await past.range(rangeQuery(prefixRange(`a${n}`), { revision, limit: 10 }));
  }
  past.close();
  let whole = 0;
  for (const { value } of tables.log.getRange({})) whole += value.byteLength;
  expect(whole).toBeGreaterThan(3 * STEP_BYTES);
  // The first read tried whether little had changed, and each step reads a record too many.
  expect(bytes).toBeLessThan(1.1 * whole);
  expect(Math.max(...steps)).toBeLessThan(1.1 * STEP_BYTES);
});
