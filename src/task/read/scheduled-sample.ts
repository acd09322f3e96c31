/**
 * Samples the scheduled tasks for the diagnosis, with a bounded number of reads. Many tasks may be
 * due at the same time and fill a page, so the sample also reads at later times.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { interleave } from "../../base/collections/fair-share.ts";
import { groupBy } from "../../base/collections/group-by.ts";
import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { prefixEnd } from "../../store/range.ts";
import { sampleSize } from "../../store/sampling.ts";
import type { Entry, Store } from "../../store/store.ts";
import { dueRange, dueTime, idOfDueKey, laterDueRange } from "../keys/keyspace.ts";
import { SEQUENCE_LENGTH } from "../keys/ready-keys.ts";
import { decodeDue } from "../records/decode.ts";
import type { DueRecord } from "../records/records.ts";
import { readOr } from "./task-reader.ts";

/** Further pages begin this many minutes ahead. */
export const MINUTES_AHEAD: readonly number[] = [1, 10, 60, 1_440, 10_080];
/** Most further reads of a wider sample, and the entries of each. */
const PROBES_MAX = 48;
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
    .map((minutes) => roughly(now + minutes * 60_000, minutes * 60_000))
    .map((from) => laterDueRange(from, INSTANT_MS_MAX - 1))
    // The others would return the first page again.
    .filter(({ start }) => start > (first.entries[0]?.key ?? ""));
  const later = await mapConcurrent(ranges, (range) => store.range(range, { limit }));
  const entries = [first, ...later].flatMap((page) => page.entries);
  return { due: interleaveTypes(recordsIn(entries)), more: first.more };
}

/**
 * Adds tasks from the periods that a sample has skipped. It reads the beginning of a period, and
 * then halves the rest of it, so empty periods cost one read however long they are.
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
  for (let left = PROBES_MAX; left > 0 && periods.length > 0; ) {
    const round = periods.splice(0, left);
    left -= round.length;
    const rests = await mapConcurrent(round, async ({ start, until }) => {
      const page = await store.range({ start, end: dueRange(until).end }, { limit });
      found.push(...recordsIn(page.entries));
      const key = page.entries.at(-1)?.key ?? "";
      const at = dueTime(key);
      if (!page.more || at === undefined) return [];
      // Near periods are halved sooner than far ones, because most tasks are due soon.
      const ahead = Math.sqrt(Math.max(1_000, at - now) * Math.max(1_000, until - now));
      const middle = Math.min(until, Math.max(at, Math.floor(now + ahead)));
      const half = roughly(middle, middle - at);
      const halves = [
        { start: afterAlike(key), until: half },
        { start: dueRange(half).end, until },
      ];
      return halves.filter((each) => each.start < dueRange(each.until).end);
    });
    periods.push(...rests.flat());
  }
  return interleaveTypes(found);
}

/** Rounds a time down by up to 1/16 of `spanMs`, so that repeated samples read the same ranges. */
function roughly(at: number, spanMs: number): number {
  const stepMs = 2 ** Math.floor(Math.log2(Math.max(1, spanMs / 16)));
  return at - (at % stepMs);
}

/** Skips the tasks of the same instant whose ids differ only in their generated end. */
function afterAlike(key: string): string {
  const idLength = idOfDueKey(key)?.length ?? 0;
  return prefixEnd(key.slice(0, key.length - Math.min(idLength, SEQUENCE_LENGTH)));
}

function recordsIn(entries: readonly Entry[]): DueRecord[] {
  return entries.flatMap((entry) =>
    idOfDueKey(entry.key) === undefined ? [] : (readOr(entry, decodeDue) ?? []),
  );
}

function interleaveTypes(found: readonly DueRecord[]): DueRecord[] {
  const records = [...new Map(found.map((record) => [record.id, record])).values()];
  records.sort((a, b) => (a.id < b.id ? -1 : 1));
  return interleave(groupBy(records, ({ name }) => name).values());
}
