/**
 * Converts between thrown errors and the JSON in which the store keeps them, {@link TaskFailure}.
 * Other folders also import the error classes and the helpers for failures from here.
 */
import { types } from "node:util";
import { withoutUrlPasswords } from "../base/security/url-passwords.ts";
import { shortened } from "../base/text/printable.ts";
import { copyJson } from "../base/values/json.ts";
import { LAST_ATTEMPT } from "../base/values/marks.ts";
import { isError } from "../base/values/thrown.ts";
import { factsIn, statedFacts, withFacts } from "./failure-facts.ts";
import {
  failureSummary,
  firstCoded,
  isOutcomeUnknown,
  type TaskFailure,
} from "./stored-failure.ts";
import {
  FAILURE_MESSAGE_MAX,
  type FailureHints,
  hintsOf,
  safeField,
  safeText,
} from "./thrown-errors.ts";

export * from "./stored-failure.ts";
export * from "./task-errors.ts";
export * from "./thrown-errors.ts";

const RESULT_SHAPES = new WeakMap<Error, TaskFailure["resultShape"]>();

/** An error whose `cause` was rebuilt from the store. */
export interface CopiedCause {
  /**
   * An `Error` with the original's JSON fields, but without its class. Cast it to your own type to
   * read fields that this type lacks.
   */
  cause: CopiedFields | (CopiedFields & string);
}

// The odd type of `cause` above lets code compile that treats a cause as `unknown`. A required
// field or an index signature would reject `cause as CardError`, and without `& string` a check
// with `typeof` would narrow to `never`. This is a private alias, so that the compiler can inline
// it in the declaration files of users.
type CopiedFields = {
  name?: string;
  message?: string;
  stack?: string | undefined;
  cause?: unknown;
  code?: unknown;
  status?: unknown;
  statusCode?: unknown;
  toString(): string;
};

const STACK_LENGTH_MAX = 8_192;
/**
 * How much text is searched for passwords. That is more than is stored, because a password is
 * recognized by the `@` after it, which may lie beyond the cut.
 */
const SEARCHED_LENGTH_MAX = 32_768;
/** Most causes kept of a chain; the last one kept is the root cause. */
const CAUSE_DEPTH_MAX = 4;
const CAUSES_READ_MAX = 100;
const ERRORS_MAX = 8;
const ERRORS_STACK_LENGTH_MAX = 1_000;
/** How many different errors of an `AggregateError` its message names, and at what length. */
const LISTED_ERRORS = { max: 3, lengthMax: 150 };

/**
 * Converts whatever a handler threw. It bounds all sizes, masks passwords, and never throws, even
 * for hostile values. `depth` counts the errors that wrap this one. `fieldsOf` extracts an error's
 * custom fields, if they are to be kept.
 */
export function failureOf(
  thrown: unknown,
  depth = 0,
  fieldsOf?: (error: Error) => TaskFailure["fields"],
): TaskFailure {
  if (!isError(thrown)) return { name: "Error", message: storedText(thrown, FAILURE_MESSAGE_MAX) };
  const code = safeField(thrown, "code");
  const stack = safeField(thrown, "stack");
  const cause = safeField(thrown, "cause");
  const mayNest = depth < CAUSE_DEPTH_MAX;
  const errors = mayNest ? aggregatedErrorsOf(thrown) : [];
  const fields = fieldsOf?.(thrown);
  // At the depth limit, skip the remaining causes and keep only the last one, the root cause.
  const skippedCauses = depth + 1 === CAUSE_DEPTH_MAX ? chainOf(cause) : [cause];
  const keptCause = skippedCauses.pop();
  const hasCause = cause !== undefined && mayNest;
  const inner = hasCause ? failureOf(keptCause, depth + 1, fieldsOf) : undefined;
  const hasOwnCode = code !== undefined && code !== "STEP_FAILED";
  const takesCodeFromCause = !hasOwnCode && firstCoded(inner) !== undefined;
  const isFinal = takesCodeFromCause && [thrown, ...skippedCauses].some(isMarkedFinal);
  // An unknown outcome always needs a person, so it cannot be silenced.
  const noAlert = hintsOf(thrown).noAlert && code !== "OUTCOME_UNKNOWN" && !isOutcomeUnknown(inner);
  const name = shortened(safeText(safeField(thrown, "name") ?? "Error"), 200);
  const message = storedText(safeField(thrown, "message") ?? "", FAILURE_MESSAGE_MAX);
  const resultShape = depth === 0 && RESULT_SHAPES.get(thrown);
  const isCodeStorable = typeof code === "string" || typeof code === "number";
  return {
    name,
    message: withErrors(message, errors),
    ...(isCodeStorable ? { code: shortened(String(code), 200) } : undefined),
    ...(typeof stack === "string" ? { stack: storedText(stack, STACK_LENGTH_MAX) } : undefined),
    // Later entries win: the cause's details, then the error's status, then those set by etask.
    ...factsIn(inner),
    ...factsIn({ status: safeField(thrown, "statusCode") }),
    ...factsIn({ status: safeField(thrown, "status") }),
    ...statedFacts(thrown),
    ...(noAlert && { noAlert }),
    ...(inner && { cause: inner }),
    ...(fields && { fields }),
    ...(errors.length > 0 ? { errors } : undefined),
    ...(isFinal && { isFinal }),
    ...(resultShape && { resultShape }),
  };
}

/** Notes for {@link failureOf} that an error has refused this result of a step. */
export function noteRefusedResult(error: unknown, result: unknown): void {
  // Only an object can stand in for an object: nothing would notice a `typeof`.
  if (!isError(error) || typeof result !== "object") return;
  RESULT_SHAPES.set(error, Array.isArray(result) ? "list" : "object");
}

/** A message or a stack, without the passwords of URLs. */
function storedText(value: unknown, lengthMax: number): string {
  const text = shortened(safeText(value), SEARCHED_LENGTH_MAX);
  // The JSON of an object is already masked, member by member.
  return shortened(typeof value === "object" ? text : withoutUrlPasswords(text), lengthMax);
}

/** Adds the errors of an `AggregateError` to its message, which often says nothing of them. */
function withErrors(message: string, errors: readonly TaskFailure[]): string {
  const [first] = errors;
  const start = first?.message.slice(0, LISTED_ERRORS.lengthMax / 2).split("\n")[0];
  // Add nothing if the message already quotes the first error: a library has listed the errors, or
  // this error was rebuilt from the store.
  if (!first || message.includes(start || errorLine(first))) return message;
  const lines = [...new Set(errors.map(errorLine))];
  const named = lines.slice(0, LISTED_ERRORS.max);
  if (lines.length > LISTED_ERRORS.max) named.push("…");
  const prefix = message && `${message.replace(/\.$/, "")}: `;
  return shortened(`${prefix}${named.join("; ")}`, FAILURE_MESSAGE_MAX);
}

/** One error of an `AggregateError` as a line, with its class and code unless they add nothing. */
function errorLine({ name, message, cause, code = cause?.code }: TaskFailure): string {
  const line = shortened(message.split("\n")[0] ?? "", LISTED_ERRORS.lengthMax);
  const text = name === "Error" && line ? line : `${name}${line && `: ${line}`}`;
  return code && !text.includes(code) ? `${text} (${code})` : text;
}

/** An error and its causes, down to the root cause. */
export function chainOf(error: unknown): unknown[] {
  const chain = [error];
  for (let last = error; chain.length <= CAUSES_READ_MAX && isError(last); chain.push(last)) {
    last = safeField(last, "cause");
    if (last === undefined) break;
  }
  return chain;
}

/** Errors that were rebuilt from a failure with `isFinal`, so that storing them again keeps it. */
const rebuiltFinal = new WeakSet<object>();

/**
 * Whether an error says that it must not be retried. `STEP_FAILED` does not count, because it is
 * always final, whatever the step has thrown. Nor does the error of a layer's last attempt.
 */
function isMarkedFinal(error: unknown): boolean {
  if (!isError(error) || safeField(error, LAST_ATTEMPT)) return false;
  const code = safeField(error, "code");
  if (code === "FINAL_ERROR" || rebuiltFinal.has(error)) return true;
  return safeField(error, "final") === true && code !== "STEP_FAILED";
}

function aggregatedErrorsOf(thrown: Error): TaskFailure[] {
  const errors = safeField(thrown, "errors");
  if (types.isProxy(errors) || !Array.isArray(errors)) return [];
  const first = Array.from({ length: Math.min(errors.length, ERRORS_MAX) }, (_, index) =>
    safeField(errors, index),
  );
  const kept = first.map((error): TaskFailure => {
    const { stack, ...failure } = failureOf(error, CAUSE_DEPTH_MAX);
    // Keep one cause, because nothing else tells one "fetch failed" from another.
    const inner = isError(error) ? safeField(error, "cause") : undefined;
    const cause = inner !== undefined && { cause: failureOf(inner, CAUSE_DEPTH_MAX) };
    const frames = stack && { stack: shortened(stack, ERRORS_STACK_LENGTH_MAX) };
    return { ...failureSummary({ ...failure, ...cause }), ...frames };
  });
  const left = errors.length - kept.length;
  if (left > 0) kept.push({ name: "Error", message: `and ${left} more (not stored)` });
  return kept;
}

/** Rebuilds an error from a failure, with everything but its class, and adds hints. */
export function rebuildError(failure: TaskFailure, hints: FailureHints = {}): Error {
  const { name, message, code, stack, cause, errors } = failure;
  const error = Object.assign(new Error(message), copyJson(failure.fields));
  const members = {
    name,
    stack,
    ...(code === undefined ? undefined : { code }),
    ...(cause === undefined ? undefined : { cause: rebuildError(cause) }),
    ...(errors === undefined ? undefined : { errors: errors.map((each) => rebuildError(each)) }),
    ...(failure.noAlert && { noAlert: true }),
    ...hints,
  };
  for (const [member, value] of Object.entries(members)) {
    Object.defineProperty(error, member, { value, writable: true, configurable: true });
  }
  if (failure.isFinal) rebuiltFinal.add(error);
  return withFacts(error, failure);
}
