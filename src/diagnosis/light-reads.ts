/**
 * Reads tasks for a sample. A small sample is bounded by records rather than tasks, because a task
 * that has failed often costs as much to read as ten others.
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
 * Reads tasks up to the bound, or all in a full sample. Those in `read` count against the bound.
 */
export async function readFirst(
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
