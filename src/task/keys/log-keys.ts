/** The keys of a task's log. They are not under `task/`, so that reading a task skips its log. */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** Number of entries in the log of a task; they form a ring, so the newest lines are kept. */
export const LOG_SLOTS = 4;

/** `log/{id}#{slot}`: holds the `chunk`th block of lines, in place of an old one. */
export function logKey(id: string, chunk: number): string {
  return `${PREFIX.log}${id}#${chunk % LOG_SLOTS}`;
}

/** The keys of all entries that the log of a task may have. */
export function logKeys(id: string): string[] {
  return Array.from({ length: LOG_SLOTS }, (_, slot) => logKey(id, slot));
}

/** The log of one task. */
export function logRange(id: string): KeyRange {
  return prefixRange(`${PREFIX.log}${id}#`);
}
