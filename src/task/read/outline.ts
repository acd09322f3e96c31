/**
 * Bounds the memory of code that reads many tasks, whose inputs and results may be large. Such code
 * holds only the *outline* of each task: its records without a large input or result.
 */

import { readBounded } from "../../store/bounded-reads.ts";
import type { Store } from "../../store/store.ts";
import { amendedEnd } from "../records/next-state.ts";
import { readTask, type StoredTask } from "./task-reader.ts";

/** A page of tasks or changes ends with the one that brings it to this size. */
export const LISTED_BYTES_MAX = 33_554_432;

const LARGE_BYTES = 262_144;

/** About the size of a decoded value as JSON, without writing it. */
export function roughBytes(value: unknown): number {
  if (typeof value === "string" || value instanceof Uint8Array) return value.length + 2;
  if (typeof value !== "object" || value === null) return 2;
  let bytes = 2;
  if (Array.isArray(value)) for (const item of value) bytes += roughBytes(item);
  else for (const key in value) bytes += key.length + roughBytes(Reflect.get(value, key));
  return bytes;
}

/** Whether a value is too large to be held for each of many tasks. */
export function isLarge(value: unknown): boolean {
  return roughBytes(value) > LARGE_BYTES;
}

/** Reads the {@link outlineOf} a task. */
export async function readOutline(store: Store, id: string): Promise<StoredTask | undefined> {
  const task = await readTask(store, id);
  return task && outlineOf(task);
}

/** Reads the outlines of many tasks, in the order of `ids`. */
export function readOutlines(
  store: Store,
  ids: readonly string[],
): Promise<(StoredTask | undefined)[]> {
  return readBounded(store, ids, (id, store) => readOutline(store, id));
}

/** A task without a large input or result. Never write such a task back. */
export function outlineOf(task: StoredTask): StoredTask {
  const { spec, state } = task;
  return {
    ...task,
    spec: isLarge(spec.input) ? { ...spec, input: undefined } : spec,
    state:
      state?.state === "succeeded" && isLarge(state.result)
        ? amendedEnd(state, { result: undefined })
        : state,
  };
}
