/**
 * Helps diagnosis find a stalled key of a limit, such as one customer among thousands.
 *
 * The waiting tasks of a queue that have the same limits and the same keys form a "subqueue".
 * Subqueues whose limits have the same names are of one "kind". Diagnosis reads only the first
 * subqueues of each kind (`subqueue-sample.ts`). This file adds those that are likely to be
 * stalled: the subqueues of paused keys, and of keys whose tasks hold the limit's permits.
 *
 * Sizes are given as `{ full, small }`. The periodic diagnosis takes small samples; to cover
 * everything in time, each of its checks also reads a few more subqueues, from where the previous
 * check stopped.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { spreadOver } from "../../base/collections/fair-share.ts";
import { groupBy } from "../../base/collections/group-by.ts";
import { afterKey, type KeyRange, prefixRange } from "../../store/range.ts";
import { SampleNote, sampleIteration, sampleSize } from "../../store/sampling.ts";
import type { Entry, Store } from "../../store/store.ts";
import {
  limitNamesIn,
  parsePermitKey,
  permitRange,
  subqueueOf,
  subqueuePrefix,
  subqueueRange,
  subqueuesOf,
} from "../../task/keys/limit-keys.ts";
import { followedTasks } from "../../task/read/followed.ts";
import { openLimits } from "../../task/records/index-entries.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { readLimit } from "./limit-settings.ts";
import { pauseOf } from "./pauses.ts";
import type { LimitedSubqueue } from "./subqueue-limits.ts";
import type { SubqueueSeen } from "./subqueue-sample.ts";

/** Most paused keys of a limit whose subqueues are read. */
const PAUSED_MAX = { full: 100, small: 8 };
/** Subqueues of each kind by which a small sample moves on in each check. */
const NEXT_SUBQUEUES = { full: 0, small: 3 };
/**
 * Entries contain task inputs. After reading a large one, skip a check for each this many bytes.
 */
const NEXT_BYTES = 400;
/** Permits that are read of a limit. */
const PERMITS_PAGE = { full: 1_000, small: 100 };
/**
 * Among the keys that hold permits, the sample has `KEYS_AT_END` with the oldest permits, as many
 * with the newest, and `OTHER_KEYS` that change with each check. A stalled key soon becomes the
 * oldest among busy keys, and stays the newest among slow ones.
 */
const KEYS_AT_END = { full: 4, small: 1 };
const OTHER_KEYS = { full: 12, small: 2 };

/**
 * What one periodic check leaves for the next: the store key at which to go on reading subqueues,
 * with the number of checks to skip first (`rests`), and the same position for permits.
 */
const NEXT_SUBQUEUE = new SampleNote<{ readonly start: string; readonly rests: number }>();
const NEXT_PERMIT = new SampleNote<string>();

type Limits = readonly LimitRecord[];

/**
 * Reads subqueues that are not among those `seen`: those of paused keys, those of the tasks that
 * the last findings have named (`followedTasks`), and the next few of each kind.
 */
export async function furtherSubqueues(
  store: Store,
  now: number,
  queue: string,
  seen: readonly LimitedSubqueue[],
): Promise<SubqueueSeen[]> {
  const kinds = [...groupBy(seen, ({ range }) => limitNamesIn(range.start) ?? "")];
  const paused = await mapConcurrent(kinds, ([, ofKind]) =>
    pausedIn(store, now, ofKind[0]?.limits ?? []),
  );
  const followed = followedTasks(store).map(({ spec, state }) => openLimits(spec, state));
  const named = await readSubqueues(store, queue, [...paused.flat(), ...followed]);
  const next = await mapConcurrent(kinds, ([names, ofKind]) =>
    nextSubqueues(store, subqueuesOf(queue, names), ofKind.at(-1)?.range.end),
  );
  const found = new Map(
    [...named, ...next.flat()].map((subqueue) => [subqueue.range.start, subqueue]),
  );
  for (const { range } of seen) found.delete(range.start);
  return [...found.values()];
}

/**
 * Samples the keys of `limit` that hold permits, and reads the subqueue of each: the tasks that
 * wait behind those holders. `limits` are all limits of such a task, including `limit`.
 */
export async function readBehindHolders(
  store: Store,
  queue: string,
  limits: Limits,
  limit: LimitRecord,
): Promise<SubqueueSeen[]> {
  const { start, end } = permitRange({ name: limit.name });
  const subject = `${queue} ${limit.name}`;
  const { entries, more } = await store.range(
    { start: NEXT_PERMIT.recall(store, subject) ?? start, end },
    { limit: sampleSize(store, PERMITS_PAGE), keysOnly: true },
  );
  if (more) NEXT_PERMIT.keep(store, afterKey(entries.at(-1)?.key ?? start), subject);
  const permitsByKey = groupBy(entries, ({ key }) => parsePermitKey(key)?.key ?? "");
  const takenAt = (key: string) =>
    Math.max(...(permitsByKey.get(key) ?? []).map((p) => p.modRevision));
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
): Promise<SubqueueSeen[]> {
  const subqueues = new Set(all.filter(({ length }) => length > 0).map(subqueueOf));
  const pages = await mapConcurrent([...subqueues], (subqueue) =>
    store.range(prefixRange(subqueuePrefix(queue, subqueue)), { limit: 1 }),
  );
  return pages.flatMap(({ entries, more }) => entries.map((head) => subqueueAt(head, more)));
}

/**
 * Reads the next few subqueues of one kind, from where the last check stopped. At the end of the
 * range it saves no position, so the next check begins at `first` again.
 */
async function nextSubqueues(
  store: Store,
  kindRange: KeyRange,
  first = kindRange.start,
): Promise<SubqueueSeen[]> {
  const subqueues: SubqueueSeen[] = [];
  let { start = first, rests = 0 } = NEXT_SUBQUEUE.recall(store, kindRange.start) ?? {};
  while (rests === 0 && subqueues.length < sampleSize(store, NEXT_SUBQUEUES)) {
    const [head] = (await store.range({ start, end: kindRange.end }, { limit: 1 })).entries;
    if (!head) return subqueues;
    subqueues.push(subqueueAt(head, true));
    start = subqueueRange(head.key).end;
    rests = Math.floor(head.value.byteLength / NEXT_BYTES);
  }
  NEXT_SUBQUEUE.keep(
    store,
    { start, rests: subqueues.length > 0 ? rests : rests - 1 },
    kindRange.start,
  );
  return subqueues;
}

/** The subqueue whose first entry is `head`. `long`: it may have more tasks. */
function subqueueAt(head: Entry, long: boolean): SubqueueSeen {
  return { range: subqueueRange(head.key), heads: [head], long };
}
