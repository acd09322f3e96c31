import type { IdSource } from "../../base/time/ids.ts";
import type { EnqueueRequest } from "../../task/define/enqueuer.ts";
import { QUEUE_SHARDS, shardsAfter } from "../../task/keys/ready-keys.ts";

/** Most consecutive tasks that go to one shard. */
const RUN_MAX = 32;

/** Each shard should get at least this many runs, so smaller calls have shorter runs, or none. */
const RUNS_OF_A_SHARD = 4;

/**
 * Generates the ULIDs ("sequences") that end the ids of one call's tasks. A task's shard is a hash
 * of its id. This picks ULIDs such that a "run" of consecutive tasks goes to one shard, the next
 * run to the next shard, and so on.
 *
 * With at least as many workers as shards, each worker takes from one shard. Records are stored in
 * the order of their ids, so a worker that takes neighbours writes to the same pages of the store.
 * On the embedded store, one worker runs 4 % more tasks per second this way (`npm run bench`). A
 * few tasks are still spread over the shards, so that they reach as many workers as possible.
 */
export function bulkSequences(requests: readonly EnqueueRequest[], next: IdSource): string[] {
  const runLength = Math.min(
    RUN_MAX,
    Math.floor(requests.length / (QUEUE_SHARDS * RUNS_OF_A_SHARD)),
  );
  if (runLength < 2) return requests.map(() => next());
  let cached = { idPrefix: "", stem: "", shardWith: shardsAfter("") };
  return requests.map(({ options: { id, idPrefix } }, index) => {
    if (id !== undefined) return next();
    const shard = Math.floor(index / runLength) % QUEUE_SHARDS;
    // `next` skips ULIDs until this function accepts one. It gets each as its last character and
    // the `stem` before it, whose hash is cached. The search is short: ids that differ only in the
    // last character already cover all shards.
    return next((stem, last) => {
      if (stem !== cached.stem || idPrefix !== cached.idPrefix) {
        cached = { idPrefix, stem, shardWith: shardsAfter(`${idPrefix}${stem}`) };
      }
      return cached.shardWith(last) === shard;
    });
  });
}
