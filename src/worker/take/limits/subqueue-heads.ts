/**
 * Lists the first tasks (the *head*) of every subqueue of a queue, without reading whole backlogs.
 * A subqueue holds the waiting tasks with the same limits and keys, and is stored under
 * `{limit names}/{bucket}/{limit keys}/`, where the bucket is a hash of the limit keys, modulo 64.
 * The listing has two phases:
 *
 * 1. It reads pages across all subqueues, which is enough if they are few and short. If a page ends
 *    within some `{limit names}/`, that range is *large*, and its rest is skipped.
 * 2. It reads the large ranges bucket by bucket, as on etcd a read costs all keys of its range.
 *    Each further read of a bucket skips the rest of a long subqueue. Where store keys suffice
 *    (`keys-only.ts`), buckets are read without values.
 *
 * A starting worker fills its slots from the subqueues that it reads first. For fairness, it begins
 * at a random bucket, and gets the subqueues of several buckets together.
 */
import type { Runtime } from "../../../base/async/loop.ts";
import { type Clock, nextTurn } from "../../../base/time/clock.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { RangeSource } from "../../../store/page-reader.ts";
import { afterKey, type KeyRange } from "../../../store/range.ts";
import type { Entry, RangeOptions, RangePage } from "../../../store/store.ts";
import {
  allSubqueuesRange,
  isInKeylessSubqueue,
  limitNamesIn,
  rangeOfOwnSubqueue,
  SUBQUEUE_BUCKETS,
  subqueuesWithLimits,
} from "../../../task/keys/limit-keys.ts";
import { type EntryTemplate, keysOnlyEntries, templateOf } from "./keys-only.ts";

/** Most entries in one read of subqueues. */
export const SUBQUEUES_PAGE = 256;
/** Tasks kept of each subqueue at first. */
const HEAD_SIZE = 8;
/**
 * Extra entries in a read of a bucket, so that a short subqueue near the end of the page is seen to
 * its end. A subqueue of unknown length would later be read in many steps, like a long one
 * (`ready-scan.ts`).
 */
const OVERLAP = 16;
const READS_AT_ONCE = 16;

/** The first tasks of a subqueue. */
export interface SubqueueHead {
  readonly entries: readonly Entry[];
  /** Number of further tasks in the subqueue; `undefined` if the page ended before it did. */
  readonly rest: number | undefined;
  /** If the entries were read without values: a stand-in task for each, made from its key. */
  readonly keysOnly?: readonly ReadyEntry[];
  /**
   * Only with `keysOnly`: the prefixes of all subqueues on the same page, if they are short enough
   * for their values to be read together.
   */
  readonly neighbours?: readonly string[] | undefined;
}

type Listing = AsyncGenerator<readonly SubqueueHead[], void>;

/** A planned read of a bucket, or of its rest. */
interface BucketRead {
  readonly range: KeyRange;
  readonly limit: number;
  /** If set, only keys are read, and the other fields of the tasks are copied from this. */
  readonly template: EntryTemplate | undefined;
}

/** A page of a bucket; `more` says whether its last subqueue may go on. */
interface BucketPage extends RangePage {
  /** Where the next page begins, if there is one. */
  readonly next?: string;
}

/** Yields the head of each subqueue once, given the `first` page. Throws what the store throws. */
export async function* readSubqueueHeads(
  source: RangeSource,
  runtime: Runtime,
  queue: string,
  first: RangePage,
): Listing {
  const large: ({ names: string } & Omit<BucketRead, "range">)[] = [];
  const early = new EarlyHeads();
  // First phase: pages across all subqueues. `names` are the limit names at which a page ends.
  for (let page = first; ;) {
    const heads = headsIn(page);
    const last = page.more ? page.entries.at(-1) : undefined;
    const names = last && limitNamesIn(last.key);
    if (names === undefined) yield early.addTo(heads);
    else {
      const isOfLarge = (head: SubqueueHead) => limitNamesIn(firstKeyOf(head)) === names;
      const firsts = heads.filter(isOfLarge).flatMap(({ entries }) => entries.slice(0, 1));
      large.push({ names, limit: limitAfter(heads), template: templateOf(firsts) });
      early.keep(heads.filter((head) => isOfLarge(head) && isInKeylessSubqueue(firstKeyOf(head))));
      yield early.addTo(heads.filter((head) => !isOfLarge(head)));
    }
    if (!last) break;
    const start = names === undefined ? afterKey(last.key) : subqueuesWithLimits(queue, names).end;
    page = await source.range(
      { start, end: allSubqueuesRange(queue).end },
      { limit: SUBQUEUES_PAGE },
    );
  }
  if (large.length === 0) return;
  // Second phase: the buckets of the large ranges.
  const offset = Math.floor(runtime.random.next() * SUBQUEUE_BUCKETS);
  const bucketAt = (index: number) => (offset + index) % SUBQUEUE_BUCKETS;
  const buckets = Array.from({ length: SUBQUEUE_BUCKETS }, (_, index) => bucketAt(index));
  // Interleaves the buckets of all limits, so that none waits for all subqueues of another one.
  const reads = buckets.flatMap((bucket) =>
    large.map(({ names, ...read }) => ({
      ...read,
      range: subqueuesWithLimits(queue, names, bucket),
    })),
  );
  for await (const heads of readBuckets(source, runtime.clock, reads)) yield early.addTo(heads);
}

/**
 * Holds back the heads that the first phase has seen in a large range without limit keys, such as
 * the backlog of one global rate limit, and yields them with the next heads of other subqueues.
 * Alone, they would fill all slots before any higher priority is known. If they waited for their
 * bucket, newer tasks of other subqueues would overtake them.
 */
class EarlyHeads {
  readonly #subqueues = new Set<string>();
  readonly #waiting: SubqueueHead[] = [];

  keep(heads: readonly SubqueueHead[]): void {
    for (const head of heads) this.#subqueues.add(prefixOf(head));
    this.#waiting.push(...heads);
  }

  /** Adds the held heads to `heads`, and drops those that their buckets show a second time. */
  addTo(heads: readonly SubqueueHead[]): readonly SubqueueHead[] {
    if (heads.length === 0 || this.#subqueues.size === 0) return heads;
    const others = heads.filter((head) => !this.#subqueues.has(prefixOf(head)));
    return [...this.#waiting.splice(0), ...others];
  }
}

function prefixOf(head: SubqueueHead): string {
  return rangeOfOwnSubqueue(firstKeyOf(head)).start;
}

function firstKeyOf({ entries }: SubqueueHead): string {
  return entries[0]?.key ?? "";
}

/** Makes the reads, several at a time. A bucket with more pages adds a read to the list. */
async function* readBuckets(source: RangeSource, clock: Clock, reads: BucketRead[]): Listing {
  let previous = Promise.resolve();
  const read = async ({ range, limit, template }: BucketRead) => {
    // Reads of the embedded store block this thread, so each gets its own turn of the event loop.
    previous = previous.then(() => nextTurn(clock));
    await previous;
    let page = await readPage(source, range, template ? { limit, keysOnly: true } : { limit });
    let heads = template ? keysOnlyHeadsIn(page, template) : headsIn(page);
    if (!heads) {
      // The store keys do not fit the template, so the values are needed after all.
      page = await readPage(source, range, { limit });
      heads = headsIn(page);
    }
    if (page.next !== undefined) {
      const rest = { start: page.next, end: range.end };
      reads.push({ range: rest, limit: limitAfter(heads), template });
    }
    return heads;
  };
  while (reads.length > 0) {
    const pages = await Promise.all(reads.splice(0, READS_AT_ONCE).map(read));
    yield pages.flat();
  }
}

/**
 * Reads a page of a bucket, with {@link OVERLAP} extra entries. If the last subqueue is cut off and
 * begins within the regular limit, the next page skips its rest. If it begins in the overlap, it is
 * left to the next page.
 */
async function readPage(
  source: RangeSource,
  range: KeyRange,
  options: RangeOptions & { readonly limit: number },
): Promise<BucketPage> {
  const page = await source.range(range, { ...options, limit: options.limit + OVERLAP });
  const last = page.entries.at(-1);
  if (!page.more || !last) return page;
  const subqueue = rangeOfOwnSubqueue(last.key);
  const at = page.entries.findIndex(({ key }) => key >= subqueue.start);
  if (at < options.limit) return { ...page, next: subqueue.end };
  return { ...page, entries: page.entries.slice(0, at), more: false, next: subqueue.start };
}

/** Groups the entries of a page by subqueue, and keeps the first few of each. */
function headsIn({ entries, more }: RangePage): SubqueueHead[] {
  const subqueues = Map.groupBy(entries, ({ key }) => rangeOfOwnSubqueue(key).start);
  return Array.from(subqueues.values(), (subqueue, at) => {
    const mayGoOn = more && at === subqueues.size - 1;
    const head = subqueue.slice(0, HEAD_SIZE);
    return { entries: head, rest: mayGoOn ? undefined : subqueue.length - head.length };
  });
}

/** The heads in a page of keys; `undefined` if one of them needs its values. */
function keysOnlyHeadsIn(page: RangePage, template: EntryTemplate): SubqueueHead[] | undefined {
  const heads = headsIn(page);
  // A store may return the values all the same.
  if (page.entries.some(({ value }) => value.byteLength > 0)) return heads;
  const areShort = page.entries.length <= HEAD_SIZE * heads.length;
  const neighbours = areShort ? heads.map(prefixOf) : undefined;
  const fromKeys: SubqueueHead[] = [];
  for (const head of heads) {
    const keysOnly = keysOnlyEntries(head.entries, template);
    if (!keysOnly) return undefined;
    fromKeys.push({ ...head, keysOnly, neighbours });
  }
  return fromKeys;
}

/** The size of the next page: twice what was kept of this one. */
function limitAfter(heads: readonly SubqueueHead[]): number {
  const kept = heads.reduce((sum, { entries }) => sum + entries.length, 0);
  return Math.min(SUBQUEUES_PAGE, 2 * kept);
}
