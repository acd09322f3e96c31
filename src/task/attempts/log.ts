/**
 * The log of a task: lines of text from its attempts, kept until the task is removed.
 *
 * It is a ring of {@link LOG_SLOTS} entries of at most {@link LOG_CHUNK_BYTES_MAX} each, so new
 * lines overwrite the oldest and no write is needed to remove them. Lines are numbered across
 * attempts, so a reader can continue where it was and notices gaps.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { shortened } from "../../base/text/printable.ts";
import { ENCRYPTED } from "../../base/values/envelope.ts";
import { requireInteger, requireKnownKeys, shown } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import type { PlainStore } from "../../store/views.ts";
import { LOG_SLOTS, logRange } from "../keys/log-keys.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeLog } from "../records/decode.ts";
import type { LogRecord } from "../records/records.ts";

/** Approximate largest entry of a log, in bytes. */
export const LOG_CHUNK_BYTES_MAX = 32_768;

/** Approximate size of a line besides its text. */
export const LOG_LINE_BYTES = 24;

/** Longest line of a log, in characters; longer ones are cut. */
export const LOG_LINE_LENGTH_MAX = 4_096;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) when what is to be logged is not text. */
export function requireLogText(text: unknown): asserts text is string {
  if (typeof text !== "string") {
    throw new InvalidOptionsError(`log takes a string; got ${shown(text)}.`);
  }
}

/** Splits a text into the lines that are kept, without line breaks; a cut line ends in "…". */
export function logLines(text: string): string[] {
  const lines = text.split(/\r?\n/);
  if (lines.length > 1 && lines.at(-1) === "") lines.pop();
  return lines.map((line) => shortened(line, LOG_LINE_LENGTH_MAX));
}

/**
 * The last `most` lines of a text, and the number of lines before them. Those are only counted,
 * because a program may log a million lines in one call.
 */
export function lastLogLines(text: string, most: number): { before: number; lines: string[] } {
  let start = text.endsWith("\n") ? text.length - 1 : text.length;
  for (let left = most; left > 0 && start >= 0; left -= 1) start = endBefore(text, start);
  if (start < 0) return { before: 0, lines: logLines(text) };
  let before = 0;
  for (let end = start; end >= 0; end = endBefore(text, end)) before += 1;
  return { before, lines: logLines(text.slice(start + 1)) };
}

/** Where the previous line ends, for the line that ends at `end`; -1 for the first line. */
function endBefore(text: string, end: number): number {
  return end === 0 ? -1 : text.lastIndexOf("\n", end - 1);
}

/** Which lines of a log to read. */
export interface LogOptions {
  /** Only lines after this number. Default: all that are kept. */
  readonly after?: number | undefined;
}

/** One line of a task's log. */
export interface LogLine {
  /** Its number, from 0, across all attempts. */
  readonly line: number;
  readonly at: Date;
  readonly attempt: number;
  readonly text: string;
}

/** The lines that are kept of a task's log. */
export interface LogPage {
  readonly lines: readonly LogLine[];
  /** Number of lines between `after` and the first of these that are no longer kept. */
  readonly dropped: number;
}

/** Reads the entries of a log, in the order of their lines. */
export async function readLogRecords(store: Store, id: string): Promise<LogRecord[]> {
  const { entries } = await store.range(logRange(id), { limit: LOG_SLOTS });
  const records = entries.flatMap((entry) => readOr(entry, decodeLog) ?? []);
  return records.sort((a, b) => a.chunk - b.chunk);
}

/**
 * Reads the kept lines of a task's log; none if there is no such task.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export async function readLog(
  store: PlainStore,
  id: string,
  options: LogOptions = {},
): Promise<LogPage> {
  requireKnownKeys("log", options, ["after"]);
  const after = requireInteger("after", options.after ?? -1, -1, Number.MAX_SAFE_INTEGER);
  const lines: LogLine[] = [];
  for (const { first, lines: stored, texts } of await readLogRecords(store, id)) {
    for (const [index, [at, attempt, text]] of stored.entries()) {
      const line = first + index;
      if (line > after)
        lines.push({ line, at: new Date(at), attempt, text: texts ? ENCRYPTED : text });
    }
  }
  const oldest = lines[0]?.line ?? after + 1;
  return { lines, dropped: oldest - after - 1 };
}
