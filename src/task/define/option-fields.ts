/**
 * Where a task keeps its options. The released ones are fields of `BaseTask`. That list is closed:
 * a user's subclass may have a member with the name of a later option, and a new field would hide
 * it or take it for the option. So later options are kept under a symbol. `defineTask` sets them,
 * and a class gets them with `derive`.
 */
import type { TaskOptions } from "./task-options.ts";

/** The options that are members of `BaseTask`. Never add one. */
const OPTION_FIELDS = [
  "queue",
  "priority",
  "idPrefix",
  "retry",
  "retention",
  "timeout",
  "totalTimeout",
  "warnAfter",
  "expiresIn",
  "isolate",
  "when",
  "preempt",
  "atMostOnce",
  "whileDrained",
  "unique",
  "throttle",
  "debounce",
  "limit",
  "tags",
  "onFailed",
] as const;

/** The options that can be read as members of a task. Any other needs `optionOf`. */
export type OptionFields = Pick<TaskOptions, (typeof OPTION_FIELDS)[number]>;

const LATER_OPTIONS = Symbol.for("etask.options");
const FIELDS: ReadonlySet<string> = new Set(OPTION_FIELDS);

/** Whether a class sets this option with a member of the same name. */
export function isOptionField(option: string): boolean {
  return FIELDS.has(option);
}

/** Reads an option of a task. */
export function optionOf(task: object, option: string): unknown {
  const members = Object(task);
  return FIELDS.has(option) ? members[option] : members[LATER_OPTIONS]?.[option];
}

/** Sets an option of a task that is being built. */
export function setOption(task: object, option: string, value: unknown): void {
  const members = Object(task);
  if (FIELDS.has(option)) members[option] = value;
  else members[LATER_OPTIONS] = { ...members[LATER_OPTIONS], [option]: value };
}
