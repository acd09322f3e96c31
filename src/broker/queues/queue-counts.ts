/**
 * Adds the numbers of scheduled and failed tasks to the views of queues, and counts what a purge
 * would remove.
 *
 * No counters are stored. The store counts the keys of a queue under `by/scheduled/` and `failed/`.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { listAll } from "../../coordination/follower.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, countIn, type KeyRange } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { failedRange, META_KEY } from "../../task/keys/keyspace.ts";
import { byStateRange, lanesOfState, parseLaneKey } from "../../task/keys/lane-keys.ts";
import { readyRange } from "../../task/keys/ready-keys.ts";
import { withEntries } from "../../task/query/key-scans.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeReady } from "../../task/records/decode.ts";
import { hasWholeIndex } from "../../task/records/meta.ts";
import { staysInPurge } from "./purge.ts";
import { type Counted, countFailed, countScheduled, sampleQueues } from "./unindexed-counts.ts";

/** Without the index: most scheduled tasks that are counted, and most failed ones per queue. */
const ENTRIES_MAX = 10_000;

/** The tasks of a queue that are neither waiting nor running. */
export interface QueueCounts {
  /** Tasks in the state `scheduled`, including retries, sleeping workflows and steps. */
  readonly scheduled: number;
  /** False if `scheduled` is a lower bound, which it can be only in a store below layout 4. */
  readonly scheduledExact: boolean;
  /** The tasks that `tasks.failed` lists. A step counts only if it has a failed undo. */
  readonly failed: number;
  /** False if `failed` is a lower bound, which it can be only in a store below layout 4. */
  readonly failedExact: boolean;
}

/** Adds the counts to these views. */
export async function withCounts<View extends { readonly queue: string }>(
  store: Store,
  now: number,
  views: readonly View[],
): Promise<(View & QueueCounts)[]> {
  if (views.length === 0) return [];
  const only = views.length === 1 ? views[0]?.queue : undefined;
  const { ofQueue } = await readCounts(store, now, ENTRIES_MAX, only);
  return views.map((view) => ({ ...view, ...ofQueue(view.queue) }));
}

/** The counts of each queue, and their total. */
export interface StoreCounts {
  readonly ofQueue: (queue: string) => QueueCounts;
  readonly total: QueueCounts;
}

/**
 * Counts the tasks of all queues, or `only` of one. `maxEntries` bounds the scans of a store
 * without the index of tasks. It is a multiple of 1,000, the size of a page.
 */
export async function readCounts(
  store: Store,
  now: number,
  maxEntries: number,
  only?: string,
): Promise<StoreCounts> {
  const [scheduled, failed] = hasWholeIndex(await store.get(META_KEY))
    ? await Promise.all([countKeys(store, "scheduled", only), countKeys(store, "failed", only)])
    : await Promise.all([
        countScheduled(store, now, maxEntries),
        countFailed(store, only, maxEntries),
      ]);
  return {
    ofQueue: (queue) => ({
      scheduled: scheduled.counts.get(queue) ?? 0,
      scheduledExact: scheduled.isWhole,
      failed: failed.counts.get(queue) ?? 0,
      failedExact: failed.isExact?.(queue) ?? failed.isWhole,
    }),
    total: {
      scheduled: sumOf(scheduled.counts),
      scheduledExact: scheduled.isWhole,
      failed: sumOf(failed.counts),
      failedExact: failed.isWhole,
    },
  };
}

/** The queues that have scheduled or failed tasks. A queue may be named twice. */
export async function scheduledOrFailedQueues(store: Store, now: number): Promise<string[]> {
  if (!hasWholeIndex(await store.get(META_KEY))) return sampleQueues(store, now);
  return (await Promise.all([queuesWith(store, "scheduled"), queuesWith(store, "failed")])).flat();
}

type CountedState = "scheduled" | "failed";

function keysOf(state: CountedState, queue: string): KeyRange {
  return state === "failed" ? failedRange(queue) : byStateRange(state, queue);
}

/** The directory also has the lanes that are empty by now. */
async function queuesWith(store: Store, state: CountedState): Promise<string[]> {
  const { entries } = await listAll(store, lanesOfState(state));
  const queues = [...new Set(entries.flatMap(({ key }) => parseLaneKey(key)?.queue ?? []))];
  return withEntries(store, queues, (queue) => keysOf(state, queue));
}

async function countKeys(store: Store, state: CountedState, only?: string): Promise<Counted> {
  const queues = only === undefined ? await queuesWith(store, state) : [only];
  const count = async (queue: string) =>
    [queue, await countIn(store, keysOf(state, queue))] as const;
  return { counts: new Map(await mapConcurrent(queues, count)), isWhole: true };
}

/**
 * Counts the waiting tasks that a purge from the revision `begin` would remove. It reads one page.
 * Tasks beyond that are all counted, so that a count that is not `exact` is an upper bound.
 */
export async function countPurged(
  store: Store,
  queue: string,
  begin: Revision,
): Promise<{ readonly count: number; readonly exact: boolean }> {
  const range = readyRange(queue);
  const { entries, more } = await new PageReader(store).range(range);
  const removed = entries.filter((entry) => {
    const ready = entry.modRevision <= begin ? readOr(entry, decodeReady) : undefined;
    return ready !== undefined && !staysInPurge(ready);
  });
  const last = more ? entries.at(-1) : undefined;
  const unread = last ? await countIn(store, { start: afterKey(last.key), end: range.end }) : 0;
  return { count: removed.length + unread, exact: !more };
}

function sumOf(counts: ReadonlyMap<string, number>): number {
  return [...counts.values()].reduce((sum, count) => sum + count, 0);
}
