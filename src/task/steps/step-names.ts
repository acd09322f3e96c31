/**
 * Validates the names of steps and signals, and derives a step's *key*: the form of its name that
 * is used in the store. A short, plain name is its own key. Any other becomes its readable
 * beginning and a hash, so `résumé #1` becomes `r-sum-1-` and 20 hexadecimal digits.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { digestOf } from "../../base/values/digest.ts";
import { shown } from "../../base/values/options.ts";
import type { StepKind } from "./step-record.ts";

/** Longest name of a step. */
export const NAME_LENGTH_MAX = 1_000;
/** Names that are used in keys as they are. The name of a signal must be one. */
const PLAIN = /^[A-Za-z0-9][A-Za-z0-9 ._:@-]{0,99}$/;
/** How much of any other name stays readable in its key. */
const READABLE_MAX = 30;
const HASH_LENGTH = 20;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `name` may name a signal. */
export function requireSignalName(name: unknown): string {
  if (typeof name === "string" && PLAIN.test(name)) return name;
  throw new InvalidOptionsError(
    "A signal name must be 1 to 100 characters (ASCII letters, digits, spaces and . _ : @ -) " +
      `and start with a letter or digit; got ${shown(name)}.`,
  );
}

/** Whether a value may name a step. */
export function isStepName(name: unknown): name is string {
  return typeof name === "string" && name.length > 0 && name.length <= NAME_LENGTH_MAX;
}

/**
 * The name of a step as it is used in keys, and in the ids of its tasks.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `name` may name a step.
 */
export function keyOfStep(name: unknown, kind: StepKind): string {
  if (!isStepName(name)) {
    throw new InvalidOptionsError(
      `A step name must be a string of 1 to ${NAME_LENGTH_MAX} characters; got ${shown(name)}.`,
    );
  }
  // The key of a `ctx.run` or `ctx.map` becomes part of task ids, which cannot contain spaces.
  const isInId = kind === "task" || kind === "tasks";
  if (PLAIN.test(name) && !(isInId && name.includes(" "))) return name;
  return hashedKey(name, name);
}

/** The name of one use of a name that a workflow repeats: `send`, `send#2`, `send#3`. */
export function nameOfUse(name: string, number: number): string {
  return number === 1 ? name : `${name}#${number}`;
}

/** The key of such a use. No name has the key of a later use, not even `send#2` itself. */
export function keyOfUse(name: string, firstKey: string, number: number): string {
  return number === 1 ? firstKey : hashedKey(nameOfUse(name, number), [firstKey, number]);
}

function hashedKey(name: string, identity: unknown): string {
  const readable = name.replace(/[^A-Za-z0-9.@]+/g, "-").replace(/^[^A-Za-z0-9]+/, "");
  return `${readable.slice(0, READABLE_MAX) || "step"}-${digestOf(identity).slice(0, HASH_LENGTH)}`;
}

/**
 * One call of `runAgent` records several steps with a common prefix. Given the name of its step
 * `…:shown` (its stream) or `…:partial` (its partial answer), this returns the name of its first
 * step, `…:start`. compat(data): only their names identify these steps.
 */
export function turnStartOf(name: string, step: "shown" | "partial" = "shown"): string | undefined {
  return name.endsWith(`:${step}`) ? `${name.slice(0, -step.length)}start` : undefined;
}
