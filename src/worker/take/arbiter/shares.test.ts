import * as fc from "fast-check";
import { expect, test } from "vitest";
import { QUEUE_SHARDS, shardOf } from "../../../task/keys/ready-keys.ts";
import { createSeededRandom } from "../../../testing/seeded-random.ts";
import { isInShare, ownersOf, type Share } from "./shares.ts";

const SHARDS = Array.from({ length: QUEUE_SHARDS }, (_, shard) => shard);

const names = (max: number) =>
  fc.uniqueArray(fc.stringMatching(/^[0-9a-f]{8}$/), { minLength: 1, maxLength: max });

/** The shares of all, by worker. */
function divide(workers: readonly string[], queue = "q") {
  return workers.map((worker) => sharesOf(worker, workers, queue));
}

/** Whose each shard is. */
function owners(workers: readonly string[]): (string | undefined)[] {
  const shares = divide(workers);
  return SHARDS.map((shard) => workers.find((_, index) => shares[index]?.has(shard)));
}

function sharesOf(worker: string, workers: readonly string[], queue: string) {
  const shares = ownersOf(workers, queue).map((owners, shard) => {
    return [shard, { index: owners.indexOf(worker), count: owners.length }] as const;
  });
  return new Map(shares.filter(([, { index }]) => index >= 0));
}

test("shares: each task has one worker, in whatever order the workers are listed", async () => {
  await fc.assert(
    fc.property(names(40), fc.uuid(), (workers, id) => {
      const own = (share: Share | undefined) => share !== undefined && isInShare(share, id);
      const takers = divide(workers).filter((shares) => own(shares.get(shardOf(id))));
      expect(takers).toHaveLength(1);
      expect(divide(workers.toReversed()).toReversed()).toEqual(divide(workers));
    }),
  );
});

test("shares: no worker has none, and none has two shards more than another", async () => {
  await fc.assert(
    fc.property(names(40), fc.constantFrom("q", "mail"), (workers, queue) => {
      const shares = divide(workers, queue);
      const counts = shares.map(({ size }) => size);
      expect(Math.min(...counts)).toBe(Math.max(1, Math.floor(QUEUE_SHARDS / workers.length)));
      expect(Math.max(...counts)).toBe(Math.ceil(QUEUE_SHARDS / workers.length));
      const sharers = shares.flatMap((each) => [...each.values()].map(({ count }) => count));
      expect(Math.max(...sharers)).toBe(Math.ceil(workers.length / QUEUE_SHARDS));
    }),
  );
});

test("shares: the parts of a shard are about equal", () => {
  const random = createSeededRandom(1);
  const ids = Array.from({ length: 8_000 }, () => random.hex(12)).filter((id) => shardOf(id) === 3);
  for (const count of [2, 3, 5]) {
    for (let part = 0; part < count; part += 1) {
      const size = ids.filter((id) => isInShare({ index: part, count }, id)).length;
      expect(Math.abs((size * count) / ids.length - 1)).toBeLessThan(0.2);
    }
  }
});

test("shares: a worker that comes or goes moves few shards besides its own", {
  tags: "long",
}, () => {
  const random = createSeededRandom(1);
  for (let count = 2; count <= QUEUE_SHARDS; count += 1) {
    let moved = 0;
    for (let round = 0; round < 100; round += 1) {
      const workers = Array.from({ length: count }, () => random.hex(8));
      const [before, after] = [owners(workers), owners(workers.slice(1))];
      moved += before.filter((owner, shard) => owner !== after[shard]).length / 100;
    }
    expect(moved).toBeLessThan(QUEUE_SHARDS / count + 1.5);
  }
});
