import { remember } from "../base/collections/remember.ts";
import type { Part } from "../store/part.ts";
import type { PartResult, Revision } from "../store/store.ts";
import { PREFIX } from "../task/keys/families.ts";
import { isSubqueueKey } from "../task/keys/limit-keys.ts";

const SHARDS_MAX = 1_000;

/**
 * The revisions at which an app last put tasks into queues. Its workers learn of such a task from a
 * watch a moment later, and must not let another one go first meanwhile. Each shard (a partition of
 * a queue) has a watch of its own, which may be behind the others.
 */
export class OwnEnqueues {
  /** The revision of the last one in any queue, or 0. */
  last: Revision = 0;
  readonly #byShard = new Map<string, Revision>();

  /** The revision of the last one in the shard with this key prefix, or 0. */
  lastIn(shard: string): Revision {
    return this.#byShard.get(shard) ?? 0;
  }

  /** Notes the tasks that a commit has made pending. */
  note(parts: readonly Part[], results: readonly PartResult[]): void {
    for (const [at, { applied, revision }] of results.entries()) {
      if (!applied) continue;
      for (const { op, key } of parts[at]?.writes ?? []) {
        if (op === "put") this.#noteKey(key, revision);
      }
    }
  }

  #noteKey(key: string, revision: Revision): void {
    const isInShard = key.startsWith(PREFIX.ready);
    if (isInShard || isSubqueueKey(key)) this.last = Math.max(this.last, revision);
    if (!isInShard) return;
    const shard = key.slice(0, key.lastIndexOf("/") + 1);
    if (this.lastIn(shard) < revision) remember(this.#byShard, shard, revision, SHARDS_MAX);
  }
}
