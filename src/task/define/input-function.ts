/** Calls the functions with which a task derives an option, such as a key, from its input. */

import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";

/**
 * The value of an option that may be a function of the input.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option, if the function throws.
 */
export function valueFor(given: unknown, option: string, input: unknown): unknown {
  if (typeof given !== "function") return given;
  try {
    return given(input);
  } catch (cause) {
    const why = cause instanceof Error ? cause.message : shown(cause);
    throw new InvalidOptionsError(`The function ${option} threw, so nothing was written: ${why}`, {
      cause,
    });
  }
}
