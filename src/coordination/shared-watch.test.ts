import { expect, onTestFinished, test } from "vitest";
import { createMemoryStorage } from "../store/memory/index.ts";
import { put } from "../store/part.ts";
import { PassingStore } from "../store/passing-store.ts";
import { prefixRange } from "../store/range.ts";
import type { Store } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { createSeededRandom } from "../testing/seeded-random.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { SharedWatch } from "./shared-watch.ts";

class ObservedStore extends PassingStore {
  /** The revision after which each watch began. */
  readonly starts: number[] = [];
  /** The store's revision after a restore. */
  restoredAt = Number.POSITIVE_INFINITY;

  override async *watch(...[range, options]: Parameters<Store["watch"]>) {
    this.starts.push(options.after);
    if (options.after > this.restoredAt) throw new HistoryLostError("Restored.", 0);
    yield* super.watch(range, options);
  }
}

function setup() {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const store = new ObservedStore(storage.open());
  const runtime = { clock, random: createSeededRandom(1) };
  const heard: (string | number)[] = [];
  const watch: SharedWatch<(key: string) => void> = new SharedWatch(store, runtime, {
    name: "test",
    range: prefixRange("k/"),
    background: true,
    currentRevision: async () => storage.revision,
    apply: (events) => {
      for (const { key } of events) for (const hear of watch.topics.get("all") ?? []) hear(key);
    },
    skipped: (revision) => void heard.push(revision),
  });
  onTestFinished(() => watch.close());
  return {
    clock,
    storage,
    store,
    watch,
    heard,
    hear: (key: string) => void heard.push(key),
    write: (key: string) => storage.commit([{ guards: [], writes: [put(key, Uint8Array.of())] }]),
  };
}

test("shared watch: listeners may leave during a delivery, and the last one stops it", async () => {
  const { clock, storage, watch, heard, hear, write } = setup();
  const leaving = () => watch.delete("all", leaving);
  for (const listener of [leaving, hear]) watch.add("all", listener);
  watch.start(storage.revision);
  write("k/a");
  await clock.settle();
  expect([heard, watch.isRunning]).toEqual([["k/a"], true]);
  watch.add("all", leaving);
  watch.delete("all", hear);
  write("k/b");
  await clock.settle();
  expect([heard, watch.isRunning]).toEqual([["k/a"], false]);
});

test("shared watch: it does not open for a listener that has left meanwhile", async () => {
  const { store, watch, hear } = setup();
  const found = Promise.withResolvers<number>();
  watch.add("all", hear);
  const opening = watch.open(() => found.promise);
  watch.delete("all", hear);
  found.resolve(1);
  await opening;
  expect([store.starts, watch.isRunning]).toEqual([[], false]);
});

test.each(["compaction", "restore"])("shared watch: reports the gap of a %s", async (cause) => {
  const { clock, storage, store, watch, heard, hear, write } = setup();
  const first = storage.revision;
  for (const key of ["k/a", "k/b", "k/c"]) write(key);
  const newest = storage.revision;
  if (cause === "compaction") storage.compact(newest);
  else store.restoredAt = newest;
  watch.add("all", hear);
  watch.start(cause === "compaction" ? first : newest + 100);
  await clock.settle();
  write("k/d");
  await clock.settle();
  expect([heard, watch.position]).toEqual([[newest, "k/d"], storage.revision]);
});
