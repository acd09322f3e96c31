import { array, asyncProperty, assert as check, constantFrom, integer, string } from "fast-check";
import { expect, test } from "vitest";
import { extent } from "../../test/support/extent.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { createMemoryStorage } from "./memory/index.ts";
import { PageReader, type RangeSource } from "./page-reader.ts";
import { del, put, type Write } from "./part.ts";
import { afterKey, type KeyRange, prefixRange } from "./range.ts";
import type { Entry, RangePage } from "./store.ts";

const NOTHING = new Uint8Array();

function openStore(keys: readonly string[]) {
  const storage = createMemoryStorage({ clock: createVirtualClock() });
  const write = (...writes: Write[]) => storage.commit([{ guards: [], writes }]);
  for (const key of new Set(keys)) write(put(key, NOTHING));
  return { storage, store: storage.open(), write };
}

/** All pages of a range, in order. */
async function pagesOf(source: RangeSource, range: KeyRange, limit: number): Promise<RangePage[]> {
  const pages: RangePage[] = [];
  for (let { start } = range; ;) {
    const page = await source.range({ start, end: range.end }, { limit });
    pages.push(page);
    if (!page.more) return pages;
    start = afterKey(page.entries.at(-1)?.key ?? "");
  }
}

test("pages: they equal those of the store itself, whatever the keys", async () => {
  const text = string({ unit: constantFrom(..." /0159:AMZ_amz~"), maxLength: 8 });
  const key = text.map((end) => `k${end}`);
  await check(
    asyncProperty(
      array(key, { maxLength: 60 }),
      text,
      integer({ min: 1, max: 9 }),
      async (...given) => {
        const [keys, prefix, limit] = given;
        const { store } = openStore(keys);
        for (const range of [
          prefixRange(""),
          prefixRange(`k${prefix}`),
          { start: prefix, end: "kM" },
        ]) {
          const wanted = await pagesOf(store, range, limit);
          expect(await pagesOf(new PageReader(store), range, limit)).toEqual(wanted);
          // The second time, the start of the range is known.
          expect(await pagesOf(new PageReader(store), range, limit)).toEqual(wanted);
        }
      },
    ),
    { numRuns: extent(30, 150) },
  );
});

test("pages: each shows one revision, also when its keys are read in several steps", async () => {
  const keys = ["k/node-1", "k/node-5", "k/z"];
  const { store, storage, write } = openStore(keys);
  const asked: string[] = [];
  const busy: RangeSource = {
    range: async (range, options) => {
      const page = await store.range(range, options);
      asked.push(range.start);
      write(del("k/node-5"), put("k/z", new Uint8Array([1])));
      return page;
    },
  };
  const { revision } = storage;
  const page = await new PageReader(busy).range({ start: "k/node-1", end: "l" }, { limit: 3 });
  expect(asked.length).toBeGreaterThan(1);
  expect(page).toEqual(await store.range({ start: "k/node-1", end: "l" }, { limit: 3, revision }));
});

test("pages: a range that has become short takes one read again", async () => {
  const keys = Array.from({ length: 20 }, (_, n) => `k/a-long-name-of-a-limit/${1_000 + n}`);
  const { store, write } = openStore(keys);
  let reads = 0;
  const counted: RangeSource = {
    range: (range, options) => {
      reads += 1;
      return store.range(range, options);
    },
  };
  const firstPage = () => new PageReader(counted).range(prefixRange("k/"), { limit: 5 });
  await firstPage();
  write(...keys.slice(1).map(del));
  await firstPage();
  reads = 0;
  expect((await firstPage()).entries).toHaveLength(1);
  expect(reads).toBe(1);
});

test("pages: after large entries a read asks for fewer, and the page is the same", async () => {
  const keys = Array.from({ length: 300 }, (_, n) => `k/${1_000 + n}`);
  const { store, write } = openStore(keys);
  for (const key of keys.slice(0, 200)) write(put(key, new Uint8Array(100_000)));
  const sizes: number[] = [];
  const measured: RangeSource = {
    range: async (range, options) => {
      const page = await store.range(range, options);
      sizes.push(page.entries.reduce((sum, { value }) => sum + value.byteLength, 0));
      return page;
    },
  };
  const range = prefixRange("k/");
  const reader = new PageReader(measured);
  const first = await reader.range(range, { limit: 60 });
  expect(first).toEqual(await store.range(range, { limit: 60 }));
  sizes.length = 0;
  const start = afterKey(first.entries.at(-1)?.key ?? "");
  const rest = await reader.range({ ...range, start });
  expect(rest).toEqual(await store.range({ ...range, start }));
  expect(rest.entries).toHaveLength(240);
  expect(Math.max(...sizes)).toBeLessThan(5_000_000);
});

test("pages: one of very large entries ends early and says that there is more", {
  tags: "long",
}, async () => {
  const keys = Array.from({ length: 80 }, (_, n) => `k/${1_000 + n}`);
  const { store, write } = openStore(keys);
  for (const key of keys) write(put(key, new Uint8Array(1_000_000)));
  const reader = new PageReader(store);
  await reader.range(prefixRange("k/"), { limit: 1 });
  const pages = await pagesOf(reader, prefixRange("k/"), 1_000);
  expect(pages.length).toBeGreaterThan(1);
  expect(pages.flatMap(({ entries }) => entries.map(({ key }) => key))).toEqual(keys);
});

/** Counts the keys between the ends of each read, which etcd's index has to visit. */
class Visited implements RangeSource {
  readonly #keys: readonly string[];
  count = 0;
  reads = 0;

  constructor(keys: readonly string[]) {
    this.#keys = keys.toSorted();
  }

  async range(range: KeyRange, { limit = 1_000 } = {}): Promise<RangePage> {
    const [from, to] = [this.#positionOf(range.start), this.#positionOf(range.end)];
    this.count += to - from;
    this.reads += 1;
    const keys = this.#keys.slice(from, Math.min(to, from + limit));
    const entries = keys.map((key) => ({ key, value: NOTHING }) as Entry);
    return { entries, revision: 1, more: to - from > limit };
  }

  #positionOf(key: string): number {
    let [low, high] = [0, this.#keys.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#keys[middle] ?? "") < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

const ulid = (ms: number) => `01J1${String(ms).padStart(6, "0")}${"Q7".repeat(8)}`;
const KINDS: Readonly<Record<string, (n: number) => string>> = {
  "generated ids": (n) => `task/${ulid(n)}#spec`,
  "ids in groups": (n) => `task/node-${n % 50}/${ulid(n)}#spec`,
  numbers: (n) => `task/order-${n}#spec`,
  "dead letters": (n) => `failed/mail/${1_800_000_000_000 + n * 40}/${ulid(n)}`,
};

test.each(Object.entries(KINDS))(
  "pages: each page of a long list costs about what it returns: %s",
  async (_, keyOf) => {
    const keys = Array.from({ length: 10_000 }, (_, n) => keyOf(n));
    const store = new Visited(keys);
    const range = prefixRange(keyOf(0).slice(0, keyOf(0).indexOf("/") + 1));
    await pagesOf(new PageReader(store), range, 50);
    // Reading the whole list for each page would visit 1,000,000.
    expect(store.count).toBeLessThan(100_000);
    expect(store.reads).toBeLessThan(1_500);
  },
);

test("pages: skipping the rest of a group takes few reads, however long its keys are", async () => {
  const store = new Visited(Array.from({ length: 100 }, (_, n) => `ready/mail/0/5${ulid(n)}`));
  const reader = new PageReader(store);
  await reader.range(prefixRange("ready/"), { limit: 20 });
  store.reads = 0;
  const rest = { start: prefixRange("ready/mail/").end, end: prefixRange("ready/").end };
  expect(await reader.range(rest, { limit: 20 })).toMatchObject({ entries: [], more: false });
  expect(store.reads).toBeLessThanOrEqual(3);
});
