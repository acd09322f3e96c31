/**
 * Reads the recent failures and expiries for the health checks, from their indexes rather than from
 * the tasks. Each queue has an index of failed tasks, and there is one index of all expired tasks;
 * all are ordered by time. One entry becomes an `End`.
 *
 * Reads are bounded, so a long index is sampled. Failures with `noAlert` ("routine") are skipped.
 */
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { INSTANT_MS_MAX } from "../base/time/date.ts";
import { digestOf } from "../base/values/digest.ts";
import { PageReader } from "../store/page-reader.ts";
import { countIn, firstOfEach } from "../store/range.ts";
import { sampleSize } from "../store/sampling.ts";
import type { Entry, KeyRange, Store } from "../store/store.ts";
import type { TaskFailure } from "../task/failure.ts";
import { safeKindForReason } from "../task/failure-kind.ts";
import {
  failedKey,
  failedRange,
  parseFailedKey,
  parseProblemKey,
  problemRange,
} from "../task/keys/keyspace.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeDue, decodeFailed } from "../task/records/decode.ts";
import type { FailReason } from "../task/records/entry-records.ts";
import { LATELY_MS } from "./finding.ts";
import { isRoutineEntry, readAlerting } from "./routine-failures.ts";

/** Most queues with failed tasks that are examined. */
const QUEUES_MAX = 200;
/** By default, how many of a period's oldest and newest entries are read from each index. */
const ENDS_MAX = { oldest: 1_000, newest: 100 };
/** How far `readBeginnings` searches back, and how many entries it reads in each step. */
const BACK_MS_MAX = 256 * LATELY_MS;
const BACK_PAGE = { full: 100, small: 20 };

/** The end of one task. */
export interface End {
  readonly id: string;
  readonly name: string;
  readonly at: number;
  readonly code: "failed" | "expired";
  /** `queue`, `reason`, `failure` and `error` are undefined for an expired task. */
  readonly queue?: string;
  readonly reason: FailReason | undefined;
  readonly failure: TaskFailure | undefined;
  /** The kind of the failure, such as its code, as a value for the filter `error`. */
  readonly error: string | undefined;
  /** The error is `OUTCOME_UNKNOWN`: the task may have done its work. */
  readonly isUnknown: boolean;
  /** The task has `atMostOnce` and had begun, so it may have done its work. */
  readonly hasBegun: boolean;
  /** The key by which ends are grouped: task type, reason, and a hash of the error. */
  readonly subject: string;
  /** The index has more entries than were read. */
  readonly more: boolean;
  /** The same read skipped some failures with `noAlert`. */
  readonly isAmongNoAlert?: boolean;
}

interface Period {
  readonly from: number;
  readonly now: number;
}

/** One index, as a function that returns the key range of its entries from a given time on. */
type RangeFromTime = (from: number) => KeyRange;

/**
 * The oldest and the newest ends of a period, at most `most` of each index or queue. Failures with
 * `noAlert` are left out.
 */
export async function readEnds(
  store: Store,
  period: Period,
  most: { readonly oldest: number; readonly newest: number } = ENDS_MAX,
): Promise<End[]> {
  const firstOfEachQueue = await firstOfEach(new PageReader(store), failedRange(), QUEUES_MAX);
  const queues = firstOfEachQueue.flatMap(({ key }) => parseFailedKey(key)?.queue || []);
  let isAmongNoAlert = false;
  const ends = await mapConcurrent([expiredIndex, ...queues.map(failedIndex)], async (index) => {
    const range = index(period.from);
    const { entries, more, hasRoutine } = await readAlerting(store, range, most.oldest);
    isAmongNoAlert ||= hasRoutine;
    const newest = more ? await readNewest(store, index, period, most.newest) : [];
    const later = newest.filter(({ key }) => key > (entries.at(-1)?.key ?? ""));
    const alerting = [...entries, ...later.filter((entry) => !isRoutineEntry(entry))];
    return alerting.flatMap((entry) => endOf(entry, more) ?? []);
  });
  return ends.flat().map((end) => (isAmongNoAlert ? { ...end, isAmongNoAlert } : end));
}

function expiredIndex(from: number): KeyRange {
  // That range begins after its time, but an incident begins with its first task.
  return problemRange("expired", Math.max(0, from - 1), INSTANT_MS_MAX);
}

function failedIndex(queue: string): RangeFromTime {
  return (from) => ({ start: failedKey(queue, from, ""), end: failedRange(queue).end });
}

/**
 * Finds when each series of failures began, by subject, for those that began before `from`. A
 * series begins after a gap of {@link LATELY_MS} without such a failure.
 *
 * The search goes back in doubling steps: 0 to 15 minutes before `from`, then 15 to 30, 30 to 60,
 * and so on. It reads the first page of each period; if other failures fill that page and hide the
 * gap, the result is too early.
 */
export async function readBeginnings(
  store: Store,
  from: number,
  ends: readonly End[],
): Promise<ReadonlyMap<string, number>> {
  const beginnings = new Map<string, number>();
  const limit = sampleSize(store, BACK_PAGE);
  await mapConcurrent([...Map.groupBy(ends, ({ queue = "" }) => queue)], async ([queue, group]) => {
    const index = queue ? failedIndex(queue) : expiredIndex;
    const unfinished = new Set(group.map(({ subject }) => subject));
    let until = from;
    for (let backMs = LATELY_MS; unfinished.size > 0 && backMs <= BACK_MS_MAX; backMs *= 2) {
      const since = Math.max(0, from - backMs);
      const range = { start: index(since).start, end: index(until).start };
      const { entries, more } = await store.range(range, { limit });
      const earlier = entries.flatMap((entry) => endOf(entry, more) ?? []);
      // A subject that is not on a full page may follow right after it.
      const lastBeforeUnread = more ? earlier.at(-1) : undefined;
      for (const subject of unfinished) {
        const first = earlier.find((end) => end.subject === subject && !end.failure?.noAlert);
        const at = (first ?? lastBeforeUnread)?.at;
        if (at !== undefined) beginnings.set(subject, Math.min(at, beginnings.get(subject) ?? at));
        if (!first || first.at - since >= LATELY_MS) unfinished.delete(subject);
      }
      until = since;
    }
  });
  return beginnings;
}

/** The newest entries. A store reads only forwards, so this finds their start by bisection. */
async function readNewest(
  store: Store,
  index: RangeFromTime,
  { from, now }: Period,
  limit: number,
) {
  let [early, late, count] = [from, now + 1, 0];
  while (late - early > 1 && count < limit / 2) {
    const middle = Math.floor((early + late) / 2);
    const following = await countIn(store, index(middle));
    if (following > limit) early = middle;
    else [late, count] = [middle, following];
  }
  return (await store.range(index(count > 0 ? late : early), { limit })).entries;
}

function endOf(entry: Entry, more: boolean): End | undefined {
  const failed = parseFailedKey(entry.key);
  const failedRecord = failed && readOr(entry, decodeFailed);
  const record = failed ? failedRecord : readOr(entry, decodeDue);
  const parsed = failed ?? parseProblemKey(entry.key);
  if (!parsed || record?.name === undefined) return undefined;
  const { name } = record;
  const code = failed ? "failed" : "expired";
  const { reason, error: failure } = failedRecord ?? {};
  const error = failure && safeKindForReason(failure, reason);
  const isUnknown = error === "OUTCOME_UNKNOWN";
  const kind = error && !isUnknown ? ` ${digestOf(error)}` : "";
  const subject = `${name} ${isUnknown ? "unknown" : (reason ?? code)}${kind}`;
  const hasBegun = failedRecord?.began !== undefined;
  return { ...parsed, name, code, reason, failure, error, isUnknown, hasBegun, subject, more };
}
