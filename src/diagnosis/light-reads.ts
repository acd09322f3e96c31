/**
 * Reads tasks for the health checks. A check on request reads all tasks that it asks for. The
 * periodic background check uses "small samples", which are limited by the number of stored records
 * rather than tasks: each failed attempt adds a record, so one task can cost as much as ten others.
 */
import { usesSmallSamples } from "../store/sampling.ts";
import type { Store } from "../store/store.ts";
import { readOutlines } from "../task/read/outline.ts";
import type { StoredTask } from "../task/read/task-reader.ts";

/** Enough for 40 tasks that have never failed. Each has a spec, a state, and its attempts. */
const RECORDS_MAX = 80;
const BATCH = 8;

/** Those of these tasks that exist. */
export async function readExisting(store: Store, ids: readonly string[]): Promise<StoredTask[]> {
  return (await readOutlines(store, [...new Set(ids)])).filter((task) => task !== undefined);
}

/**
 * Reads the first of these tasks, in batches, until the record limit is reached; without small
 * samples, reads them all. `read` are tasks that the caller has already read, which count towards
 * the limit.
 */
export async function readWithinBudget(
  store: Store,
  ids: readonly string[],
  read: readonly StoredTask[] = [],
): Promise<StoredTask[]> {
  if (!usesSmallSamples(store)) return readExisting(store, ids);
  const tasks: StoredTask[] = [];
  const records = () =>
    [...read, ...tasks].reduce((sum, task) => sum + 2 + task.attempts.length, 0);
  for (let at = 0; at < ids.length && records() < RECORDS_MAX; at += BATCH) {
    tasks.push(...(await readExisting(store, ids.slice(at, at + BATCH))));
  }
  return tasks;
}
