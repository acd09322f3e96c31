import { expect, test } from "vitest";
import { systemClock } from "../../base/time/clock.ts";
import { createIdSource } from "../../base/time/ids.ts";
import { systemRandom } from "../../base/values/random.ts";
import type { EnqueueRequest } from "../../task/define/enqueuer.ts";
import { QUEUE_SHARDS, shardOf } from "../../task/keys/ready-keys.ts";
import { bulkSequences } from "./bulk-sequences.ts";

function sequencesOf(count: number, options: { id?: string; idPrefix: string }): string[] {
  const request = { name: "t", options } as unknown as EnqueueRequest;
  const next = createIdSource(systemClock, systemRandom);
  return bulkSequences(new Array(count).fill(request), next);
}

test("bulk sequences: neighbours of many go to one shard, and each shard gets as many", () => {
  const sequences = sequencesOf(1_024, { idPrefix: "disk/" });
  expect(new Set(sequences).size).toBe(1_024);
  expect([...sequences].sort()).toEqual(sequences);
  const shards = sequences.map((sequence) => shardOf(`disk/${sequence}`));
  expect(shards).toEqual(shards.map((_, index) => Math.floor(index / 32) % QUEUE_SHARDS));
});

test("bulk sequences: few tasks are spread as they come, and an id of one's own stays", () => {
  const few = sequencesOf(63, { idPrefix: "" }).map(shardOf);
  const alike = few.filter((shard, index) => shard === few[index + 1]);
  expect(alike.length).toBeLessThan(few.length / 2);
  expect(sequencesOf(1_000, { id: "mine", idPrefix: "" })).toHaveLength(1_000);
});

test("bulk sequences: neighbours go to one shard even if their prefixes differ", () => {
  const prefixes = Array.from({ length: 1_024 }, (_, index) => (index % 3 ? "disk/" : "net-"));
  const requests = prefixes.map((idPrefix) => ({ options: { idPrefix } }) as EnqueueRequest);
  const sequences = bulkSequences(requests, createIdSource(systemClock, systemRandom));
  const shards = sequences.map((sequence, index) => shardOf(`${prefixes[index]}${sequence}`));
  expect(shards).toEqual(shards.map((_, index) => Math.floor(index / 32) % QUEUE_SHARDS));
});
