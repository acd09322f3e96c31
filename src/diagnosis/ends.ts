/** Reads the indexes of tasks that have failed or expired. */
import { inLanes } from "../base/async/lanes.ts";
import { INSTANT_MS_MAX } from "../base/time/date.ts";
import { PageReader } from "../store/page-reader.ts";
import { countIn, firstOfEach } from "../store/range.ts";
import type { Entry, KeyRange, Store } from "../store/store.ts";
import {
  failedKey,
  failedRange,
  parseFailedKey,
  parseTroubleKey,
  troubleRange,
} from "../task/keys/keyspace.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeDue, decodeFailed } from "../task/records/decode.ts";
import type { End } from "./ended-advice.ts";

/** Most queues with failed tasks that are examined. */
const QUEUES_MAX = 200;

/** The end of one task. */
export interface IndexedEnd extends End {
  readonly id: string;
  readonly code: "failed" | "expired";
  /** Its type and kind of end. */
  readonly subject: string;
}

interface Period {
  readonly from: number;
  readonly now: number;
}

/** The part of an index from a time on. */
type Index = (from: number) => KeyRange;

/** The oldest and the newest ends of a period, at most so many of each index or queue. */
export async function readEnds(
  store: Store,
  period: Period,
  most: { readonly oldest: number; readonly newest: number },
): Promise<IndexedEnd[]> {
  const firsts = await firstOfEach(new PageReader(store), failedRange(), QUEUES_MAX);
  const failed = firsts.flatMap(({ key }): Index[] => {
    const { queue } = parseFailedKey(key) ?? {};
    if (!queue) return [];
    return [(from) => ({ start: failedKey(queue, from, ""), end: failedRange(queue).end })];
  });
  const expired: Index = (from) => troubleRange("expired", from, INSTANT_MS_MAX);
  const ends = await inLanes([expired, ...failed], async (index) => {
    const { entries, more } = await store.range(index(period.from), { limit: most.oldest });
    const newest = more ? await readNewest(store, index, period, most.newest) : [];
    const later = newest.filter(({ key }) => key > (entries.at(-1)?.key ?? ""));
    return [...entries, ...later].flatMap((entry) => endOf(entry, more) ?? []);
  });
  return ends.flat();
}

/** A store reads only forwards, so this bisects the period for a time that few entries follow. */
async function readNewest(store: Store, index: Index, { from, now }: Period, limit: number) {
  let [early, late, count] = [from, now + 1, 0];
  while (late - early > 1 && count < limit / 2) {
    const middle = Math.floor((early + late) / 2);
    const following = await countIn(store, index(middle));
    if (following > limit) early = middle;
    else [late, count] = [middle, following];
  }
  return (await store.range(index(count > 0 ? late : early), { limit })).entries;
}

function endOf(entry: Entry, more: boolean): IndexedEnd | undefined {
  const failed = parseFailedKey(entry.key);
  const letter = failed && readOr(entry, decodeFailed);
  const { name } = (failed ? letter : readOr(entry, decodeDue)) ?? {};
  const place = failed ?? parseTroubleKey(entry.key);
  if (!place || name === undefined) return undefined;
  const code = failed ? ("failed" as const) : ("expired" as const);
  const isUnknown = letter?.error.code === "OUTCOME_UNKNOWN";
  const subject = `${name} ${isUnknown ? "unknown" : (letter?.reason ?? code)}`;
  return { ...place, name, code, more, subject, isUnknown, reason: letter?.reason };
}
