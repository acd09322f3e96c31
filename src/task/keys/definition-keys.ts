/** The keys of what workers publish of their definitions. */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** `definition/{name}`: what a producer must know of a task type. */
export function definitionKey(name: string): string {
  return `${PREFIX.definition}${name}`;
}

/** The published definitions of all task types. */
export const DEFINITIONS_RANGE: KeyRange = prefixRange(definitionKey(""));

/** `sql-call/{name}`: what a recent call from SQL lacked of that definition. */
export function sqlCallKey(name: string): string {
  return `${PREFIX["sql-call"]}${name}`;
}

/** The same for all task types. */
export const SQL_CALLS_RANGE: KeyRange = prefixRange(sqlCallKey(""));
