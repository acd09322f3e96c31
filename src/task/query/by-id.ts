/** Lists tasks in the order of their ids by scanning them. The caller applies the filter. */
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import type { KeyRange } from "../../store/range.ts";
import { afterTask, TASK_KEYS_MAX, tasksRange } from "../keys/keyspace.ts";
import { isId } from "../keys/names.ts";
import { costOf, readTasks, type TasksRead } from "../read/read-tasks.ts";
import { joinTask } from "../read/task-reader.ts";
import { type IndexSlice, type Listing, wrongCursor } from "./listing.ts";

/** The keys of the tasks with the prefix that follow the cursor, which is an id. */
export function rangeAfterCursor({ prefix, cursor }: Listing): KeyRange {
  const { start, end } = tasksRange(prefix);
  const id = idInCursor(cursor);
  return { start: id === undefined ? start : afterTask(id), end };
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) for the cursor of a list in another order. */
export function idInCursor(cursor: string | undefined): string | undefined {
  if (cursor === undefined || isId(cursor)) return cursor;
  throw wrongCursor(cursor);
}

/** The keys of a first read. Most tasks have two or three, and usually all tasks match. */
export function keysForPage({ limit }: Listing): number {
  return Math.min(RANGE_LIMIT_MAX, TASK_KEYS_MAX + 3 * limit);
}

/** All tasks with the prefix. `keyLimits` are those of the first reads. */
export async function* scanById(
  listing: Listing,
  keyLimits: readonly number[] = [keysForPage(listing)],
): AsyncGenerator<IndexSlice & { readonly read: TasksRead }, void> {
  const reader = new PageReader(listing.store);
  let range: KeyRange | undefined = rangeAfterCursor(listing);
  for (let reads = 0; range; reads += 1) {
    const read: TasksRead = await readTasks(reader, range, keyLimits[reads]);
    const { groups, revision, rest } = read;
    const listed = groups.flatMap(({ id, entries }) => {
      const task = joinTask(entries, revision);
      return task ? [{ id, cursor: id, task }] : [];
    });
    const last = groups.at(-1)?.id;
    // A page with only keys that other programs wrote has no task id to use as a cursor, so it is
    // not yielded unless it is the last.
    if (!rest || last !== undefined) {
      yield { listed, cursor: rest && last, revision, keys: costOf(read), read };
    }
    range = rest;
  }
}
