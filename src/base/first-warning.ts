/** Lets a warning that could repeat for every task or call be given only once. */
import { remember } from "./collections/remember.ts";
import { processWide } from "./process/process-wide.ts";

/** For each owner. Beyond this, the oldest warning is forgotten, and may come again. */
export const WARNINGS_REMEMBERED_MAX = 10_000;

const warnings = processWide("warnings", () => new WeakMap<object, Map<string, true>>());

/**
 * Records a warning, and returns whether it is new. `key` begins with the kind of the warning. It
 * counts for the whole process, or for the `owner`, such as an app, for as long as that lives.
 */
export function isFirstWarning(key: string, owner: object = warnings): boolean {
  const given = warnings.get(owner) ?? new Map<string, true>();
  if (given.has(key)) return false;
  warnings.set(owner, given);
  remember(given, key, true, WARNINGS_REMEMBERED_MAX);
  return true;
}
