/** The keys of streams; see `task/steps/stream-records.ts`. */
import { digestOf } from "../../base/values/digest.ts";
import { type KeyRange, prefixEnd, prefixRange } from "../../store/range.ts";
import type { Revision } from "../../store/store.ts";
import { PREFIX } from "./families.ts";

/** The stream that lists the child tasks with `streams: true`. No user's stream has this name. */
export const LINKS = "~shown";

/** The streams of all tasks that have had an id, or of all tasks. */
export function streamsRange(id?: string): KeyRange {
  return prefixRange(id === undefined ? PREFIX.stream : `${PREFIX.stream}${id}#`);
}

/**
 * The smallest range with the streams of a task and of all below it. Between the two lie the tasks
 * whose ids continue this one with a character that sorts before "/", such as "-".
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

/** `…/!`: the head of a task's streams. A part's record has this key, followed by its id. */
export function streamHeadKey(prefix: string): string {
  return `${prefix}!`;
}

/** `…/{name}/{offset}.{part}`: a batch that ends at this offset, or the reset of the part. */
export function streamEntryKey(prefix: string, name: string, offset: string, part: string): string {
  return `${prefix}${name}/${offset}.${part}`;
}

/** The fields of such a key; `stream` is the start of its {@link streamEntriesRange}. */
export function parseStreamEntryKey(key: string): { stream: string; offset: string; part: string } {
  const start = key.lastIndexOf("/") + 1;
  const [offset = "", part = ""] = key.slice(start).split(".");
  return { stream: key.slice(0, start), offset, part };
}

/** The entries of one stream: all, or those after an offset, up to and including another. */
export function streamEntriesRange(prefix: string, name: string, after = "", last = "~"): KeyRange {
  return { start: `${prefix}${name}/${after && `${after}/`}`, end: `${prefix}${name}/${last}/` };
}

const REVISION_DIGITS = 11;
const COUNT_DIGITS = 8;
/** More events than an attempt writes. */
const ATTEMPT_EVENTS = 2 ** 26;

/**
 * The position of an event in its stream, as text that sorts. `revision` is that of the task's
 * state under which it was written, so an attempt need not find out where the last one stopped.
 */
export function streamOffset(revision: Revision, count: number): string {
  return revisionText(revision) + count.toString(36).padStart(COUNT_DIGITS, "0");
}

/**
 * The count at which an attempt begins. After a restore, another attempt may run under the same
 * revision, and must not repeat the offsets that readers have got from the lost one.
 */
export function startOfAttempt(worker: string | undefined, takenAt: number | undefined): number {
  return ATTEMPT_EVENTS + Number.parseInt(digestOf([worker, takenAt]).slice(0, 10), 16);
}

/** Whether an offset was counted from a {@link startOfAttempt}, not from 0. */
export function hasOwnStart(offset: string): boolean {
  return countOf(offset) >= ATTEMPT_EVENTS;
}

/** Whether one attempt has counted both offsets. */
export function isOfSameAttempt(one: string, other: string): boolean {
  const isNear = Math.abs(countOf(one) - countOf(other)) < ATTEMPT_EVENTS;
  return isNear && revisionOfOffset(one) === revisionOfOffset(other);
}

/** The revision under which an offset was counted. */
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
