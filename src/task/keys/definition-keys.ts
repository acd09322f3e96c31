/** The keys of what workers and Beats publish of their definitions. */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** `definition/{name}`: what a producer must know of a task type. */
export function definitionKey(name: string): string {
  return `${PREFIX.definition}${name}`;
}

/** The published definitions of all task types. */
export const DEFINITIONS_RANGE: KeyRange = prefixRange(definitionKey(""));

/** `beat/declares/{id}`: the schedules and limits in the code of a live Beat. */
export function declaringBeatKey(id: string): string {
  return `${PREFIX.beat}declares/${id}`;
}

/** The same for all Beats. */
export const DECLARING_BEATS_RANGE: KeyRange = prefixRange(declaringBeatKey(""));

/** `sql-call/{name}`: what a recent call from SQL lacked of that definition. */
export function sqlCallKey(name: string): string {
  return `${PREFIX["sql-call"]}${name}`;
}

/** The same for all task types. */
export const SQL_CALLS_RANGE: KeyRange = prefixRange(sqlCallKey(""));
