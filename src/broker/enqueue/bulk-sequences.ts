import type { IdSource } from "../../base/time/ids.ts";
import type { EnqueueRequest } from "../../task/define/enqueuer.ts";
import { QUEUE_SHARDS, shardsAfter } from "../../task/keys/ready-keys.ts";

/** Most consecutive tasks that go to one shard. */
const RUN_MAX = 32;

/** Fewest runs per shard; a call with too few tasks for that spreads them one by one. */
const RUNS_OF_A_SHARD = 4;

/**
 * Generates the sequences of tasks that are enqueued by one call, so that neighbours go to the same
 * shard.
 *
 * With at least as many workers as shards, each worker takes from one shard. Records are stored in
 * the order of their ids, so a worker that takes neighbours writes to the same pages of the store.
 * With arbitrary ids, each task would be on other pages: on the embedded store, one worker runs 4 %
 * more tasks per second this way (`npm run bench`). A few tasks are still spread over the shards,
 * so that they reach as many workers as possible.
 */
export function bulkSequences(requests: readonly EnqueueRequest[], next: IdSource): string[] {
  const run = Math.min(RUN_MAX, Math.floor(requests.length / (QUEUE_SHARDS * RUNS_OF_A_SHARD)));
  if (run < 2) return requests.map(() => next());
  let cached = { idPrefix: "", stem: "", shardWith: shardsAfter("") };
  return requests.map(({ options: { id, idPrefix } }, index) => {
    if (id !== undefined) return next();
    const shard = Math.floor(index / run) % QUEUE_SHARDS;
    // This ends soon: ids that differ only in the last character already cover all shards.
    return next((stem, last) => {
      if (stem !== cached.stem || idPrefix !== cached.idPrefix) {
        cached = { idPrefix, stem, shardWith: shardsAfter(`${idPrefix}${stem}`) };
      }
      return cached.shardWith(last) === shard;
    });
  });
}
