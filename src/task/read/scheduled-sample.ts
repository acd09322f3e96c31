import { inLanes } from "../../base/async/lanes.ts";
import { groupBy } from "../../base/collections/group-by.ts";
import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import type { Store } from "../../store/store.ts";
import { dueRange, idOfDueKey, laterDueRange } from "../keys/keyspace.ts";
import { decodeDue } from "../records/decode.ts";
import type { DueRecord } from "../records/records.ts";
import { readOr } from "./task-reader.ts";

/** Further pages begin this many minutes ahead, so that one crowd does not hide all later tasks. */
export const MINUTES_AHEAD: readonly number[] = [1, 10, 60, 1_440, 10_080];

/** Reads up to six pages of scheduled tasks. Their types take turns, lowest ids first. */
export async function sampleScheduled(
  store: Store,
  now: number,
  limit: number,
): Promise<{ readonly due: readonly DueRecord[]; readonly more: boolean }> {
  const first = await store.range(dueRange(INSTANT_MS_MAX - 1), { limit });
  const later = await inLanes(first.more ? MINUTES_AHEAD : [], (minutes) =>
    store.range(laterDueRange(now + minutes * 60_000, INSTANT_MS_MAX - 1), { limit }),
  );
  const entries = [first, ...later].flatMap((page) => page.entries);
  const records = [...new Map(entries.map((entry) => [idOfDueKey(entry.key), entry]))]
    .flatMap(([id, entry]) => (id === undefined ? [] : (readOr(entry, decodeDue) ?? [])))
    .sort((a, b) => (a.id < b.id ? -1 : 1));
  const due = [...groupBy(records, ({ name }) => name).values()]
    .flatMap((own) => [...own.entries()])
    .sort(([a], [b]) => a - b)
    .map(([, record]) => record);
  return { due, more: first.more };
}
