/** The keys under which workers and Beats publish what their code defines, for other processes. */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** `definition/{name}`: the options of a task type that a call by name must pass. */
export function definitionKey(name: string): string {
  return `${PREFIX.definition}${name}`;
}

/** The published definitions of all task types. */
export const DEFINITIONS_RANGE: KeyRange = prefixRange(definitionKey(""));

/** `beat/declares/{id}`: the schedules and limits in the code of a live Beat. */
export function declaringBeatKey(id: string): string {
  return `${PREFIX.beat}declares/${id}`;
}

/** The `beat/declares/` keys of all Beats. */
export const DECLARING_BEATS_RANGE: KeyRange = prefixRange(declaringBeatKey(""));

/** `sql-call/{name}`: the options of this task type that a recent enqueue from SQL did not pass. */
export function sqlCallKey(name: string): string {
  return `${PREFIX["sql-call"]}${name}`;
}

/** The `sql-call/` keys of all task types. */
export const SQL_CALLS_RANGE: KeyRange = prefixRange(sqlCallKey(""));
