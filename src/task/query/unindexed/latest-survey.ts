/**
 * Step 1 of listing tasks newest first (`latest.ts`): finds the candidates by their keys alone.
 *
 * Keys are read in order. A *series* is the ids that have one prefix and then a time, such as
 * `mail/{ULID}`. If a read ends within one, its rest is noted and skipped, up to the present. So of
 * a million generated ids only some hundreds are read, but every id without a time is.
 */
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { nextTurn } from "../../../base/time/clock.ts";
import { PageReader } from "../../../store/page-reader.ts";
import { type KeyRange, overlap } from "../../../store/range.ts";
import type { Revision } from "../../../store/store.ts";
import { TASK_KEYS_MAX, taskKey, taskRange, tasksRange } from "../../keys/keyspace.ts";
import { readTaskKeys, type TasksRead } from "../../read/read-tasks.ts";
import { readOr } from "../../read/task-reader.ts";
import { decodeSpec } from "../../records/decode.ts";
import type { Listing, TimePosition } from "../listing.ts";
import { runningOrPendingIds } from "./by-state.ts";
import { candidatesOf, type ListCandidate } from "./candidates.ts";
import { confirmedTimeIn, type IdTime, unconfirmedTimeIn } from "./id-time.ts";
import { restAfterChildren } from "./skip-children.ts";

/** The size of the first read, and of each read after a skip: enough to notice a series. */
const PROBE_KEYS = 250;
/** Most running or pending tasks that {@link surveyByState} handles. */
const INDEXED_TASKS_MAX = 2_000;

/** The position of a task in the order of the revisions that have created the tasks. */
export interface RevisionPosition {
  readonly revision: Revision;
  readonly id: string;
}

/** The request for one page of the newest tasks. */
export interface LatestListing extends Listing {
  readonly range: KeyRange;
  readonly now: number;
  /** The cursor's position in each order. Without the second, the first applies to both. */
  readonly afterTime: TimePosition;
  readonly afterRevision: RevisionPosition | undefined;
}

/** What a survey has found. */
export interface KeySurvey {
  /** The tasks whose keys it has read. */
  readonly candidates: readonly ListCandidate[];
  /** For each series that it has skipped: the time in the last id read, and the skipped keys. */
  readonly skippedSeries: { readonly time: IdTime; readonly range: KeyRange }[];
  readonly revision: Revision;
}

/** Orders by revision, then by id. */
export function byRevision(a: RevisionPosition, b: RevisionPosition): number {
  return a.revision - b.revision || Number(a.id > b.id) - Number(a.id < b.id);
}

/** A shortcut if only running or pending tasks are wanted, and are few: reads only their keys. */
export async function surveyByState(listing: LatestListing): Promise<KeySurvey | undefined> {
  const active = await runningOrPendingIds(listing, listing.range);
  if (!active || active.ids.length > INDEXED_TASKS_MAX) return undefined;
  const reads = await mapConcurrent(active.ids, (id) =>
    readTaskKeys(listing.store, taskRange(id), TASK_KEYS_MAX),
  );
  return { candidates: reads.flatMap(candidatesOf), skippedSeries: [], revision: active.revision };
}

/** Reads all keys in order, and skips the series. */
export async function surveyKeys(listing: LatestListing): Promise<KeySurvey> {
  const reader = new PageReader(listing.store);
  const skippedSeries: KeySurvey["skippedSeries"] = [];
  const candidates: ListCandidate[] = [];
  let revision: Revision | undefined;
  let range = listing.range;
  let limit: number | undefined = PROBE_KEYS;
  for (;;) {
    const read = await readTaskKeys(reader, range, limit);
    revision ??= read.revision;
    // An embedded store answers without a turn of the event loop, which other work needs.
    if (limit === undefined) await nextTurn(listing.clock);
    candidates.push(...candidatesOf(read));
    if (!read.rest) return { candidates, skippedSeries, revision };
    const afterChildren = await restAfterChildren(listing, read);
    range = afterChildren ?? read.rest;
    if (range.start >= range.end) return { candidates, skippedSeries, revision };
    limit = afterChildren && PROBE_KEYS;
    const time = await timeInLastId(listing, read);
    if (!time) continue;
    const keyOfNow = tasksRange(time.firstIdAt(listing.now)).start;
    if (keyOfNow <= range.start) continue;
    skippedSeries.push({ time, range: overlap(range, { start: range.start, end: keyOfNow }) });
    range = { start: keyOfNow, end: range.end };
    limit = PROBE_KEYS;
  }
}

/** The time in the last id of a read, if the task's spec confirms that time. */
async function timeInLastId({ store }: Listing, read: TasksRead): Promise<IdTime | undefined> {
  const id = read.groups.at(-1)?.id ?? "";
  const entry = unconfirmedTimeIn(id) && (await store.get(taskKey(id, "spec")));
  const spec = entry && readOr(entry, decodeSpec);
  return spec && confirmedTimeIn(id, spec.createdAt);
}
