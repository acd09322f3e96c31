import { INSTANT_MS_MAX, type Instant } from "../../base/date.ts";
import type { Duration } from "../../base/duration.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { momentMs } from "../../base/moment.ts";
import {
  requireInteger,
  requireKnownKeys,
  requireOneOf,
  requireText,
  shown,
} from "../../base/options.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, inRange, type KeyRange } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import type { TaskFailure } from "../../task/failure.ts";
import { failedRange, parseFailedKey } from "../../task/keys/keyspace.ts";
import { requireIdPrefix, requireQueue, requireTaskName } from "../../task/keys/names.ts";
import type { AtOption } from "../../task/read/as-of.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeFailed } from "../../task/records/decode.ts";
import type { FailReason } from "../../task/records/records.ts";

/** Selects failed tasks. All given conditions must hold. */
export interface DeadLetterFilter {
  /** The queue in which they waited last. */
  readonly queue?: string;
  readonly reason?: FailReason;
  /** The name or the code of their error. */
  readonly error?: string;
  /** The name of the task. */
  readonly name?: string;
  /** The prefix of their ids. */
  readonly prefix?: string;
  /** Earliest time of failure: an instant, or how long ago, as in `"10m"`. */
  readonly since?: Instant | Duration;
  /** Latest time of failure, given like `since`. */
  readonly until?: Instant | Duration;
}

/** Options for listing failed tasks. */
export interface DeadLetterListOptions extends DeadLetterFilter, AtOption {
  /** Most tasks on a page, 1 to 1,000. Default 100. */
  readonly limit?: number;
  /** The `cursor` of the previous page. */
  readonly cursor?: string;
}

/** A failed task. `backend.get` returns all that is known of it. */
export interface DeadLetter {
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  readonly reason: FailReason;
  /** Attempts begun. */
  readonly attempt: number;
  /** Name, code and the beginning of the message. */
  readonly error: TaskFailure;
  readonly failedAt: Date;
}

/** One page of failed tasks. Pages before the last one may be short, or even empty. */
export interface DeadLetterPage {
  readonly letters: readonly DeadLetter[];
  /** Continues the listing; absent on the last page. */
  readonly cursor: string | undefined;
  /** Revision at which the last part of the page was read. */
  readonly revision: Revision;
}

/** Every {@link FailReason}, in the order of the type. */
export const FAIL_REASONS: readonly FailReason[] = [
  "error",
  "no-retry",
  "invalid",
  "timeout",
  "total-timeout",
  "worker-lost",
];

/** The options of {@link DeadLetterFilter}. */
export const FILTER_OPTIONS: readonly string[] = [
  ...["queue", "reason", "error", "name", "prefix", "since", "until"],
];

const ERROR_LENGTH_MAX = 200;
/** Most index entries read per page, so that a filter for a rare kind does not read them all. */
const KEYS_READ_MAX = 20_000;

/** A validated filter: the range to read, and a test for each task in it. */
export interface ResolvedFilter {
  readonly range: KeyRange;
  fits(letter: DeadLetter): boolean;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the member that is not allowed. */
export function resolveFilter(given: DeadLetterFilter, now: number): ResolvedFilter {
  const queue = given.queue === undefined ? undefined : requireQueue(given.queue);
  const reason =
    given.reason === undefined ? undefined : requireOneOf("reason", given.reason, FAIL_REASONS);
  const error =
    given.error === undefined ? undefined : requireText("error", given.error, ERROR_LENGTH_MAX);
  const name = given.name === undefined ? undefined : requireTaskName(given.name);
  const prefix = given.prefix === undefined ? undefined : requireIdPrefix(given.prefix, "prefix");
  const [from, to] = [
    given.since === undefined ? 0 : momentMs("since", given.since, now),
    given.until === undefined ? INSTANT_MS_MAX : momentMs("until", given.until, now),
  ];
  if (from > to) throw new InvalidOptionsError("since must not be later than until.");
  return {
    range: failedRange(queue),
    fits: (letter) =>
      letter.failedAt.getTime() >= from &&
      letter.failedAt.getTime() <= to &&
      (reason === undefined || letter.reason === reason) &&
      (error === undefined || letter.error.name === error || letter.error.code === error) &&
      (name === undefined || letter.name === name) &&
      (prefix === undefined || letter.id.startsWith(prefix)),
  };
}

/** Lists failed tasks by queue, the oldest failure first. Reads only their index. */
export async function listDeadLetters(
  store: Store,
  options: DeadLetterListOptions,
  now: number,
): Promise<DeadLetterPage> {
  requireKnownKeys("deadLetters", options, [...FILTER_OPTIONS, "limit", "cursor", "at"]);
  const filter = resolveFilter(options, now);
  const limit = requireInteger("limit", options.limit ?? 100, 1, 1_000);
  const { range } = filter;
  let start =
    options.cursor === undefined ? range.start : afterKey(cursorIn(range, options.cursor));
  const reader = new PageReader(store);
  const letters: DeadLetter[] = [];
  for (let keys = 0; ; ) {
    const page = await reader.range({ start, end: range.end });
    const { revision } = page;
    for (const [index, entry] of page.entries.entries()) {
      const letter = readLetter(entry);
      if (!letter || !filter.fits(letter)) continue;
      letters.push(letter);
      const last = !page.more && index === page.entries.length - 1;
      if (letters.length === limit) {
        return { letters, cursor: last ? undefined : entry.key, revision };
      }
    }
    const lastKey = page.entries.at(-1)?.key;
    if (!page.more || lastKey === undefined) {
      return { letters, cursor: undefined, revision };
    }
    keys += page.entries.length;
    start = afterKey(lastKey);
    if (keys >= KEYS_READ_MAX) return { letters, cursor: lastKey, revision };
  }
}

/** Reads all kept tasks that had failed at a revision, or as many as may be read at once. */
export async function readFailures(
  store: Store,
  until: Revision = Number.POSITIVE_INFINITY,
): Promise<{ readonly letters: readonly DeadLetter[]; readonly complete: boolean }> {
  const reader = new PageReader(store);
  const letters: DeadLetter[] = [];
  let { start } = failedRange();
  const { end } = failedRange();
  for (let keys = 0; keys < KEYS_READ_MAX; ) {
    const { entries, more } = await reader.range({ start, end });
    const meant = entries.filter(({ modRevision }) => modRevision <= until);
    letters.push(...meant.flatMap((entry) => readLetter(entry) ?? []));
    const last = entries.at(-1);
    if (!more || !last) return { letters, complete: true };
    keys += entries.length;
    start = afterKey(last.key);
  }
  return { letters, complete: false };
}

/** Reads an index entry; `undefined` if it is damaged, which is reported, or not from etask. */
export function readLetter(entry: Entry): DeadLetter | undefined {
  const key = parseFailedKey(entry.key);
  const record = key && readOr(entry, decodeFailed);
  if (!key || !record) return undefined;
  const { name, reason, attempt, error } = record;
  const { id, queue, at } = key;
  return { id, name, queue, reason, attempt, error, failedAt: new Date(at) };
}

function cursorIn(range: KeyRange, cursor: unknown): string {
  if (typeof cursor === "string" && parseFailedKey(cursor) && inRange(range, cursor)) return cursor;
  throw new InvalidOptionsError(
    `cursor must come from a previous listing of the same queue; got ${shown(cursor)}.`,
  );
}
