/**
 * Diagnosis reads only the first subqueues of a queue (`subqueue-sample.ts`), so it could miss a
 * stalled key among thousands. This adds the likely ones: the subqueues of paused keys and of keys
 * that hold permits. Each periodic check also reads a few more, from where the last one stopped.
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
/** Entries contain inputs. After a large one, this many of its bytes skip one check. */
const NEXT_BYTES = 400;
/** Permits that are read of a limit. */
const PERMITS_PAGE = { full: 1_000, small: 100 };
/**
 * Keys sampled among those with permits: the oldest, the newest, and others round-robin. A stalled
 * key soon becomes the oldest among busy keys, and stays the newest among slow ones.
 */
const KEYS_AT_END = { full: 4, small: 1 };
const OTHER_KEYS = { full: 12, small: 2 };

/** Where the next check goes on. */
const NEXT_SUBQUEUE = new SampleNote<{ readonly start: string; readonly rests: number }>();
const NEXT_PERMIT = new SampleNote<string>();

type Limits = readonly LimitRecord[];

/** Subqueues beyond `seen`: of paused keys, of tasks that diagnosis follows, and the next few. */
export async function furtherSubqueues(
  store: Store,
  now: number,
  queue: string,
  seen: readonly LimitedSubqueue[],
): Promise<SubqueueSeen[]> {
  const kinds = [...groupBy(seen, ({ range }) => limitNamesIn(range.start) ?? "")];
  const paused = await mapConcurrent(kinds, ([, own]) =>
    pausedIn(store, now, own[0]?.limits ?? []),
  );
  const followed = followedTasks(store).map(({ spec, state }) => openLimits(spec, state));
  const named = await readSubqueues(store, queue, [...paused.flat(), ...followed]);
  const next = await mapConcurrent(kinds, ([names, own]) =>
    nextSubqueues(store, subqueuesOf(queue, names), own.at(-1)?.range.end),
  );
  const found = new Map(
    [...named, ...next.flat()].map((subqueue) => [subqueue.range.start, subqueue]),
  );
  for (const { range } of seen) found.delete(range.start);
  return [...found.values()];
}

/** Reads the subqueues of `limits` for a sample of the keys of `limit` that hold permits. */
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
  const semaphores = groupBy(entries, ({ key }) => parsePermitKey(key)?.key ?? "");
  const takenAt = (key: string) =>
    Math.max(...(semaphores.get(key) ?? []).map((p) => p.modRevision));
  const keys = [...semaphores.keys()];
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

/** The same limits for each paused key of one of them. */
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

/** Replaces the key in all limits that have it: limits that share one key usually share all. */
function withKey(limits: Limits, { key: former }: LimitRecord, key: string): Limits {
  return limits.map((limit) => (limit.key === former ? { ...limit, key } : limit));
}

/** The first task of each of these subqueues. */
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

/** Continues where the last check stopped. After the last subqueue, it wraps to `first`. */
async function nextSubqueues(
  store: Store,
  kind: KeyRange,
  first = kind.start,
): Promise<SubqueueSeen[]> {
  const subqueues: SubqueueSeen[] = [];
  let { start = first, rests = 0 } = NEXT_SUBQUEUE.recall(store, kind.start) ?? {};
  while (rests === 0 && subqueues.length < sampleSize(store, NEXT_SUBQUEUES)) {
    const [head] = (await store.range({ start, end: kind.end }, { limit: 1 })).entries;
    if (!head) return subqueues;
    subqueues.push(subqueueAt(head, true));
    start = subqueueRange(head.key).end;
    rests = Math.floor(head.value.byteLength / NEXT_BYTES);
  }
  NEXT_SUBQUEUE.keep(store, { start, rests: subqueues.length > 0 ? rests : rests - 1 }, kind.start);
  return subqueues;
}

function subqueueAt(head: Entry, long: boolean): SubqueueSeen {
  return { range: subqueueRange(head.key), heads: [head], long };
}
