/**
 * Validates a task's stored input against its schema, just before a worker calls the handler. The
 * input may have been valid at enqueue and no longer be, so the error explains the likely causes.
 * The worker uses {@link isRefusedInput} to tell this error from one that the handler threw.
 */

import type { StandardSchemaV1 } from "@standard-schema/spec";
import { InvalidInputError, parseWith } from "./input.ts";

const LIKELY_CAUSES =
  "If the input was valid when it was enqueued, then a deploy has changed the schema, or the " +
  "schema depends on the time, as in a date that must be in the future. Roll back the deploy, " +
  "or move such a check to the caller.";

/** The errors created here. Their code does not identify them, since a handler can throw it too. */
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
  return asRefusedInput(new InvalidInputError(`${message} ${LIKELY_CAUSES}`));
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
