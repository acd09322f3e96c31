/**
 * Samples the tasks that wait under limits, for views and diagnosis, at a bounded cost.
 *
 * Tasks with the same limits and the same limit keys (such as a customer) wait in one "subqueue",
 * and there may be any number of these. Subqueues whose limits have the same names are of one
 * "kind". Within a kind, they are spread over "buckets" by a hash of their limit keys. So the
 * entries are ordered by queue, kind, bucket and subqueue, and each of these is a range in the
 * store.
 *
 * If there are few tasks, all are read. Otherwise each bucket is read by itself: only the first
 * tasks of each subqueue are read, and the rest of the subqueue is skipped. That covers some ten
 * thousand subqueues. If there are more, some are read from each bucket, and most from the fullest
 * buckets, because the long subqueues are there. Numbers that rest on such a sample are lower
 * bounds.
 *
 * The periodic diagnosis takes a "small" sample, which has only the first subqueues of each kind;
 * `further-subqueues.ts` finds others.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, countIn, inRange, type KeyRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import {
  limitNamesIn,
  SUBQUEUE_BUCKETS,
  subqueueRange,
  subqueuesOf,
  subqueuesRange,
} from "../../task/keys/limit-keys.ts";
import { readyRange } from "../../task/keys/ready-keys.ts";

/** A queue, or a kind, with at most this many tasks is read in full. */
const READ_WHOLE_QUEUE_MAX = 500;
const READ_WHOLE_KIND_MAX = 64;
/** Most buckets that are read. */
const BUCKETS_MAX = 512;
/** Most tasks read per bucket: many until {@link COST_MAX} is used up, and then few. */
const FEW_TASKS = 4;
const MANY_TASKS = 1_000;
/** Bytes after which only few tasks are read per bucket, and what each read counts besides. */
const COST_MAX = 32 * 1024 * 1024;
const READ_COST = 1_000;
/** Tasks per read while subqueues are short. */
const PAGE = 64;
/** Tasks of each kind after which a small sample ends, and per read. */
const SMALL = { most: 32, page: 16 };
/** Average length from which subqueues count as long. */
const LONG_SUBQUEUE_MIN = 8;
/** Most kinds of subqueues that are listed. */
const KINDS_MAX = 1_000;
/** Most reads to find the kinds of subqueues. */
const SKIPS_MAX = 4_000;

/** A subqueue, as far as it was read. */
export interface SubqueueSeen {
  readonly range: KeyRange;
  /** Its first tasks, at least one; all of them unless it is `long`. */
  readonly heads: readonly Entry[];
  /** There may be more tasks after these. */
  readonly long: boolean;
}

/** The subqueues of a queue or of some limits, as far as they were read. */
export interface SubqueueSample {
  readonly subqueues: readonly SubqueueSeen[];
  /** False if there are more subqueues. */
  readonly complete: boolean;
}

/** Subqueues whose tasks have limits of the same names. */
export interface SubqueueKind {
  readonly queue: string;
  /** Names of the limits, joined by `+`. */
  readonly names: string;
}

/** Samples the subqueues of one queue. `kinds` are its kinds, from {@link subqueueKinds}. */
export async function sampleQueue(
  store: Store,
  queue: string,
  kinds: readonly SubqueueKind[],
  keysOnly: boolean,
): Promise<SubqueueSample> {
  const range = subqueuesRange(queue);
  // A read without values shows cheaply whether the queue is small enough to be read in full.
  const keys = await sampleFirst(store, range, READ_WHOLE_QUEUE_MAX, true);
  const isFew = keys.complete && !keysOnly;
  const all = isFew ? await sampleFirst(store, range, READ_WHOLE_QUEUE_MAX, false) : keys;
  return all.complete ? all : sampleKinds(store, kinds, keysOnly);
}

/** Samples the subqueues of these kinds: small kinds in full, and the others bucket by bucket. */
export async function sampleKinds(
  store: Store,
  kinds: readonly SubqueueKind[],
  keysOnly: boolean,
): Promise<SubqueueSample> {
  const first = await mapConcurrent(kinds, ({ queue, names }) =>
    sampleFirst(store, subqueuesOf(queue, names), READ_WHOLE_KIND_MAX, keysOnly),
  );
  const tooLarge = kinds.filter((_, index) => first[index]?.complete === false);
  const searched = tooLarge.slice(0, BUCKETS_MAX / SUBQUEUE_BUCKETS);
  const buckets = searched.flatMap(({ queue, names }) =>
    Array.from({ length: SUBQUEUE_BUCKETS }, (_, bucket) => subqueuesOf(queue, names, bucket)),
  );
  const counts = await mapConcurrent(buckets, (bucket) => countIn(store, bucket));
  const fullest = [...buckets.entries()].sort(([a], [b]) => (counts[b] ?? 0) - (counts[a] ?? 0));
  let cost = 0;
  const found = await mapConcurrent(fullest, ([, bucket]) =>
    sampleBucket(store, bucket, { limit: PAGE, keysOnly }, (entries) => {
      cost += READ_COST + entries.reduce((sum, entry) => sum + costOf(entry), 0);
      return cost < COST_MAX ? MANY_TASKS : FEW_TASKS;
    }),
  );
  // For the kinds that were not searched by bucket, the first read has to do.
  const rest = first.filter((_, index) => !searched.includes(kinds[index] as SubqueueKind));
  return joined([...rest, ...found]);
}

function costOf({ key, value }: Entry): number {
  return value.byteLength || key.length;
}

/** Reads the first subqueues of each kind, with their values. */
export async function sampleFirstSubqueues(
  store: Store,
  kinds: readonly SubqueueKind[],
): Promise<SubqueueSample> {
  const page = { limit: SMALL.page, keysOnly: false };
  const samples = await mapConcurrent(kinds, ({ queue, names }) =>
    sampleBucket(store, subqueuesOf(queue, names), page, () => SMALL.most),
  );
  return joined(samples);
}

function joined(samples: readonly SubqueueSample[]): SubqueueSample {
  return {
    subqueues: samples.flatMap(({ subqueues }) => subqueues),
    complete: samples.every(({ complete }) => complete),
  };
}

/** Reads the first `limit` entries of a range, and groups them by subqueue. */
async function sampleFirst(
  store: Store,
  range: KeyRange,
  limit: number,
  keysOnly: boolean,
): Promise<SubqueueSample> {
  const { entries, more } = await new PageReader(store).range(range, { limit, keysOnly });
  return { subqueues: subqueuesIn(entries, more), complete: !more };
}

/**
 * Reads the subqueues in a range, and skips the rest of the last subqueue of each page. `spend`
 * gets the entries of each read, and returns how many tasks may be read from the range in total.
 */
async function sampleBucket(
  store: Store,
  { start, end }: KeyRange,
  { limit: page, keysOnly }: { readonly limit: number; readonly keysOnly: boolean },
  spend: (entries: readonly Entry[]) => number,
): Promise<SubqueueSample> {
  const reader = new PageReader(store);
  const subqueues: SubqueueSeen[] = [];
  let [from, limit, count] = [start, page, 0];
  for (let most = spend([]); count < most; ) {
    const { entries, more } = await reader.range({ start: from, end }, { limit, keysOnly });
    most = spend(entries);
    count += entries.length;
    const found = subqueuesIn(entries, more);
    subqueues.push(...found);
    const last = found.at(-1);
    if (!last?.long) return { subqueues, complete: true };
    from = last.range.end;
    // If this page had few subqueues, they are long, and most of a full page would be wasted on
    // one.
    limit = found.length <= Math.max(1, entries.length / LONG_SUBQUEUE_MIN) ? FEW_TASKS : page;
  }
  return { subqueues, complete: false };
}

/** Groups consecutive entries by subqueue; if there are `more`, the last subqueue may go on. */
function subqueuesIn(entries: readonly Entry[], more: boolean): SubqueueSeen[] {
  const subqueues = new Map<string, { readonly range: KeyRange; readonly heads: Entry[] }>();
  for (const entry of entries) {
    const range = subqueueRange(entry.key);
    const known = subqueues.get(range.start);
    if (known) known.heads.push(entry);
    else subqueues.set(range.start, { range, heads: [entry] });
  }
  const seen = [...subqueues.values()];
  return seen.map((subqueue, index) => ({ ...subqueue, long: more && index === seen.length - 1 }));
}

/**
 * Lists the kinds of subqueues in the queue `only`, or in all queues. Each read fetches one key,
 * and then skips the whole range to which that key belongs.
 */
export async function subqueueKinds(store: Store, only?: string): Promise<SubqueueKind[]> {
  const kinds: SubqueueKind[] = [];
  const { start, end } = only === undefined ? readyRange() : subqueuesRange(only);
  let from = start;
  for (let skips = 0; skips < SKIPS_MAX && kinds.length < KINDS_MAX; skips += 1) {
    const rest = { start: from, end };
    const page = await new PageReader(store).range(rest, { limit: 1, keysOnly: true });
    const key = page.entries[0]?.key;
    if (key === undefined) break;
    // A key that belongs to no kind is that of a task without limits. If it comes before the
    // queue's subqueues, skip to them; if after them, skip to the next queue.
    const queue = /^ready\/([^/]+)\//.exec(key)?.[1];
    const subqueues = queue === undefined ? undefined : subqueuesRange(queue);
    const names = limitNamesIn(key);
    if (queue !== undefined && names !== undefined) {
      kinds.push({ queue, names });
      from = subqueuesOf(queue, names).end;
    } else if (subqueues && key < subqueues.start) from = subqueues.start;
    else if (queue !== undefined && subqueues && !inRange(subqueues, key))
      from = readyRange(queue).end;
    // Not a key of etask.
    else from = afterKey(key);
  }
  return kinds;
}
