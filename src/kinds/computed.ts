import { InvalidOptionsError } from "../base/errors.ts";
import { FinalError } from "../task/failure.ts";

/**
 * Runs `validate` and returns its result. Command and HTTP tasks use this during an attempt, to
 * check a value that a user's function has computed from the task's input, such as a URL.
 *
 * @throws FinalError (`FINAL_ERROR`) instead of InvalidOptionsError, because the next attempt would
 *   compute the same value.
 */
export function computed<T>(validate: () => T): T {
  try {
    return validate();
  } catch (error) {
    if (error instanceof InvalidOptionsError) throw new FinalError(error.message, { cause: error });
    throw error;
  }
}
