import * as fc from "fast-check";
import { expect, test } from "vitest";
import { extent } from "../../../../test/support/extent.ts";
import { systemClock } from "../../../base/time/clock.ts";
import { enqueuePart } from "../../../broker/enqueue/enqueue.ts";
import { createMemoryStorage } from "../../../store/memory/index.ts";
import type { KeyRange, Store } from "../../../store/store.ts";
import { QUEUE_SHARDS, shardOf, shardRange } from "../../../task/keys/ready-keys.ts";
import { encodeRecord, type SpecRecord } from "../../../task/records/records.ts";
import { createSeededRandom } from "../../../testing/seeded-random.ts";
import { readReady } from "../read-ready.ts";
import { ShardSearch, type ShardToRead } from "./shard-search.ts";

const random = createSeededRandom(1);

/** Tasks of a queue in one shard. */
interface Some {
  readonly queue: string;
  readonly shard: number;
  readonly count: number;
}

function specsOf({ queue, shard, count }: Some): SpecRecord[] {
  return Array.from({ length: count }, () => {
    let id = random.hex(12);
    while (shardOf(id) !== shard) id = random.hex(12);
    return { id, name: "n", queue, priority: 5, createdAt: 1 };
  });
}

function setup(some: readonly Some[], readMs = (_: KeyRange) => 0) {
  const storage = createMemoryStorage();
  const specs = some.flatMap(specsOf);
  const sequence = "01ARZ3NDEKTSV4RRFFQ69G5";
  for (const [index, spec] of specs.entries()) {
    const placed = { ...spec, sequence: sequence + String(index).padStart(3, "0") };
    storage.commit([enqueuePart(placed, encodeRecord(placed))]);
  }
  const inner = storage.open();
  let elapsedMs = 0;
  const clock = { ...systemClock, monotonic: () => elapsedMs };
  let reads = 0;
  const range: Store["range"] = async (...given) => {
    reads += 1;
    elapsedMs += readMs(given[0]);
    return inner.range(...given);
  };
  const search = new ShardSearch({ range } as Store, clock);
  return {
    reads: () => reads,
    find: async (shards: readonly ShardToRead[]) => {
      const entries = (await search.heads(shards)).flatMap((head) => head.entries);
      return entries.map((entry) => String(readReady(entry)?.record.id));
    },
    known: specs,
  };
}

function shardOfQueue(queue: string, shard: number): ShardToRead {
  return { queue, shard, ...shardRange(queue, shard) };
}

function shardsOf(...queues: string[]): ShardToRead[] {
  return queues.flatMap((queue) =>
    Array.from({ length: QUEUE_SHARDS }, (_, shard) => shardOfQueue(queue, shard)),
  );
}

test("search: one read says that nothing waits in 80 shards", async () => {
  const { find, reads } = setup([]);
  const queues = Array.from("abcdefghij");
  expect(await find(shardsOf(...queues))).toEqual([]);
  expect(reads()).toBe(1);
});

test("search: what waits in a queue between costs one read more", async () => {
  const { find, reads, known } = setup([
    { queue: "b", shard: 0, count: 200 },
    { queue: "b", shard: 5, count: 200 },
    { queue: "c", shard: 7, count: 1 },
  ]);
  expect(await find(shardsOf("a", "c"))).toEqual([known.at(-1)?.id]);
  expect(reads()).toBe(2);
});

test.each([
  ["helps", ({ start, end }: KeyRange) => (start < "ready/b" && end > "ready/c" ? 100 : 0), 3],
  ["does not help", () => 100, 1],
])("search: after two slow ones, each read covers one queue, which %s", async (_, ms, then) => {
  const { find, reads } = setup([], ms);
  for (const expected of [1, 1, 3, then]) {
    const before = reads();
    await find(shardsOf("a", "b", "c"));
    expect(reads() - before).toBe(expected);
  }
});

test("search: no shard hides what can be run in another, whatever else waits there", async () => {
  const some = fc.record({
    queue: fc.constantFrom("a", "a-b", "b", "c"),
    shard: fc.integer({ min: 0, max: QUEUE_SHARDS - 1 }),
    count: fc.constantFrom(1, 3, 150),
  });
  await fc.assert(
    fc.property(fc.array(some, { maxLength: 6 }), async (all) => {
      const { find, known } = setup(all);
      const positions = new Map(known.map(({ id, queue }) => [id, `${queue}/${shardOf(id)}`]));
      const found = await find(shardsOf("a", "a-b", "b", "c"));
      const seen = new Set(found.map((id) => positions.get(id)));
      expect(seen).toEqual(new Set(positions.values()));
    }),
    { numRuns: extent(10, 40) },
  );
});

test("search: a cached page does not keep the response that it came in", async () => {
  const shard = shardOfQueue("a", 0);
  const value = new Uint8Array(65_536).subarray(0, 2);
  const entry = { key: `${shard.start}x`, value, createRevision: 1, modRevision: 1, version: 1 };
  const range: Store["range"] = async () => ({ entries: [entry], more: false, revision: 1 });
  const search = new ShardSearch({ range } as Store, systemClock);
  // After two equal pages, the third comes from the cache.
  await search.heads([shard]);
  await search.heads([shard]);
  const [head] = await search.heads([shard]);
  expect(head?.entries.map((each) => each.value.buffer.byteLength)).toEqual([2]);
});
