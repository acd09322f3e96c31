/**
 * Builds and parses the keys of streams, whose records `task/steps/stream-records.ts` explains. All
 * keys of a task's streams begin with `stream/{id}#{created}/`, called `prefix` below. Then comes:
 *
 * - `!` for the *head*, the one record about all streams of the task;
 * - `!{part}` for the record of a *part*, what one piece of work (such as a try of a step) wrote;
 * - `{name}/{offset}.{part}` for a batch of written values, or a *reset*, which discards a part.
 *
 * An offset is a revision and a counter, in base 36 with a fixed width, so that it sorts as text.
 */
import { digestOf } from "../../base/values/digest.ts";
import { type KeyRange, prefixEnd, prefixRange } from "../../store/range.ts";
import type { Revision } from "../../store/store.ts";
import { PREFIX } from "./families.ts";

/**
 * The internal stream that lists the child tasks which were started with `streams: true`, so that
 * readers can follow their streams too. No user's stream can have this name.
 */
export const LINKS = "~shown";

/** The streams of every task that has ever had this id, or without an id those of all tasks. */
export function streamsRange(id?: string): KeyRange {
  return prefixRange(id === undefined ? PREFIX.stream : `${PREFIX.stream}${id}#`);
}

/**
 * The smallest range with the streams of a task and of its descendants, `{id}/…`. It also includes
 * unrelated tasks whose ids continue `id` with a character that sorts before "/", such as "-".
 */
export function streamsTreeRange(id: string): KeyRange {
  return { start: streamsRange(id).start, end: prefixEnd(`${PREFIX.stream}${id}/`) };
}

/** `stream/{id}#{created}/`: the streams of the task that was created at that revision. */
export function streamsPrefix(id: string, created: Revision): string {
  return `${PREFIX.stream}${id}#${created}/`;
}

/** The id of the task to which a key of streams belongs. */
export function taskOfStreamKey(key: string): string {
  return key.slice(PREFIX.stream.length, key.indexOf("#"));
}

/** The key of the head. Append the id of a part to get the key of that part's record. */
export function streamHeadKey(prefix: string): string {
  return `${prefix}!`;
}

/** The key of an entry. For a batch, `offset` is where the batch ends. */
export function streamEntryKey(prefix: string, name: string, offset: string, part: string): string {
  return `${prefix}${name}/${offset}.${part}`;
}

/** Parses the key of an entry. `stream` is its prefix up to and including `{name}/`. */
export function parseStreamEntryKey(key: string): { stream: string; offset: string; part: string } {
  const start = key.lastIndexOf("/") + 1;
  const [offset = "", part = ""] = key.slice(start).split(".");
  return { stream: key.slice(0, start), offset, part };
}

/**
 * The entries of one stream after the offset `after`, up to and including the offset `last`; by
 * default all. A "/" is appended to each bound because it sorts just after the "." in a key.
 */
export function streamEntriesRange(prefix: string, name: string, after = "", last = "~"): KeyRange {
  return { start: `${prefix}${name}/${after && `${after}/`}`, end: `${prefix}${name}/${last}/` };
}

const REVISION_DIGITS = 11;
const COUNT_DIGITS = 8;
/** An upper bound on the number of events that one attempt writes. */
const ATTEMPT_EVENTS_MAX = 2 ** 26;

/**
 * Builds an offset. `revision` is that of the task's state record while the event is written. A
 * later attempt has a higher revision, so it need not find out where the previous one stopped.
 */
export function streamOffset(revision: Revision, count: number): string {
  return revisionText(revision) + count.toString(36).padStart(COUNT_DIGITS, "0");
}

/**
 * The value at which an attempt starts its counter: a pseudo-random number, derived from its worker
 * and the time at which it took the task. After a restore from a backup, another attempt may run
 * under the same revision, and must not repeat the offsets that readers got from the lost one.
 */
export function startOfAttempt(worker: string | undefined, takenAt: number | undefined): number {
  return ATTEMPT_EVENTS_MAX + Number.parseInt(digestOf([worker, takenAt]).slice(0, 10), 16);
}

/** Whether an offset was counted from a {@link startOfAttempt}, not from 0. */
export function hasOwnStart(offset: string): boolean {
  return countOf(offset) >= ATTEMPT_EVENTS_MAX;
}

/** Whether two offsets come from one attempt: they have one revision, and close counters. */
export function isOfSameAttempt(one: string, other: string): boolean {
  const isNear = Math.abs(countOf(one) - countOf(other)) < ATTEMPT_EVENTS_MAX;
  return isNear && revisionOfOffset(one) === revisionOfOffset(other);
}

/** The revision in an offset. */
export function revisionOfOffset(offset: string): Revision {
  return Number.parseInt(offset.slice(0, REVISION_DIGITS), 36);
}

function countOf(offset: string): number {
  return Number.parseInt(offset.slice(REVISION_DIGITS), 36);
}

/** A revision as text that sorts. */
export function revisionText(revision: Revision): string {
  return revision.toString(36).padStart(REVISION_DIGITS, "0");
}

/** The offset that is `by` events later. */
export function shiftedOffset(offset: string, by: number): string {
  const count = countOf(offset) + by;
  return offset.slice(0, REVISION_DIGITS) + count.toString(36).padStart(COUNT_DIGITS, "0");
}

/** Whether text is an offset. */
export function isStreamOffset(text: string): boolean {
  return text.length === REVISION_DIGITS + COUNT_DIGITS && /^[0-9a-z]+$/.test(text);
}
