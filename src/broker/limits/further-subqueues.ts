/**
 * Helps diagnosis find a stalled key of a limit, such as one customer among thousands.
 *
 * Each key's waiting tasks are in a range of their own, a "subqueue". Subqueues with the same
 * limits form a "set", and diagnosis reads only the first few of each set (`subqueue-sample.ts`).
 * This file adds those that are likely to be stalled: the subqueues of paused keys, and of keys
 * whose tasks hold the limit's permits.
 *
 * The periodic diagnosis reads through a store view of its own, which selects the `small` sizes,
 * counts its checks (`sampleIteration`), and carries a cursor from one check to the next
 * (`SampleNote`). So each check reads other subqueues, and in time they are all covered.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { spreadOver } from "../../base/collections/fair-share.ts";
import { afterKey, type KeyRange, prefixRange } from "../../store/range.ts";
import { SampleNote, sampleIteration, sampleSize } from "../../store/sampling.ts";
import type { Entry, Store } from "../../store/store.ts";
import {
  limitNamesIn,
  parsePermitKey,
  permitRange,
  rangeOfOwnSubqueue,
  subqueueOf,
  subqueuePrefix,
  subqueuesWithLimits,
} from "../../task/keys/limit-keys.ts";
import { followedTasks } from "../../task/read/followed.ts";
import { limitsToPass } from "../../task/records/index-entries.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { readLimit } from "./limit-settings.ts";
import { pauseOf } from "./pauses.ts";
import type { LimitedSubqueue } from "./subqueue-limits.ts";
import type { SampledSubqueue } from "./subqueue-sample.ts";

/** Most paused keys of a limit whose subqueues are read. */
const PAUSED_MAX = { full: 100, small: 8 };
/** By how many subqueues of each set the cursor moves on. */
const SUBQUEUES_PER_CHECK = { full: 0, small: 3 };
/** Entries contain inputs, so the cursor skips one check per this many bytes of an entry. */
const BYTES_PER_CHECK = 400;
const PERMITS_PAGE = { full: 1_000, small: 100 };
/**
 * Among the keys that hold permits, the sample has `KEYS_AT_END` with the oldest permits, as many
 * with the newest, and `OTHER_KEYS` that change with each check. A stalled key soon becomes the
 * oldest among busy keys, and stays the newest among slow ones.
 */
const KEYS_AT_END = { full: 4, small: 1 };
const OTHER_KEYS = { full: 12, small: 2 };

/** The store keys at which the next check goes on. A check that keeps none resets the cursor. */
const SUBQUEUE_CURSOR = new SampleNote<{ readonly start: string; readonly checksToSkip: number }>();
const PERMIT_CURSOR = new SampleNote<string>();

type Limits = readonly LimitRecord[];

/**
 * Reads subqueues that are not among those `sampled`: those of paused keys, those of the tasks that
 * the last findings have named (`followedTasks`), and the next few of each set.
 */
export async function furtherSubqueues(
  store: Store,
  now: number,
  queue: string,
  sampled: readonly LimitedSubqueue[],
): Promise<SampledSubqueue[]> {
  const sets = [...Map.groupBy(sampled, ({ range }) => limitNamesIn(range.start) ?? "")];
  const paused = await mapConcurrent(sets, ([, ofSet]) =>
    pausedIn(store, now, ofSet[0]?.limits ?? []),
  );
  const followed = followedTasks(store).map(({ spec, state }) => limitsToPass(spec, state));
  const named = await readSubqueues(store, queue, [...paused.flat(), ...followed]);
  const next = await mapConcurrent(sets, ([names, ofSet]) =>
    nextSubqueues(store, subqueuesWithLimits(queue, names), ofSet.at(-1)?.range.end),
  );
  const found = new Map(
    [...named, ...next.flat()].map((subqueue) => [subqueue.range.start, subqueue]),
  );
  for (const { range } of sampled) found.delete(range.start);
  return [...found.values()];
}

/**
 * Samples the keys of `limit` that hold permits, and reads the subqueue of each: the tasks that
 * wait behind those holders. `limits` are all limits of such a task, including `limit`.
 */
export async function readSubqueuesOfHolders(
  store: Store,
  queue: string,
  limits: Limits,
  limit: LimitRecord,
): Promise<SampledSubqueue[]> {
  const { start, end } = permitRange({ name: limit.name });
  const subject = `${queue} ${limit.name}`;
  const { entries, more } = await store.range(
    { start: PERMIT_CURSOR.recall(store, subject) ?? start, end },
    { limit: sampleSize(store, PERMITS_PAGE), keysOnly: true },
  );
  if (more) PERMIT_CURSOR.keep(store, afterKey(entries.at(-1)?.key ?? start), subject);
  const permitsByKey = Map.groupBy(entries, (permit) => parsePermitKey(permit.key)?.key ?? "");
  const takenAt = (key: string) =>
    Math.max(...(permitsByKey.get(key) ?? []).map(({ modRevision }) => modRevision));
  const keys = [...permitsByKey.keys()];
  const byAge = keys.toSorted((a, b) => takenAt(a) - takenAt(b));
  const atEnd = sampleSize(store, KEYS_AT_END);
  const chosen = [
    ...byAge.slice(0, atEnd),
    ...byAge.slice(-atEnd),
    ...spreadOver(keys, sampleSize(store, OTHER_KEYS), sampleIteration(store)),
  ];
  const keyed = chosen.map((key) => withKey(limits, limit, key));
  return readSubqueues(store, queue, keyed);
}

/** For each paused key of one of `limits`: the limits that a task with that key would have. */
async function pausedIn(store: Store, now: number, limits: Limits): Promise<Limits[]> {
  const keyed = limits.filter(({ key }) => key !== undefined);
  const found = await mapConcurrent(keyed, async (limit) => {
    const { settings } = await readLimit(store, limit.name);
    const keys = Object.keys(settings?.paused ?? {}).filter(
      (key) => key !== "" && pauseOf(settings, key, now),
    );
    const some = spreadOver(keys, sampleSize(store, PAUSED_MAX), sampleIteration(store));
    return some.map((key) => withKey(limits, limit, key));
  });
  return found.flat();
}

/**
 * Replaces the key of the given limit, also in every other limit that has the same key. Limits that
 * use the same key for one task usually do so for all tasks.
 */
function withKey(limits: Limits, { key: former }: LimitRecord, key: string): Limits {
  return limits.map((limit) => (limit.key === former ? { ...limit, key } : limit));
}

/** Reads the first task of the subqueue for each list of limits. Empty subqueues are left out. */
async function readSubqueues(
  store: Store,
  queue: string,
  all: readonly Limits[],
): Promise<SampledSubqueue[]> {
  const subqueues = new Set(all.filter(({ length }) => length > 0).map(subqueueOf));
  const pages = await mapConcurrent([...subqueues], (subqueue) =>
    store.range(prefixRange(subqueuePrefix(queue, subqueue)), { limit: 1 }),
  );
  return pages.flatMap(({ entries, more }) => entries.map((head) => subqueueAt(head, more)));
}

/** Reads the next few subqueues of one set. After the last, the next check begins at `first`. */
async function nextSubqueues(
  store: Store,
  setRange: KeyRange,
  first = setRange.start,
): Promise<SampledSubqueue[]> {
  const subqueues: SampledSubqueue[] = [];
  let { start = first, checksToSkip = 0 } = SUBQUEUE_CURSOR.recall(store, setRange.start) ?? {};
  while (checksToSkip === 0 && subqueues.length < sampleSize(store, SUBQUEUES_PER_CHECK)) {
    const [head] = (await store.range({ start, end: setRange.end }, { limit: 1 })).entries;
    if (!head) return subqueues;
    subqueues.push(subqueueAt(head, true));
    start = rangeOfOwnSubqueue(head.key).end;
    checksToSkip = Math.floor(head.value.byteLength / BYTES_PER_CHECK);
  }
  const wasSkipped = subqueues.length === 0;
  if (wasSkipped) checksToSkip -= 1;
  SUBQUEUE_CURSOR.keep(store, { start, checksToSkip }, setRange.start);
  return subqueues;
}

function subqueueAt(head: Entry, hasMore: boolean): SampledSubqueue {
  return { range: rangeOfOwnSubqueue(head.key), heads: [head], hasMore };
}
