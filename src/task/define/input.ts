import type { StandardSchemaV1 } from "@standard-schema/spec";
import { EtaskError, InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";

/**
 * The input does not fit the task's schema. Correct it; another attempt would fail in the same way.
 */
export class InvalidInputError extends EtaskError {
  readonly code = "INVALID_INPUT";
}

const ISSUES_SHOWN_MAX = 5;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless it is a Standard Schema, or absent. */
export function requireSchema(schema: unknown, option = "input"): void {
  if (schema === undefined) return;
  const standard = (schema as { "~standard"?: { validate?: unknown } } | null)?.["~standard"];
  if (typeof standard?.validate === "function") return;
  throw new InvalidOptionsError(
    `${option} must be a Standard Schema (https://standardschema.dev), such as a zod, valibot or ` +
      `arktype schema; got ${shown(schema)}.`,
  );
}

/**
 * Validates `value` with a Standard Schema (https://standardschema.dev) and returns the schema's
 * output.
 *
 * `what` names the value in the message, as in `input of disk.format`.
 *
 * @throws InvalidInputError (`INVALID_INPUT`) naming each field that does not fit, up to five.
 */
export async function parseWith(
  schema: StandardSchemaV1 | undefined,
  what: string,
  value: unknown,
  errorOf: (message: string) => Error = invalidInput,
): Promise<unknown> {
  if (schema === undefined) return value;
  const outcome = schema["~standard"].validate(value);
  return schemaOutput(outcome instanceof Promise ? await outcome : outcome, what, errorOf);
}

/** The output of a validation that has ended. Throws like {@link parseWith}. */
export function schemaOutput(
  result: StandardSchemaV1.Result<unknown>,
  what: string,
  errorOf: (message: string) => Error = invalidInput,
): unknown {
  if (result.issues === undefined) return result.value;
  const texts = result.issues.slice(0, ISSUES_SHOWN_MAX).map(issueText);
  const more = result.issues.length - texts.length;
  throw errorOf(
    `The ${what} does not match its schema: ` +
      `${texts.join("; ")}${more > 0 ? `; and ${more} more` : ""}.`,
  );
}

function invalidInput(message: string): Error {
  return new InvalidInputError(message);
}

function issueText(issue: StandardSchemaV1.Issue): string {
  const path = (issue.path ?? []).map((each) => String(typeof each === "object" ? each.key : each));
  return path.length === 0 ? issue.message : `${path.join(".")}: ${issue.message}`;
}
