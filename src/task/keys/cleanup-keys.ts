/** Builds and parses the keys of cleanup entries; see `task/indexes/cleanup.ts`. */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** `cleanup/{id}#{name}`: what to delete once the task is gone. */
export function cleanupKey(id: string, name: string): string {
  return `${PREFIX.cleanup}${id}#${name}`;
}

/** The cleanup entries of one task id, or of all tasks. */
export function cleanupRange(id?: string): KeyRange {
  return prefixRange(id === undefined ? PREFIX.cleanup : cleanupKey(id, ""));
}

/**
 * The cleanup entries of a task's descendants, whose ids begin with `{id}/`. The range also
 * includes unrelated tasks whose ids happen to begin that way.
 */
export function cleanupBelowRange(id: string): KeyRange {
  return prefixRange(`${PREFIX.cleanup}${id}/`);
}

/** The id in such a key; `undefined` for other keys. */
export function idOfCleanupKey(key: string): string | undefined {
  return /^cleanup\/([^#]+)#/.exec(key)?.[1];
}
