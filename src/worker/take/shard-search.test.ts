import fc from "fast-check";
import { expect, test } from "vitest";
import { enqueuePart } from "../../broker/enqueue/enqueue.ts";
import { createMemoryStorage } from "../../store/memory/index.ts";
import type { Store } from "../../store/store.ts";
import { QUEUE_SHARDS, shardOf, shardRange } from "../../task/keys/ready-keys.ts";
import { encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import { createSeededRandom } from "../../testing/seeded-random.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { ShardSearch, type ShardToRead } from "./shard-search.ts";

const random = createSeededRandom(1);

/** Tasks of a queue, of a kind that the worker knows or of another one. */
interface Some {
  readonly queue: string;
  readonly shard: number;
  readonly known: boolean;
  readonly count: number;
}

function specsOf({ queue, shard, known, count }: Some): SpecRecord[] {
  return Array.from({ length: count }, () => {
    let id = random.hex(12);
    while (shardOf(id) !== shard) id = random.hex(12);
    return { id, name: known ? "known" : "strange", queue, priority: 5, createdAt: 1 };
  });
}

function setup(some: readonly Some[], readMs = 0) {
  const storage = createMemoryStorage();
  const specs = some.flatMap(specsOf);
  const sequence = "01ARZ3NDEKTSV4RRFFQ69G5";
  for (const [index, spec] of specs.entries()) {
    const placed = { ...spec, sequence: sequence + String(index).padStart(3, "0") };
    storage.commit([enqueuePart(placed, encodeRecord(placed))]);
  }
  const inner = storage.open();
  const clock = createVirtualClock();
  let reads = 0;
  const range: Store["range"] = async (...given) => {
    reads += 1;
    await clock.advance(readMs);
    return inner.range(...given);
  };
  const search = new ShardSearch({
    store: { range } as Store,
    runtime: { clock, random },
    knows: ({ record }) => record.name === "known",
  });
  return {
    reads: () => reads,
    find: async (shards: readonly ShardToRead[]) => {
      const found: string[] = [];
      for await (const { entries } of search.through(shards)) {
        found.push(...entries.map(({ record }) => record.id));
      }
      return found;
    },
    known: specs.filter(({ name }) => name === "known"),
  };
}

function shardOfQueue(queue: string, shard: number): ShardToRead {
  return { queue, ...shardRange(queue, shard) };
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
    { queue: "b", shard: 0, known: true, count: 200 },
    { queue: "b", shard: 5, known: true, count: 200 },
    { queue: "c", shard: 7, known: true, count: 1 },
  ]);
  expect(await find(shardsOf("a", "c"))).toEqual([known.at(-1)?.id]);
  expect(reads()).toBe(2);
});

test("search: after a read that took long, each covers one queue", async () => {
  const { find, reads } = setup([], 100);
  const shards = shardsOf("a", "b", "c");
  await find(shards);
  expect(reads()).toBe(1);
  await find(shards);
  expect(reads()).toBe(1 + 3);
});

test("search: leaves out the share that the worker follows itself", async () => {
  const { find, known } = setup([{ queue: "a", shard: 3, known: true, count: 20 }]);
  const part = (part: number) => ({ ...shardOfQueue("a", 3), except: { part, count: 2 } });
  const [one, other] = [await find([part(0)]), await find([part(1)])];
  expect(one.length).toBeGreaterThan(0);
  expect(other.length).toBeGreaterThan(0);
  expect([...one, ...other].sort()).toEqual(known.map(({ id }) => id).sort());
});

test("search: no shard hides what can be run in another, whatever else waits there", async () => {
  const some = fc.record({
    queue: fc.constantFrom("a", "a-b", "b", "c"),
    shard: fc.integer({ min: 0, max: QUEUE_SHARDS - 1 }),
    known: fc.boolean(),
    count: fc.constantFrom(1, 3, 150),
  });
  await fc.assert(
    fc.asyncProperty(fc.array(some, { maxLength: 6 }), async (all) => {
      const { find, known } = setup(all);
      const places = new Map(known.map(({ id, queue }) => [id, `${queue}/${shardOf(id)}`]));
      const seen = new Set<string | undefined>();
      // Behind 150 tasks that cannot be run, what can be is found the next time.
      for (let round = 0; round < 8; round += 1) {
        for (const id of await find(shardsOf("a", "a-b", "b", "c"))) seen.add(places.get(id));
      }
      expect(seen).toEqual(new Set(places.values()));
    }),
    { numRuns: 40 },
  );
});
