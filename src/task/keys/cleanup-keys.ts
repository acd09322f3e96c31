/** The keys of the cleanup index; see `task/indexes/cleanup.ts`. */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** `cleanup/{id}#{name}`: what to delete once the task is gone. */
export function cleanupKey(id: string, name: string): string {
  return `${PREFIX.cleanup}${id}#${name}`;
}

/** The entries of one id, or all. */
export function cleanupRange(id?: string): KeyRange {
  return prefixRange(id === undefined ? PREFIX.cleanup : cleanupKey(id, ""));
}

/** The entries of the tasks below one, and of others whose ids begin in the same way. */
export function cleanupBelowRange(id: string): KeyRange {
  return prefixRange(`${PREFIX.cleanup}${id}/`);
}

/** The id in such a key; `undefined` for other keys. */
export function idOfCleanupKey(key: string): string | undefined {
  return /^cleanup\/([^#]+)#/.exec(key)?.[1];
}
