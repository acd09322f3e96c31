/**
 * Reads the indexes of retries and of paused workflows, for the health checks.
 *
 * Both are ordered by time, so one task type can fill the first pages and hide the others. A
 * "survey" therefore reads many entries, which are small and name the type, and then probes the
 * rest of the index at doubling time intervals. The periodic check reuses a survey for a while.
 */
import { INSTANT_MS_MAX } from "../base/time/date.ts";
import { PageReader } from "../store/page-reader.ts";
import { afterKey, countIn } from "../store/range.ts";
import { SampleNote, sampleSize } from "../store/sampling.ts";
import type { Entry, KeyRange, Store } from "../store/store.ts";
import { PAUSED_RANGE, parseProblemKey, problemRange, RETRY_RANGE } from "../task/keys/keyspace.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeDue } from "../task/records/decode.ts";

const RANGES: Readonly<Record<Index, KeyRange>> = { retry: RETRY_RANGE, paused: PAUSED_RANGE };
/** Most entries that a survey reads from the front, before it begins to probe. */
const SURVEYED_MAX = { full: 2_000, small: 1_250 };
const PAGE_SIZE = 250;
const PROBE_SIZE = 20;
/**
 * How long a survey is reused: `perEntry` for each of its entries, up to `max`. The time grows with
 * the cost, so that surveys do not use up the periodic check's read budget. A complete survey is
 * reused for up to `unchanged` if the index still has the same size.
 */
const REUSE_MS = { perEntry: 60, max: 70_000, unchanged: 300_000 };

type Index = "retry" | "paused";

/** A task in one of the indexes. */
export interface IndexedRetry {
  readonly id: string;
  readonly name: string;
}

/** Some entries of an index, by time. */
export interface RetrySample {
  readonly entries: readonly IndexedRetry[];
  readonly more: boolean;
}

interface Survey extends RetrySample {
  readonly at: number;
  /** The types that the workers reported as failing then. */
  readonly failing: readonly string[];
}

/** Passes a survey from one periodic check to the next. For other callers it is always empty. */
const LAST_SURVEY = new SampleNote<Survey>();

/** The entries that are due first. */
export async function readFront(store: Store, index: Index, limit: number): Promise<RetrySample> {
  const { entries, more } = await new PageReader(store).range(RANGES[index], { limit });
  return { entries: retriesIn(entries), more };
}

/** Reads a short index entirely. Of a long one, it reads the front and then probes the rest. */
export async function surveyIndex(store: Store, index: Index): Promise<RetrySample> {
  const found: Entry[] = [];
  const reader = new PageReader(store);
  let rest: KeyRange | undefined = RANGES[index];
  const readPage = async (range: KeyRange, limit: number) => {
    const { entries, more } = await reader.range(range, { limit });
    const last = entries.at(-1);
    found.push(...entries);
    return more && last ? { start: afterKey(last.key), end: range.end } : undefined;
  };
  while (rest && found.length < sampleSize(store, SURVEYED_MAX))
    rest = await readPage(rest, PAGE_SIZE);
  const more = rest !== undefined;
  // Skip 1 s from the last entry and read a few, then skip 2 s, then 4 s, and so on.
  for (let gapMs = 1_000; rest; gapMs *= 2) {
    const lastAt = parseProblemKey(found.at(-1)?.key ?? "")?.at ?? INSTANT_MS_MAX;
    if (lastAt + gapMs >= INSTANT_MS_MAX) break;
    rest = await readPage(problemRange(index, lastAt + gapMs, INSTANT_MS_MAX), PROBE_SIZE);
  }
  return { entries: retriesIn(found), more };
}

/**
 * A survey of the retries. The periodic diagnosis may get an earlier one, unless the workers report
 * a type as `failing` that they did not report then.
 */
export async function recentSurvey(
  store: Store,
  now: number,
  failing: readonly string[],
): Promise<RetrySample> {
  const last = LAST_SURVEY.recall(store);
  const isRecent =
    last &&
    failing.every((name) => last.failing.includes(name)) &&
    (await isReusable(store, now, last));
  const survey = isRecent ? last : { ...(await surveyIndex(store, "retry")), at: now, failing };
  LAST_SURVEY.keep(store, survey);
  return survey;
}

async function isReusable(
  store: Store,
  now: number,
  { entries, more, at }: Survey,
): Promise<boolean> {
  const ageMs = Math.abs(now - at);
  if (ageMs < Math.min(entries.length * REUSE_MS.perEntry, REUSE_MS.max)) return true;
  if (more || ageMs >= REUSE_MS.unchanged) return false;
  return (await countIn(store, RETRY_RANGE)) === entries.length;
}

/** Decodes entries, without duplicates: a task that is retried between two pages is in both. */
function retriesIn(entries: readonly Entry[]): IndexedRetry[] {
  const records = entries.flatMap((entry) =>
    parseProblemKey(entry.key) ? (readOr(entry, decodeDue) ?? []) : [],
  );
  return [...new Map(records.map((record) => [record.id, record])).values()];
}
