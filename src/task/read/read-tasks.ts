/**
 * Reads a range of keys under `task/`, and groups the entries by task. A task is stored as several
 * adjacent keys, such as `task/{id}#spec` and `task/{id}#state`. A read that stops at its limit may
 * end in the middle of a task, so that task is left for the next read.
 */

import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import type { RangeSource } from "../../store/page-reader.ts";
import { afterKey, type KeyRange, sizeOf } from "../../store/range.ts";
import type { Entry, Revision } from "../../store/store.ts";
import { parseTaskKey } from "../keys/keyspace.ts";

/** About the most keys that a listing reads: a search must not read the whole store. */
export const KEYS_READ_MAX = 20_000;

/** Reading this many bytes counts as a key, so that a search among large tasks ends in time. */
export const BYTES_PER_KEY = 16_384;

/** The records of one task. */
export interface TaskEntries {
  readonly id: string;
  readonly entries: readonly Entry[];
}

/** The result of one read of a range. */
export interface TasksRead {
  /** Whole tasks, in the order of their ids. */
  readonly groups: readonly TaskEntries[];
  readonly revision: Revision;
  /** Number of keys read. */
  readonly keys: number;
  /** The rest of the range; `undefined` at its end. */
  readonly rest: KeyRange | undefined;
}

/** Reads the first tasks of a range, of at most `limit` keys. */
export async function readTasks(
  source: RangeSource,
  range: KeyRange,
  limit: number = RANGE_LIMIT_MAX,
): Promise<TasksRead> {
  const { entries, more, revision } = await source.range(range, { limit });
  const groups = groupsOf(entries);
  const lastKey = entries.at(-1)?.key;
  const read = { groups, revision, keys: entries.length };
  if (!more || lastKey === undefined) return { ...read, rest: undefined };
  // The last task may continue on the next page, so it is read again there.
  const cut = groups.length > 1 ? groups.pop() : undefined;
  const start = cut?.entries[0]?.key ?? afterKey(lastKey);
  return { ...read, rest: { start, end: range.end } };
}

/** Like {@link readTasks}, but the entries may have no values. */
export function readTaskKeys(
  source: RangeSource,
  range: KeyRange,
  limit?: number,
): Promise<TasksRead> {
  const keys: RangeSource = {
    range: (range, options) => source.range(range, { ...options, keysOnly: true }),
  };
  return readTasks(keys, range, limit);
}

/** The cost of a read, in keys of the usual size. */
export function costOf({ groups, keys }: TasksRead): number {
  const bytes = groups.reduce((sum, { entries }) => sum + sizeOf(entries), 0);
  return Math.max(keys, Math.floor(bytes / BYTES_PER_KEY));
}

/** Groups entries by task. They must be sorted by key, so that those of a task are adjacent. */
export function groupsOf(entries: readonly Entry[]): TaskEntries[] {
  const groups: { id: string; entries: Entry[] }[] = [];
  for (const entry of entries) {
    const id = parseTaskKey(entry.key)?.id;
    if (id === undefined) continue;
    const group = groups.at(-1);
    if (group?.id === id) group.entries.push(entry);
    else groups.push({ id, entries: [entry] });
  }
  return groups;
}
