import { expect, onTestFinished, test } from "vitest";
import { TroubledStore } from "../../test/support/troubled-store.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { put } from "../store/part.ts";
import { keyRange, prefixRange } from "../store/range.ts";
import { createSeededRandom } from "../testing/seeded-random.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { NARROW_MAX, NARROW_PER_SECOND_MAX, TopicWatches } from "./topic-watches.ts";

function setup() {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const store = new TroubledStore(storage.open());
  const runtime = { clock, random: createSeededRandom(1) };
  const heard: string[] = [];
  const watches = new TopicWatches<string[]>(store, runtime, {
    name: "test",
    range: prefixRange("k/"),
    rangeOf: keyRange,
    background: true,
    currentRevision: async () => storage.revision,
    apply: (events, { topics }) => {
      for (const { key } of events) for (const list of topics.get(key) ?? []) list.push(key);
    },
  });
  onTestFinished(() => watches.close());
  const listen = (key: string) => {
    watches.add(key, heard);
    return watches.open(key, async () => storage.revision);
  };
  const write = (key: string) =>
    storage.commit([{ guards: [], writes: [put(key, Uint8Array.of())] }]);
  return { clock, store, watches, heard, listen, write };
}

test("topic watches: topics beyond the bound share a watch for as long as they stay", async () => {
  const { clock, store, watches, listen } = setup();
  const keys = Array.from({ length: NARROW_MAX + 5 }, (_, n) => `k/${n}`);
  for (const key of keys) {
    await listen(key);
    await clock.advance(100);
  }
  await clock.advance(60_000);
  expect(store.watches).toEqual([...keys.slice(0, NARROW_MAX), "k/"]);
  await watches.close();
  expect([store.watches, clock.untilNextTimer()]).toEqual([[], undefined]);
});

test("topic watches: each change arrives once, through a burst of topics and after it", async () => {
  const { clock, store, watches, heard, listen, write } = setup();
  await listen("k/early");
  for (let n = 0; n < NARROW_PER_SECOND_MAX; n += 1) {
    await listen(`k/${n}`);
    watches.delete(`k/${n}`, heard);
  }
  await listen("k/late");
  write("k/early");
  await clock.settle();
  write("k/late");
  await clock.settle();
  expect(store.watches).toEqual(["k/early", "k/"]);
  // The wide watch ends before it has delivered this change.
  store.late = "k/";
  write("k/late");
  await clock.settle();
  expect(heard).toEqual(["k/early", "k/late"]);
  await clock.advance(10_000);
  expect(store.watches).toEqual(["k/early", "k/late"]);
  expect(heard).toEqual(["k/early", "k/late", "k/late"]);
});
