/** The validation of a stored input, before the handler is called with it. */

import type { StandardSchemaV1 } from "@standard-schema/spec";
import { InvalidInputError, parseWith } from "./input.ts";

const CAUSES =
  "If the input was valid when it was enqueued, then a deploy has changed the schema, or the " +
  "schema depends on the time, as in a date that must be in the future. Roll back the deploy, " +
  "or move such a check to the caller.";

/** Errors are recognized by identity, because a handler that has run can throw the same code. */
const refusals = new WeakSet<object>();

/** Like {@link parseWith}, with an error that {@link isRefusedInput} recognizes. */
export function parseStoredInput(
  schema: StandardSchemaV1 | undefined,
  name: string,
  input: unknown,
): Promise<unknown> {
  return parseWith(schema, `input of ${name}`, input, refusal);
}

function refusal(message: string): Error {
  return asRefusedInput(new InvalidInputError(`${message} ${CAUSES}`));
}

/** Marks an error as the refusal of a stored input. */
export function asRefusedInput(error: Error): Error {
  refusals.add(error);
  return error;
}

/** Whether a task's schema has refused its stored input, so that its handler was not called. */
export function isRefusedInput(thrown: unknown): boolean {
  return refusals.has(thrown as object);
}
