/**
 * Finds the lines that a sample of the first ones misses. Pauses and permits name their keys, so
 * the lines behind them are read directly, however many others there are.
 */
import { inLanes } from "../../base/async/lanes.ts";
import { spreadOver } from "../../base/collections/fair-share.ts";
import { groupBy } from "../../base/collections/group-by.ts";
import { afterKey, type KeyRange, prefixRange } from "../../store/range.ts";
import { SampleNote, sampleSize, sampleTurn } from "../../store/sampling.ts";
import type { Entry, Store } from "../../store/store.ts";
import {
  lineOf,
  linePrefix,
  lineRange,
  linesOf,
  namesOfLine,
  parsePermitKey,
  permitRange,
} from "../../task/keys/limit-keys.ts";
import { followedTasks } from "../../task/read/followed.ts";
import { openLimits } from "../../task/records/index-entries.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { readLimit } from "./limit-settings.ts";
import type { LimitedLine } from "./line-limits.ts";
import type { LineSeen } from "./line-sample.ts";
import { pauseOf } from "./pauses.ts";

/** Most paused keys of a limit whose lines are read. */
const PAUSED_MAX = { full: 100, brief: 8 };
/** Lines of each kind by which a brief sample moves on in each check. */
const NEXT_LINES = { full: 0, brief: 3 };
/** Entries hold inputs. After a larger one, the sample rests for a check per this many bytes. */
const NEXT_BYTES = 400;
/** Permits that are read of a limit. */
const PERMITS_PAGE = { full: 1_000, brief: 100 };
/**
 * Of their keys: those at each end by age, and others in turn. A stalled key soon becomes the
 * oldest among busy ones, and stays the newest among slow ones.
 */
const KEYS_AT_END = { full: 4, brief: 1 };
const OTHER_KEYS = { full: 12, brief: 2 };

/** Where the next check goes on. */
const NEXT_LINE = new SampleNote<{ readonly start: string; readonly rests: number }>();
const NEXT_PERMIT = new SampleNote<string>();

type Limits = readonly LimitRecord[];

/** Besides those `seen`: the lines of paused keys and of followed tasks, and the next ones. */
export async function furtherLines(
  store: Store,
  now: number,
  queue: string,
  seen: readonly LimitedLine[],
): Promise<LineSeen[]> {
  const kinds = [...groupBy(seen, ({ range }) => namesOfLine(range.start) ?? "")];
  const paused = await inLanes(kinds, ([, own]) => pausedIn(store, now, own[0]?.limits ?? []));
  const followed = followedTasks(store).map(({ spec, state }) => openLimits(spec, state));
  const named = await readLines(store, queue, [...paused.flat(), ...followed]);
  const next = await inLanes(kinds, ([names, own]) =>
    nextLines(store, linesOf(queue, names), own.at(-1)?.range.end),
  );
  const found = new Map([...named, ...next.flat()].map((line) => [line.range.start, line]));
  for (const { range } of seen) found.delete(range.start);
  return [...found.values()];
}

/** Lines like that of `limits`, for some of the keys of `limit` that have holders. */
export async function linesBehindHolders(
  store: Store,
  queue: string,
  limits: Limits,
  limit: LimitRecord,
): Promise<LineSeen[]> {
  const { start, end } = permitRange({ name: limit.name });
  const subject = `${queue} ${limit.name}`;
  const { entries, more } = await store.range(
    { start: NEXT_PERMIT.recall(store, subject) ?? start, end },
    { limit: sampleSize(store, PERMITS_PAGE), keysOnly: true },
  );
  if (more) NEXT_PERMIT.keep(store, afterKey(entries.at(-1)?.key ?? start), subject);
  const pools = groupBy(entries, ({ key }) => parsePermitKey(key)?.key ?? "");
  const takenAt = (key: string) => Math.max(...(pools.get(key) ?? []).map((p) => p.modRevision));
  const keys = [...pools.keys()];
  const byAge = keys.toSorted((a, b) => takenAt(a) - takenAt(b));
  const atEnd = sampleSize(store, KEYS_AT_END);
  const chosen = [
    ...byAge.slice(0, atEnd),
    ...byAge.slice(-atEnd),
    ...spreadOver(keys, sampleSize(store, OTHER_KEYS), sampleTurn(store)),
  ];
  return readLines(
    store,
    queue,
    chosen.map((key) => withKey(limits, limit, key)),
  );
}

/** The same limits for each paused key of one of them. */
async function pausedIn(store: Store, now: number, limits: Limits): Promise<Limits[]> {
  const keyed = limits.filter(({ key }) => key !== undefined);
  const found = await inLanes(keyed, async (limit) => {
    const { settings } = await readLimit(store, limit.name);
    const keys = Object.keys(settings?.paused ?? {}).filter(
      (key) => key !== "" && pauseOf(settings, key, now),
    );
    const some = spreadOver(keys, sampleSize(store, PAUSED_MAX), sampleTurn(store));
    return some.map((key) => withKey(limits, limit, key));
  });
  return found.flat();
}

/** Limits that share their key in one line usually do so in all. */
function withKey(limits: Limits, { key: former }: LimitRecord, key: string): Limits {
  return limits.map((limit) => (limit.key === former ? { ...limit, key } : limit));
}

/** The first task of each of these lines. */
async function readLines(store: Store, queue: string, all: readonly Limits[]): Promise<LineSeen[]> {
  const lines = new Set(all.filter(({ length }) => length > 0).map(lineOf));
  const pages = await inLanes([...lines], (line) =>
    store.range(prefixRange(linePrefix(queue, line)), { limit: 1 }),
  );
  return pages.flatMap(({ entries, more }) => entries.map((head) => lineAt(head, more)));
}

/** Goes on where the last check has stopped, and after the last line at `first` again. */
async function nextLines(store: Store, kind: KeyRange, first = kind.start): Promise<LineSeen[]> {
  const lines: LineSeen[] = [];
  let { start = first, rests = 0 } = NEXT_LINE.recall(store, kind.start) ?? {};
  while (rests === 0 && lines.length < sampleSize(store, NEXT_LINES)) {
    const [head] = (await store.range({ start, end: kind.end }, { limit: 1 })).entries;
    if (!head) return lines;
    lines.push(lineAt(head, true));
    start = lineRange(head.key).end;
    rests = Math.floor(head.value.byteLength / NEXT_BYTES);
  }
  NEXT_LINE.keep(store, { start, rests: lines.length > 0 ? rests : rests - 1 }, kind.start);
  return lines;
}

function lineAt(head: Entry, long: boolean): LineSeen {
  return { range: lineRange(head.key), heads: [head], long };
}
