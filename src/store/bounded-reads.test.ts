import { expect, test } from "vitest";
import { readBounded, readInBatches } from "./bounded-reads.ts";
import { createMemoryStorage } from "./memory/index.ts";
import { put } from "./part.ts";
import { PassingStore } from "./passing-store.ts";
import { type KeyRange, keyRange, unlessTooLarge } from "./range.ts";
import type { RangeOptions, Store } from "./store.ts";

const LARGE = new Uint8Array(8 * 1_048_576);
const SMALL = new Uint8Array(100);

class CountingStore extends PassingStore {
  reads = 0;
  withholds = false;

  override async range(range: KeyRange, options?: RangeOptions) {
    this.reads += 1;
    const page = await super.range(range, options);
    return this.withholds ? unlessTooLarge(page, options) : page;
  }
}

async function storeWith(values: readonly Uint8Array[]) {
  const store = new CountingStore(createMemoryStorage().open());
  const keys = values.map((_, index) => `key/${index}`);
  for (const [index, value] of values.entries()) {
    await store.commit([{ guards: [], writes: [put(`key/${index}`, value)] }]);
  }
  return { store, keys };
}

async function sizeAt(key: string, store: Store): Promise<number | undefined> {
  return (await store.range(keyRange(key))).entries[0]?.value.length;
}

test("small items are read once, many at a time, and make one batch", async () => {
  const { store, keys } = await storeWith(Array(40).fill(SMALL));
  const batches = readInBatches(store, keys, sizeAt);
  const first = batches.next();
  expect(store.reads).toBe(16);
  expect((await first).value).toEqual(Array(40).fill(100));
  expect((await batches.next()).done).toBe(true);
  expect(store.reads).toBe(40);
});

test.each([
  ["a withheld page", true, sizeAt],
  ["a delivered page", false, sizeAt],
  ["an entry", false, async (key: string, store: Store) => (await store.get(key))?.value.length],
])("one item at a time holds a large value, after %s", async (_, withholds, read) => {
  const values = Array.from({ length: 18 }, (_, index) => (index % 3 === 1 ? LARGE : SMALL));
  const { store, keys } = await storeWith(values);
  store.withholds = withholds;
  const holders: number[] = [];
  let holding = 0;
  const sizes = await readBounded(store, keys, async (key, own) => {
    const size = await read(key, own);
    if (size !== LARGE.length) return size;
    holding += 1;
    holders.push(holding);
    await store.get("other");
    holding -= 1;
    return size;
  });
  expect(sizes).toEqual(values.map(({ length }) => length));
  expect(holders).toEqual(Array(6).fill(1));
});

test("a batch ends at 16 MiB, and items that wait end with their reader", async () => {
  const { store, keys } = await storeWith(Array(6).fill(LARGE));
  const reads: Promise<unknown>[] = [];
  const read = (key: string, own: Store) => {
    const size = sizeAt(key, own);
    reads.push(size.catch(() => "ended"));
    return size;
  };
  for await (const batch of readInBatches(store, keys, read)) {
    expect(batch).toHaveLength(2);
    break;
  }
  expect((await Promise.all(reads)).slice(2)).toEqual(Array(4).fill("ended"));
});

test("the failure of a later item is thrown", async () => {
  const { store, keys } = await storeWith([SMALL, SMALL, SMALL]);
  const read = (key: string, own: Store) =>
    key === keys[1] ? Promise.reject(new Error("Broken")) : sizeAt(key, own);
  await expect(readBounded(store, keys, read)).rejects.toThrow("Broken");
});
