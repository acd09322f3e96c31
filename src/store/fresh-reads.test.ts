import { expect, test } from "vitest";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { DriverEpochs } from "./epochs.ts";
import { STALE_ANSWERS_MAX, withFreshReads } from "./fresh-reads.ts";
import { createMemoryStorage } from "./memory/index.ts";
import { put } from "./part.ts";
import { PassingStore } from "./passing-store.ts";
import { prefixRange } from "./range.ts";
import type { KeyRange, RangeOptions, Store, WatchBatch, WatchOptions } from "./store.ts";

const ALL = prefixRange("k");
const write = (value: number) => [{ guards: [], writes: [put("k", Uint8Array.of(value))] }];

/** Answers the next `staleReads` reads as of the revision `lagsAt`. */
class LaggingStore extends PassingStore {
  reads = 0;
  staleReads = 0;
  lagsAt = 0;
  ownEpochs: DriverEpochs | undefined;

  override get hasLosslessWatches() {
    return false;
  }

  override get epochs() {
    return this.ownEpochs;
  }

  override range(range: KeyRange, options?: RangeOptions) {
    this.reads += 1;
    const isStale = this.staleReads-- > 0;
    return this.below.range(range, { ...(isStale && { revision: this.lagsAt }), ...options });
  }
}

/** The key has the value 2, and a stale read shows 1. The process has seen neither. */
function setup() {
  const storage = createMemoryStorage({ clock: createVirtualClock() });
  const lagging = new LaggingStore(storage.open());
  storage.commit(write(1));
  lagging.lagsAt = storage.revision;
  storage.commit(write(2));
  const store = withFreshReads(lagging);
  return { storage, lagging, store, value: async () => (await store.get("k"))?.value[0] };
}

test.each<[string, (store: Store) => Promise<unknown>]>([
  ["a read", (store) => store.range(ALL)],
  ["a commit", (store) => store.commit(write(2))],
  [
    "a watch",
    async (store) => {
      for await (const { events } of store.watch(ALL, { after: 1 })) {
        if (events.some((event) => event.type === "put" && event.entry.value[0] === 2)) return;
      }
    },
  ],
])("fresh reads: a read is not older than %s before it", async (_, see) => {
  const { lagging, store, value } = setup();
  await see(store);
  lagging.staleReads = STALE_ANSWERS_MAX - 1;
  expect(await value()).toBe(2);
});

test("fresh reads: a healthy store gets no further read, and the past can be read", async () => {
  const { lagging, store, value } = setup();
  await value();
  const past = await store.range(ALL, { revision: lagging.lagsAt });
  expect(past.entries[0]?.value[0]).toBe(1);
  expect(lagging.reads).toBe(2);
});

test("fresh reads: two wrappers of one store share what they have seen", async () => {
  const { lagging, store, value } = setup();
  expect(withFreshReads(store)).toBe(store);
  await withFreshReads(lagging).range(ALL);
  lagging.staleReads = 1;
  expect(await value()).toBe(2);
});

test("fresh reads: a restored store without epochs fails one read, and then works", async () => {
  const { storage, lagging, value } = setup();
  await value();
  storage.restore(lagging.lagsAt, lagging.lagsAt);
  await expect(value()).rejects.toMatchObject({ code: "STORE_UNAVAILABLE", applied: "no" });
  expect(await value()).toBe(1);
});

test("fresh reads: a long lag of a store without epochs does not pass for a restore", async () => {
  const { lagging, value } = setup();
  await value();
  lagging.staleReads = 2 * STALE_ANSWERS_MAX + 1;
  await expect(value()).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  await expect(value()).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  expect(await value()).toBe(2);
});

test("fresh reads: a process that may only read follows a restore too", async () => {
  const { storage, lagging, value } = setup();
  lagging.commit = () => Promise.reject(new Error("This user may only read."));
  await value();
  storage.restore(lagging.lagsAt, lagging.lagsAt);
  await expect(value()).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  expect(await value()).toBe(1);
});

test("fresh reads: a store with epochs is older only in its next epoch", async () => {
  const { lagging, value } = setup();
  lagging.ownEpochs = new DriverEpochs(async () => {});
  await value();
  lagging.staleReads = Number.POSITIVE_INFINITY;
  await expect(value()).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  await expect(value()).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  const acrossTheRestore = value();
  lagging.ownEpochs.settle("lost", lagging.lagsAt);
  expect(await acrossTheRestore).toBe(1);
});

test("fresh reads: a watch from a revision in the future blocks no read", async () => {
  const { lagging, store, value } = setup();
  lagging.watch = async function* (_: KeyRange, { after }: WatchOptions) {
    yield { revision: after, events: [] };
  };
  for await (const _ of store.watch(ALL, { after: 1_000_000 })) break;
  expect(await value()).toBe(2);
});

test.each<[string, (options: WatchOptions) => WatchBatch[]]>([
  ["a batch without events", () => [{ revision: 3, events: [] }]],
  ["a skip", ({ onSkip }) => onSkip?.(3) ?? []],
])("fresh reads: a read is not older than %s before it", async (_, batchesFor) => {
  const { lagging, store, value } = setup();
  lagging.watch = async function* (_: KeyRange, options: WatchOptions) {
    yield* batchesFor(options);
  };
  for await (const _ of store.watch(ALL, { after: 1, onSkip() {} }));
  lagging.staleReads = 1;
  expect(await value()).toBe(2);
});

test("fresh reads: a read is not older than the start of its epoch", async () => {
  const { lagging, value } = setup();
  lagging.ownEpochs = new DriverEpochs(async () => {});
  lagging.ownEpochs.settle("lost", lagging.lagsAt + 1);
  lagging.staleReads = 1;
  expect(await value()).toBe(2);
});

test("fresh reads: old answers make the driver look for a restore that it has missed", async () => {
  const { lagging, value } = setup();
  lagging.ownEpochs = new DriverEpochs(async () =>
    lagging.ownEpochs?.settle("lost", lagging.lagsAt),
  );
  await value();
  lagging.staleReads = Number.POSITIVE_INFINITY;
  expect(await value()).toBe(1);
});
