import { InvalidOptionsError } from "../base/errors.ts";
import { FinalError } from "../task/failure.ts";

/**
 * Calls `make`, which validates a value that a definition's function has computed from the input.
 *
 * @throws FinalError (`FINAL_ERROR`) instead of InvalidOptionsError, because the next attempt would
 *   compute the same value.
 */
export function computed<T>(make: () => T): T {
  try {
    return make();
  } catch (error) {
    if (error instanceof InvalidOptionsError) throw new FinalError(error.message, { cause: error });
    throw error;
  }
}
