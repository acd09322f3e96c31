/**
 * Samples the tasks that wait under limits, for views and diagnosis, at a bounded cost.
 *
 * Tasks with the same limits and the same limit keys wait in one "subqueue", and there may be any
 * number of these. For a task with the limits `api` and `mail`, both for the customer `acme`, the
 * ready entry is under `ready/{queue}/9/api+mail/{bucket}/acme+acme/`. So each of these is a range:
 * the queue, the "set" of subqueues with the same limits, the bucket (a hash of the limit keys),
 * and the subqueue.
 *
 * If there are few tasks, all are read. Otherwise the first tasks of each subqueue are read, bucket
 * by bucket. That covers some ten thousand subqueues. If there are more, most are read from the
 * fullest buckets, where the long subqueues are, and numbers that rest on the sample are too low.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, countIn, inRange, type KeyRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import {
  allSubqueuesRange,
  limitNamesIn,
  rangeOfOwnSubqueue,
  SUBQUEUE_BUCKETS,
  subqueuesWithLimits,
} from "../../task/keys/limit-keys.ts";
import { readyRange } from "../../task/keys/ready-keys.ts";

/** A queue, or a set, with at most this many tasks is read in full. */
const READ_WHOLE_QUEUE_MAX = 500;
const READ_WHOLE_SET_MAX = 64;
/** Most sets that are read bucket by bucket. */
const SEARCHED_SETS_MAX = 512 / SUBQUEUE_BUCKETS;
/** Most tasks read per bucket: many until a sample has read `BYTES_MAX`, and then few. */
const FEW_TASKS = 4;
const MANY_TASKS = 1_000;
const BYTES_MAX = 32 * 1024 * 1024;
const OVERHEAD_BYTES_PER_READ = 1_000;
/** Tasks per read, unless the subqueues have `LONG_SUBQUEUE_MIN` tasks or more on average. */
const PAGE = 64;
const LONG_SUBQUEUE_MIN = 8;
/** The periodic diagnosis reads this many tasks of each set, and per read. */
const SMALL_TASKS_MAX = 32;
const SMALL_PAGE = 16;
/** Most sets that are listed, and most reads to find them. */
const SETS_MAX = 1_000;
const SET_READS_MAX = 4_000;

/** A subqueue, as far as it was read. */
export interface SampledSubqueue {
  readonly range: KeyRange;
  /** Its first tasks, at least one. */
  readonly heads: readonly Entry[];
  /** There may be more tasks after these. */
  readonly hasMore: boolean;
}

/** The subqueues of a queue or of some limits, as far as they were read. */
export interface SubqueueSample {
  readonly subqueues: readonly SampledSubqueue[];
  /** False if there are more subqueues. */
  readonly complete: boolean;
}

/** Subqueues whose tasks have limits of the same names. */
export interface SubqueueSet {
  readonly queue: string;
  /** Names of the limits, joined by `+`. */
  readonly names: string;
}

/** With `keysOnly`, the entries are read without their values, which contain the tasks' inputs. */
type ReadMode = { readonly keysOnly: boolean };

/** Samples the subqueues of one queue. `sets` are its sets, from {@link listSubqueueSets}. */
export async function sampleQueue(
  store: Store,
  queue: string,
  sets: readonly SubqueueSet[],
  mode: ReadMode,
): Promise<SubqueueSample> {
  const range = allSubqueuesRange(queue);
  // A read without values shows cheaply whether the queue is small enough to be read in full.
  let page = await readPage(store, range, READ_WHOLE_QUEUE_MAX, { keysOnly: true });
  if (page.complete && !mode.keysOnly)
    page = await readPage(store, range, READ_WHOLE_QUEUE_MAX, mode);
  return page.complete ? page : sampleSets(store, sets, mode);
}

/** Samples the subqueues of these sets: small sets in full, and the others bucket by bucket. */
export async function sampleSets(
  store: Store,
  sets: readonly SubqueueSet[],
  mode: ReadMode,
): Promise<SubqueueSample> {
  const firstPages = await mapConcurrent(sets, ({ queue, names }) =>
    readPage(store, subqueuesWithLimits(queue, names), READ_WHOLE_SET_MAX, mode),
  );
  const tooLarge = sets.filter((_, index) => firstPages[index]?.complete === false);
  const searched = tooLarge.slice(0, SEARCHED_SETS_MAX);
  const buckets = searched.flatMap(({ queue, names }) =>
    Array.from({ length: SUBQUEUE_BUCKETS }, (_, bucket) =>
      subqueuesWithLimits(queue, names, bucket),
    ),
  );
  const counts = await mapConcurrent(buckets, (bucket) => countIn(store, bucket));
  const fullest = [...buckets.entries()].sort(([a], [b]) => (counts[b] ?? 0) - (counts[a] ?? 0));
  const traffic = { bytes: 0 };
  const tasksMax = () => (traffic.bytes < BYTES_MAX ? MANY_TASKS : FEW_TASKS);
  const ofBuckets = await mapConcurrent(fullest, ([, bucket]) =>
    readHeads(store, bucket, { limit: PAGE, ...mode }, tasksMax, traffic),
  );
  // For the sets that were not searched by bucket, the first page has to do.
  const rest = firstPages.filter((_, index) => !searched.includes(sets[index] as SubqueueSet));
  return joined([...rest, ...ofBuckets]);
}

/** For the periodic diagnosis: reads only the first subqueues of each set, with their values. */
export async function sampleSmall(
  store: Store,
  sets: readonly SubqueueSet[],
): Promise<SubqueueSample> {
  const page = { limit: SMALL_PAGE, keysOnly: false };
  const samples = await mapConcurrent(sets, ({ queue, names }) =>
    readHeads(store, subqueuesWithLimits(queue, names), page, () => SMALL_TASKS_MAX),
  );
  return joined(samples);
}

function joined(samples: readonly SubqueueSample[]): SubqueueSample {
  return {
    subqueues: samples.flatMap(({ subqueues }) => subqueues),
    complete: samples.every(({ complete }) => complete),
  };
}

async function readPage(store: Store, range: KeyRange, limit: number, { keysOnly }: ReadMode) {
  const { entries, more } = await new PageReader(store).range(range, { limit, keysOnly });
  return { subqueues: subqueuesIn(entries, more), complete: !more };
}

/**
 * Reads the first tasks of the subqueues in a range, until it has `tasksMax()` tasks: after each
 * page, it skips the rest of that page's last subqueue. Adds what it reads to `traffic`.
 */
async function readHeads(
  store: Store,
  { start, end }: KeyRange,
  { limit: pageSize, keysOnly }: ReadMode & { readonly limit: number },
  tasksMax: () => number,
  traffic = { bytes: 0 },
): Promise<SubqueueSample> {
  const reader = new PageReader(store);
  const subqueues: SampledSubqueue[] = [];
  let [from, limit, count] = [start, pageSize, 0];
  traffic.bytes += OVERHEAD_BYTES_PER_READ;
  while (count < tasksMax()) {
    const { entries, more } = await reader.range({ start: from, end }, { limit, keysOnly });
    traffic.bytes += OVERHEAD_BYTES_PER_READ;
    for (const { key, value } of entries) traffic.bytes += value.byteLength || key.length;
    count += entries.length;
    const inPage = subqueuesIn(entries, more);
    subqueues.push(...inPage);
    const last = inPage.at(-1);
    if (!last?.hasMore) return { subqueues, complete: true };
    from = last.range.end;
    // Most of a full page would be wasted on one long subqueue.
    const areLong = inPage.length <= Math.max(1, entries.length / LONG_SUBQUEUE_MIN);
    limit = areLong ? FEW_TASKS : pageSize;
  }
  return { subqueues, complete: false };
}

/** Groups consecutive entries by subqueue; if there are `more`, the last subqueue may go on. */
function subqueuesIn(entries: readonly Entry[], more: boolean): SampledSubqueue[] {
  const groups = [...Map.groupBy(entries, ({ key }) => rangeOfOwnSubqueue(key).start).values()];
  return groups.map((heads, index) => {
    const range = rangeOfOwnSubqueue((heads[0] as Entry).key);
    return { range, heads, hasMore: more && index === groups.length - 1 };
  });
}

/** Lists the sets of subqueues, in all queues, whose tasks have this limit. */
export async function setsWithLimit(store: Store, limit: string): Promise<SubqueueSet[]> {
  return (await listSubqueueSets(store)).filter(({ names }) => names.split("+").includes(limit));
}

/**
 * Lists the sets of subqueues in the queue `only`, or in all queues. Each read fetches one key,
 * and then skips the whole range to which that key belongs.
 */
export async function listSubqueueSets(store: Store, only?: string): Promise<SubqueueSet[]> {
  const sets: SubqueueSet[] = [];
  const { start, end } = only === undefined ? readyRange() : allSubqueuesRange(only);
  let from = start;
  for (let reads = 0; reads < SET_READS_MAX && sets.length < SETS_MAX; reads += 1) {
    const rest = { start: from, end };
    const page = await new PageReader(store).range(rest, { limit: 1, keysOnly: true });
    const key = page.entries[0]?.key;
    if (key === undefined) break;
    const queue = /^ready\/([^/]+)\//.exec(key)?.[1];
    const names = limitNamesIn(key);
    if (queue !== undefined && names !== undefined) {
      sets.push({ queue, names });
      from = subqueuesWithLimits(queue, names).end;
    } else from = queue === undefined ? afterKey(key) : skipToSubqueues(queue, key);
  }
  return sets;
}

/** Where to go on after a key of this queue that is in no set, mostly a task without limits. */
function skipToSubqueues(queue: string, key: string): string {
  const subqueues = allSubqueuesRange(queue);
  if (key < subqueues.start) return subqueues.start;
  return inRange(subqueues, key) ? afterKey(key) : readyRange(queue).end;
}
