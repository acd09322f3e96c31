/**
 * Samples the scheduled tasks for the diagnosis, with a bounded number of reads.
 *
 * The index under `due/` is sorted by due time. Its first page alone would be a poor sample,
 * because many tasks of one type may be due together and hide all others. So
 * {@link sampleScheduled} also reads pages at several later times, and {@link widenSample} probes
 * the periods between them.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { interleave } from "../../base/collections/fair-share.ts";
import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { prefixEnd } from "../../store/range.ts";
import { sampleSize } from "../../store/sampling.ts";
import type { Entry, Store } from "../../store/store.ts";
import { dueRange, dueTime, idOfDueKey, laterDueRange } from "../keys/keyspace.ts";
import { SEQUENCE_LENGTH } from "../keys/ready-keys.ts";
import { decodeDue } from "../records/decode.ts";
import type { DueRecord } from "../records/records.ts";
import { readOr } from "./task-reader.ts";

/** If the first page is not all, further pages begin this many minutes from now. */
export const MINUTES_AHEAD: readonly number[] = [1, 10, 60, 1_440, 10_080];
/** Most reads of {@link widenSample}. */
const PROBES_MAX = 48;
/** Entries per read of {@link widenSample}. The periodic diagnosis uses `small`. */
const PROBE_SIZE = { full: 5, small: 2 };

/** Some scheduled tasks. Their types are interleaved, lowest ids first. */
export interface ScheduledSample {
  readonly due: readonly DueRecord[];
  /** There may be others. */
  readonly more: boolean;
}

/** Reads up to six pages of scheduled tasks. */
export async function sampleScheduled(
  store: Store,
  now: number,
  limit: number,
): Promise<ScheduledSample> {
  const first = await store.range(dueRange(INSTANT_MS_MAX - 1), { limit });
  const ranges = (first.more ? MINUTES_AHEAD : [])
    .map((minutes) => roundDown(now + minutes * 60_000, minutes * 60_000))
    .map((from) => laterDueRange(from, INSTANT_MS_MAX - 1))
    // A range that begins before the first entry would only return the first page again.
    .filter(({ start }) => start > (first.entries[0]?.key ?? ""));
  const later = await mapConcurrent(ranges, (range) => store.range(range, { limit }));
  const entries = [first, ...later].flatMap((page) => page.entries);
  return { due: interleaveTypes(recordsIn(entries)), more: first.more };
}

/**
 * Adds tasks from the periods that a sample has skipped. It reads the first entries of a period,
 * splits the rest of the period in two, and repeats that for both halves. So an empty period costs
 * one read, however long it is.
 */
export async function widenSample(
  store: Store,
  now: number,
  { due, more }: ScheduledSample,
): Promise<readonly DueRecord[]> {
  if (!more) return due;
  const found = [...due];
  const limit = sampleSize(store, PROBE_SIZE);
  const periods = [{ start: dueRange(now).start, until: INSTANT_MS_MAX }];
  for (let left = PROBES_MAX; left > 0 && periods.length > 0;) {
    const batch = periods.splice(0, left);
    left -= batch.length;
    const unreadPeriods = await mapConcurrent(batch, async ({ start, until }) => {
      const page = await store.range({ start, end: dueRange(until).end }, { limit });
      found.push(...recordsIn(page.entries));
      const key = page.entries.at(-1)?.key ?? "";
      const at = dueTime(key);
      if (!page.more || at === undefined) return [];
      // Split at the geometric mean of the distances from now, because most tasks are due soon.
      const ahead = Math.sqrt(Math.max(1_000, at - now) * Math.max(1_000, until - now));
      const middle = Math.min(until, Math.max(at, Math.floor(now + ahead)));
      const half = roundDown(middle, middle - at);
      const halves = [
        { start: keyAfterSimilar(key), until: half },
        { start: dueRange(half).end, until },
      ];
      return halves.filter((each) => each.start < dueRange(each.until).end);
    });
    periods.push(...unreadPeriods.flat());
  }
  return interleaveTypes(found);
}

/** Rounds a time down by up to 1/16 of `spanMs`, so that repeated samples read the same ranges. */
function roundDown(at: number, spanMs: number): number {
  const stepMs = 2 ** Math.floor(Math.log2(Math.max(1, spanMs / 16)));
  return at - (at % stepMs);
}

/**
 * The key after all tasks that are due at the same instant as `key`, and whose ids differ from its
 * id only in their generated end.
 */
function keyAfterSimilar(key: string): string {
  const idLength = idOfDueKey(key)?.length ?? 0;
  return prefixEnd(key.slice(0, key.length - Math.min(idLength, SEQUENCE_LENGTH)));
}

function recordsIn(entries: readonly Entry[]): DueRecord[] {
  return entries.flatMap((entry) =>
    idOfDueKey(entry.key) === undefined ? [] : (readOr(entry, decodeDue) ?? []),
  );
}

/** Removes duplicates, and orders the records so that the task types alternate. */
function interleaveTypes(found: readonly DueRecord[]): DueRecord[] {
  const records = [...new Map(found.map((record) => [record.id, record])).values()];
  records.sort((a, b) => (a.id < b.id ? -1 : 1));
  return interleave(Map.groupBy(records, ({ name }) => name).values());
}
