/**
 * Converts between thrown errors and the JSON in which the store keeps them, {@link TaskFailure}.
 *
 * - `failureOf` converts whatever a handler threw. It bounds all sizes and masks passwords.
 * - `failureSummary` shortens a failure for listings, and `rebuildError` turns one into an `Error`.
 * - `failureCode` and `errorKind` find what went wrong in a chain of causes.
 * - `hintsOf` reads the fields by which an error controls retries.
 *
 * The second half of the file defines the error classes about tasks and attempts.
 *
 * A *final* error is one that must not be retried, such as {@link FinalError}. An error's *facts*
 * (`failure-facts.ts`) are its `node`, `step`, `exitCode`, `signal`, `undoOf` and `status`.
 */
import { types } from "node:util";
import { EtaskError, isEtaskError } from "../base/errors.ts";
import { publish } from "../base/events/events.ts";
import { maskedJson } from "../base/security/credentials.ts";
import { withoutUrlPasswords } from "../base/security/url-passwords.ts";
import { shortened } from "../base/text/printable.ts";
import { parseDuration, typedDuration } from "../base/time/duration.ts";
import { copyJson } from "../base/values/json.ts";
import { isError } from "../base/values/thrown.ts";
import { isDirective, thrownDirectiveText } from "./define/outcome.ts";
import { factsIn, statedFacts, withFacts } from "./failure-facts.ts";

/**
 * An error of a handler as the store keeps it. All fields are bounded in size, and the passwords of
 * URLs are masked.
 */
export interface TaskFailure {
  readonly name: string;
  /** The message of an `AggregateError` ends with a list of its first errors. */
  readonly message: string;
  /** The error's `code`, if it had one; a number becomes text. */
  readonly code?: string;
  readonly stack?: string;
  /** The node on which the call failed, or that could not be called. */
  readonly node?: string;
  /** The step whose failure this error passes on. */
  readonly step?: string;
  /** The exit code of the program. */
  readonly exitCode?: number;
  /** The signal that ended the program, such as `SIGKILL`. */
  readonly signal?: string;
  /** The id of the task that could not undo its steps. */
  readonly undoOf?: string;
  /** The error's `status` or `statusCode`, if that is a whole number from 1 to 999. */
  readonly status?: number;
  /** The error is expected, so it causes no finding; see {@link FailureHints.noAlert}. */
  readonly noAlert?: boolean;
  /**
   * For a step or a task with `onFailed`: the error's own JSON fields, up to 4 KiB. Passwords of
   * URLs, and headers for authorization and cookies, are masked.
   */
  readonly fields?: Readonly<Record<string, unknown>>;
  readonly cause?: TaskFailure;
  /** The first 8 errors of an `AggregateError`, shortened. */
  readonly errors?: readonly TaskFailure[];
  /**
   * @internal Only set on an error that takes its code from a cause. True: this error is final, or
   * one of the causes that were too deep to store is. False: no error that wraps the coded cause is
   * final, although the task failed with the reason `no-retry`.
   */
  readonly isFinal?: boolean;
  /** @internal With a codec: the whole failure, of which the other fields are a summary. */
  readonly encoded?: unknown;
}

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

const MESSAGE_LENGTH_MAX = 4_096;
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

/** An error as one line, unless its message has several. */
export function failureText({ name, message, cause, code = cause?.code }: TaskFailure): string {
  return `${name}${message && `: ${message}`}${code ? ` (${code})` : ""}`;
}

/**
 * Converts whatever a handler threw; never throws itself, even for hostile values. `depth` counts
 * the causes above this error. `fieldsOf` extracts an error's custom fields, if they are to be
 * kept.
 */
export function failureOf(
  thrown: unknown,
  depth = 0,
  fieldsOf?: (error: Error) => TaskFailure["fields"],
): TaskFailure {
  if (!isError(thrown)) return { name: "Error", message: storedText(thrown, MESSAGE_LENGTH_MAX) };
  const code = memberOf(thrown, "code");
  const stack = memberOf(thrown, "stack");
  const cause = memberOf(thrown, "cause");
  const errors = depth < CAUSE_DEPTH_MAX ? errorsOf(thrown) : [];
  const fields = fieldsOf?.(thrown);
  // At the depth limit, skip the remaining causes and keep only the last one, the root cause.
  const causes = depth + 1 === CAUSE_DEPTH_MAX ? chainOf(cause) : [cause];
  const inner =
    cause !== undefined && depth < CAUSE_DEPTH_MAX
      ? failureOf(causes.at(-1), depth + 1, fieldsOf)
      : undefined;
  // If the code comes from a cause, record whether a final error wraps it; see `isFinal`.
  const isFinal =
    (code === undefined || code === "STEP_FAILED") &&
    firstCoded(inner) !== undefined &&
    [thrown, ...causes.slice(0, -1)].some(isFinalError);
  // An unknown outcome always needs a person, so it cannot be silenced.
  const noAlert = hintsOf(thrown).noAlert && code !== "OUTCOME_UNKNOWN" && !isOutcomeUnknown(inner);
  return {
    name: shortened(textOf(memberOf(thrown, "name") ?? "Error"), 200),
    message: withErrors(storedText(memberOf(thrown, "message") ?? "", MESSAGE_LENGTH_MAX), errors),
    ...(typeof code === "string" || typeof code === "number"
      ? { code: shortened(String(code), 200) }
      : undefined),
    ...(typeof stack === "string" ? { stack: storedText(stack, STACK_LENGTH_MAX) } : undefined),
    // Later entries win: the cause's facts, then the error's status, then facts set by etask.
    ...factsIn(inner),
    ...factsIn({ status: memberOf(thrown, "statusCode") }),
    ...factsIn({ status: memberOf(thrown, "status") }),
    ...statedFacts(thrown),
    ...(noAlert && { noAlert }),
    ...(inner && { cause: inner }),
    ...(fields && { fields }),
    ...(errors.length > 0 ? { errors } : undefined),
    ...(isFinal && { isFinal }),
  };
}

/** A message or a stack, without the passwords of URLs. */
function storedText(value: unknown, lengthMax: number): string {
  const text = shortened(textOf(value), SEARCHED_LENGTH_MAX);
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
  const parts = [...new Set(errors.map(errorLine))];
  const named = [
    ...parts.slice(0, LISTED_ERRORS.max),
    ...(parts.length > LISTED_ERRORS.max ? ["…"] : []),
  ];
  const prefix = message && `${message.replace(/\.$/, "")}: `;
  return shortened(`${prefix}${named.join("; ")}`, MESSAGE_LENGTH_MAX);
}

/** One error of an `AggregateError` as a line, with its class and code unless they add nothing. */
function errorLine({ name, message, cause, code = cause?.code }: TaskFailure): string {
  const line = shortened(message.split("\n")[0] ?? "", LISTED_ERRORS.lengthMax);
  const text = name === "Error" && line ? line : `${name}${line && `: ${line}`}`;
  return code && !text.includes(code) ? `${text} (${code})` : text;
}

/** An error and its causes, down to the root cause. */
function chainOf(error: unknown): unknown[] {
  const chain = [error];
  for (let last = error; chain.length <= CAUSES_READ_MAX && isError(last); chain.push(last)) {
    last = memberOf(last, "cause");
    if (last === undefined) break;
  }
  return chain;
}

/** Errors that were rebuilt from a failure with `isFinal`. */
const rebuiltFinal = new WeakSet<object>();

/**
 * Whether an error was marked as final. `STEP_FAILED` does not count, because it is always final,
 * whatever the step has thrown.
 */
function isFinalError(error: unknown): boolean {
  if (!isError(error)) return false;
  const code = memberOf(error, "code");
  if (code === "FINAL_ERROR" || rebuiltFinal.has(error)) return true;
  return memberOf(error, "final") === true && code !== "STEP_FAILED";
}

/** The errors of an `AggregateError`. */
function errorsOf(thrown: Error): TaskFailure[] {
  const errors = memberOf(thrown, "errors");
  if (types.isProxy(errors) || !Array.isArray(errors)) return [];
  const first = Array.from({ length: Math.min(errors.length, ERRORS_MAX) }, (_, index) =>
    memberOf(errors, index),
  );
  const kept = first.map((error): TaskFailure => {
    const { stack, ...failure } = failureOf(error, CAUSE_DEPTH_MAX);
    // Keep one cause, because nothing else tells one "fetch failed" from another.
    const inner = isError(error) ? memberOf(error, "cause") : undefined;
    const cause = inner !== undefined && { cause: failureOf(inner, CAUSE_DEPTH_MAX) };
    const frames = stack && { stack: shortened(stack, ERRORS_STACK_LENGTH_MAX) };
    return { ...failureSummary({ ...failure, ...cause }), ...frames };
  });
  const left = errors.length - kept.length;
  if (left > 0) kept.push({ name: "Error", message: `and ${left} more (not stored)` });
  return kept;
}

/**
 * Rebuilds an error from a failure, with its name, message, code, stack, fields and cause, but not
 * its class, and adds hints.
 */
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

/** A stored failure as people see it: drops the encrypted copy that remains if decoding failed. */
export function shownFailure<Given extends TaskFailure | undefined>(failure: Given): Given {
  if (!failure?.encoded) return failure;
  const { encoded: _, ...summary } = failure;
  return summary as Given;
}

/** The codes of errors that merely wrap another one. The cause says what went wrong. */
const WRAPPER_CODES: readonly unknown[] = ["STEP_FAILED", "FINAL_ERROR"];

/** Unwraps `STEP_FAILED` errors, and returns the error that the innermost step has thrown. */
export function insideSteps(failure: TaskFailure): TaskFailure {
  return failure.code === "STEP_FAILED" && failure.cause ? insideSteps(failure.cause) : failure;
}

/** The first error in a chain of causes that has a code, other than a wrapper's. */
function firstCoded(failure: TaskFailure | undefined): TaskFailure | undefined {
  if (!failure || (failure.code && !WRAPPER_CODES.includes(failure.code))) return failure;
  return firstCoded(failure.cause);
}

/** The code that says what went wrong: that of the error, or else of a cause. */
export function failureCode(failure: TaskFailure): string | undefined {
  return firstCoded(failure)?.code;
}

/** Whether {@link failureCode} gives the code of a cause that a final error has wrapped. */
export function isCodeBelowFinal(failure: TaskFailure): boolean {
  const coded = firstCoded(failure);
  for (let each = failure; coded && each !== coded; each = each.cause as TaskFailure) {
    if (each.isFinal || each.code === "FINAL_ERROR") return true;
  }
  return false;
}

/**
 * Whether the error that wraps the coded cause may have been final, although that is not recorded.
 * compat(data): before 0.9.0, an error with `final: true` left only the reason `no-retry`.
 */
export function mayHideFinal(failure: TaskFailure): boolean {
  const thrown = insideSteps(failure);
  const isUnmarked = failure.isFinal === undefined && !isCodeBelowFinal(failure);
  return isUnmarked && thrown.code === undefined && firstCoded(thrown) !== undefined;
}

/**
 * The label by which failures are grouped: the code of the error or of a cause, or else the name of
 * the error, looking inside failed steps. A {@link failureSummary} has the same label.
 */
export function errorKind(failure: TaskFailure): string {
  return failureCode(failure) ?? insideSteps(failure).name;
}

const SUMMARY_LENGTH_MAX = 500;

/**
 * Shortens a failure for histories and listings: no stack, and only the beginning of the message.
 * One cause remains, without its message: the first that has a code, since nothing else tells one
 * "fetch failed" from another. If none has a code, a failed step keeps the name of its error.
 */
export function failureSummary(failure: TaskFailure): TaskFailure {
  const { name, code, message, cause, noAlert, encoded } = failure;
  const inner = firstCoded(cause) ?? (code === "STEP_FAILED" && cause && insideSteps(cause));
  const isFinal = (code !== "FINAL_ERROR" && isCodeBelowFinal(failure)) || failure.isFinal;
  return {
    name,
    message: shortened(message, SUMMARY_LENGTH_MAX),
    ...(code === undefined ? undefined : { code }),
    ...factsIn(failure),
    ...(noAlert && { noAlert }),
    ...(inner && {
      cause: { name: inner.name, message: "", ...(inner.code && { code: inner.code }) },
    }),
    ...(isFinal !== undefined && { isFinal }),
    ...(encoded !== undefined && { encoded }),
  };
}

/** Reads a property of a thrown value, whose getter or proxy may itself throw. */
function memberOf(object: object, member: string | number): unknown {
  try {
    return (object as Record<string | number, unknown>)[member];
  } catch {
    return undefined;
  }
}

/** Any value as text for a message. Never throws. */
function textOf(value: unknown): string {
  try {
    if (isDirective(value)) return thrownDirectiveText(value);
    // The fields of an object that is no Error become the message.
    return (
      (typeof value === "object" && maskedJson(value, 2 * MESSAGE_LENGTH_MAX)) || String(value)
    );
  } catch {
    return "a value that cannot be shown";
  }
}

/** The task ended as failed. `failure` is what the store recorded of the last attempt. */
export class TaskFailedError extends EtaskError {
  readonly code = "TASK_FAILED";
  readonly id: string;
  readonly failure: TaskFailure;

  constructor(id: string, failure: TaskFailure) {
    super(`Task ${id} failed: ${failure.name}: ${failure.message}`);
    this.id = id;
    this.failure = failure;
  }
}

/** The task ended as cancelled before or while it ran. */
export class TaskCancelledError extends EtaskError {
  readonly code = "TASK_CANCELLED";
}

/** The task expired, because it was not started in time. */
export class TaskExpiredError extends EtaskError {
  readonly code = "TASK_EXPIRED";
}

/** No task has this id: it never existed, or was removed after its retention. */
export class TaskNotFoundError extends EtaskError {
  readonly code = "TASK_NOT_FOUND";

  constructor(id: string, why = "It never existed, or its retention period has passed.") {
    super(`Task ${id} was not found. ${why}`);
  }
}

/** A running task cannot be edited or removed. Wait until it has ended. */
export class TaskRunningError extends EtaskError {
  readonly code = "TASK_RUNNING";
}

/** A task that has ended cannot be edited or cancelled any more. */
export class TaskEndedError extends EtaskError {
  readonly code = "TASK_ENDED";
}

/** A step of another task can only be retried, edited or removed with that task. */
export class TaskHasParentError extends EtaskError {
  readonly code = "TASK_HAS_PARENT";
  /** The id of that other task. */
  readonly parent: string;

  constructor(id: string, parent: string) {
    super(
      `Task ${id} is a step of task ${parent}. Retry that task instead; steps that succeeded ` +
        "are not run again. Removing that task deletes all its steps. Nothing was changed.",
    );
    this.parent = parent;
  }
}

/** Only a task that has ended can be retried by hand. */
export class TaskNotEndedError extends EtaskError {
  readonly code = "TASK_NOT_ENDED";
}

/** The task cannot be retried, because another one with its `unique` key waits or runs. */
export class TaskNotUniqueError extends EtaskError {
  readonly code = "TASK_NOT_UNIQUE";
  /** The id of the task that has the key. */
  readonly holder: string;

  constructor(id: string, unique: string, holder: string) {
    super(
      `Task ${id} has the unique key ${unique}, which task ${holder} holds until it ends. ` +
        "Nothing was changed.",
    );
    this.holder = holder;
  }
}

/** An attempt, or all attempts together, took longer than allowed. */
export class TimeoutError extends EtaskError {
  readonly code = "ATTEMPT_TIMEOUT";
}

/**
 * The attempt no longer holds its task: another attempt has begun, or the task has ended. The store
 * refused the write.
 */
export class AttemptStaleError extends EtaskError {
  readonly code = "ATTEMPT_STALE";
}

/** Why a running attempt was told to stop, as `ctx.signal.reason`. */
export class AttemptAbortedError extends EtaskError {
  readonly code = "ATTEMPT_ABORTED";
  readonly reason: AbortReason;

  constructor(reason: AbortReason) {
    super(ABORT_TEXTS[reason]);
    this.reason = reason;
  }
}

/** The reasons in {@link AttemptAbortedError}. */
export type AbortReason = "cancelled" | "timeout" | "lease-lost" | "shutdown" | "preempted";

/** The message for each reason. */
export const ABORT_TEXTS: Readonly<Record<AbortReason, string>> = {
  cancelled: "The task was cancelled.",
  timeout: "The attempt timed out.",
  "lease-lost": "The worker lost its lease; another worker will take over the task.",
  shutdown: "The worker is stopping; the task goes back to its queue.",
  preempted: "The host no longer has capacity for idle tasks; the task goes back to its queue.",
};

/** Fields by which an error that a handler throws, of any class, controls what follows. */
export interface FailureHints {
  /** There is no further attempt; the task fails with the reason `no-retry`. */
  readonly final?: boolean;
  /** Shortest pause before the next attempt, at most 30 days. Text such as `"30s"` is read too. */
  readonly retryAfterMs?: number;
  /**
   * During that pause no other task with the same key starts under the limit of this name. `true`
   * means the task's last `starts` limit, or without one its last limit.
   */
  readonly pausesLimit?: boolean | string;
  /**
   * The error is routine, such as a declined card. The task is retried or fails as usual, but is no
   * finding and posts no alert. The same goes for a workflow that fails because of that step.
   */
  readonly noAlert?: boolean;
}

/** A failure that is not retried. Throw it from a handler. */
export class FinalError extends EtaskError implements FailureHints {
  readonly code = "FINAL_ERROR";
  readonly final = true;
  declare noAlert?: boolean;

  constructor(message?: string, options?: ErrorOptions & Pick<FailureHints, "noAlert">) {
    super(message, options);
    if (options?.noAlert !== undefined) this.noAlert = options.noAlert;
  }
}

/** A task's id and, if it is a step, the ids of its workflow and of the topmost workflow. */
export interface TaskInTree {
  readonly id: string;
  readonly parent?: { readonly id: string; readonly root?: string };
}

/** A task with `atMostOnce` was cut off after it had begun, so a person has to decide. */
export class OutcomeUnknownError extends EtaskError implements FailureHints {
  readonly code = "OUTCOME_UNKNOWN";
  readonly final = true;

  /** `why` completes "The task had begun when …". A step is retried with its workflow. */
  constructor({ id, parent }: TaskInTree, why: string, options?: ErrorOptions) {
    super(
      `The task had already started when ${why}, so its outcome is unknown. It has atMostOnce ` +
        "set: check what it did before you resolve or retry it. Run: etask tasks why " +
        `${parent?.root ?? parent?.id ?? id}`,
      options,
    );
  }
}

/** A task with `unique.replace` did not start, because an earlier one may have done the work. */
export class ReplacedTooLateError extends EtaskError implements FailureHints {
  readonly code = "REPLACED_TOO_LATE";
  readonly final = true;

  constructor(id: string, earlier: string) {
    super(
      `The task did not start: it replaces task ${earlier}, which may have done its work despite ` +
        `the cancel. Check what that task did. To run this one anyway: etask tasks retry ${id}`,
    );
  }
}

/** Reads the {@link FailureHints} of whatever was thrown; invalid ones are ignored. */
export function hintsOf(thrown: unknown): FailureHints {
  if (!isError(thrown)) return {};
  const retryAfterMs = parseRetryAfter(memberOf(thrown, "retryAfterMs"));
  const pausesLimit = memberOf(thrown, "pausesLimit");
  return {
    ...(memberOf(thrown, "final") === true ? { final: true } : undefined),
    ...(retryAfterMs === undefined ? undefined : { retryAfterMs }),
    ...(pausesLimit === true || typeof pausesLimit === "string" ? { pausesLimit } : undefined),
    ...(memberOf(thrown, "noAlert") === true ? { noAlert: true } : undefined),
  };
}

function parseRetryAfter(given: unknown): number | undefined {
  const duration = typeof given === "string" ? typedDuration(given.trim()) : given;
  const ms = typeof duration === "string" ? parseDuration(duration) : duration;
  return typeof ms === "number" && ms >= 0 && Number.isFinite(ms) ? ms : undefined;
}

/** An error's `retryAfterMs` as text, if it is set but is not a duration. */
export function invalidRetryAfter(thrown: unknown): string | undefined {
  const given = isError(thrown) ? memberOf(thrown, "retryAfterMs") : undefined;
  if (given === undefined || given === null) return undefined;
  return parseRetryAfter(given) === undefined ? shortened(textOf(given), 80) : undefined;
}

/** Warns if an error has a `retryAfterMs` that {@link hintsOf} ignores. */
export function warnOfInvalidRetryAfter(thrown: unknown, id?: string): void {
  const given = invalidRetryAfter(thrown);
  if (given !== undefined) publish("etask:task:retry-after-invalid", { ...(id && { id }), given });
}

/** Whether etask itself failed in a way that another attempt would repeat. */
export function isFinalFailure(thrown: unknown): boolean {
  try {
    return isEtaskError(thrown) && FINAL_CODES.has(thrown.code);
  } catch {
    return false;
  }
}

const FINAL_CODES: ReadonlySet<string> = new Set([
  "INVALID_INPUT",
  "RECORD_MALFORMED",
  "NOT_JSON",
  "PAYLOAD_TOO_LARGE",
]);

/** Whether an error or one of its causes is `OUTCOME_UNKNOWN`: the work may have had its effect. */
export function isOutcomeUnknown(error: TaskFailure | undefined): boolean {
  return error !== undefined && (error.code === "OUTCOME_UNKNOWN" || isOutcomeUnknown(error.cause));
}

/** The error that is reported for an expired task, which has none of its own. */
export function expiredFailure(id: string): TaskFailure {
  const message = `Task ${id} was not started in time.`;
  return { name: "TaskExpiredError", code: "TASK_EXPIRED", message };
}
