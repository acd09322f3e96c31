/** The keys of what workers publish of their definitions. */
import { type KeyRange, prefixRange } from "../../store/range.ts";

/** `definition/{name}`: what a producer must know of a task type. */
export function definitionKey(name: string): string {
  return `definition/${name}`;
}

/** The published definitions of all task types. */
export const DEFINITIONS_RANGE: KeyRange = prefixRange(definitionKey(""));
