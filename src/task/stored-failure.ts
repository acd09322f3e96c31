/** The JSON in which the store keeps an error with its causes, and the functions that read it. */
import { shortened } from "../base/text/printable.ts";
import { factsIn } from "./failure-facts.ts";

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
  /** The error is expected, so it causes no finding; see `FailureHints.noAlert`. */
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
   * @internal Only set on an error that takes its code from a cause. It says whether that cause is
   * wrapped in a final error, one that must not be retried. It is true for `{ final: true, cause: {
   * code: "EPIPE" } }`, also if the final error was too deep to store. It is false if no wrapper
   * was final, although the task failed with the reason `no-retry`.
   */
  readonly isFinal?: boolean;
  /** @internal The fields that a `catch` has removed from a step's error, or changed. */
  readonly withheld?: readonly string[];
  /** @internal The error has only refused the result of a step, which had this shape. */
  readonly resultShape?: "list" | "object";
  /** @internal With a codec: the whole failure, of which the other fields are a summary. */
  readonly encoded?: unknown;
}

/** An error as one line, unless its message has several. */
export function failureText({ name, message, cause, code = cause?.code }: TaskFailure): string {
  return `${name}${message && `: ${message}`}${code ? ` (${code})` : ""}`;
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
export function firstCoded(failure: TaskFailure | undefined): TaskFailure | undefined {
  if (!failure || (failure.code && !WRAPPER_CODES.includes(failure.code))) return failure;
  return firstCoded(failure.cause);
}

/** The code that says what went wrong: that of the error, or else of a cause. */
export function failureCode(failure: TaskFailure): string | undefined {
  return firstCoded(failure)?.code;
}

/** Whether {@link failureCode} gives the code of a cause that a final error has wrapped. */
export function isCodeInsideFinal(failure: TaskFailure): boolean {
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
export function mayLackFinalMark(failure: TaskFailure): boolean {
  const thrown = insideSteps(failure);
  const isUnmarked = failure.isFinal === undefined && !isCodeInsideFinal(failure);
  return isUnmarked && thrown.code === undefined && firstCoded(thrown) !== undefined;
}

/** The code of the error or of a cause, or else the name of the error inside any failed steps. */
export function codeOrNameOf(failure: TaskFailure): string {
  return failureCode(failure) ?? insideSteps(failure).name;
}

const SUMMARY_LENGTH_MAX = 500;

/**
 * Shortens a failure for histories and listings: no stack, and only the beginning of the message.
 * One cause remains, without its message: the first that has a code, since nothing else tells one
 * "fetch failed" from another. If none has a code, a failed step keeps the name of its error.
 */
export function failureSummary(failure: TaskFailure): TaskFailure {
  const { name, code, message, cause, noAlert, resultShape, encoded } = failure;
  const inner = firstCoded(cause) ?? (code === "STEP_FAILED" && cause && insideSteps(cause));
  const isFinal = (code !== "FINAL_ERROR" && isCodeInsideFinal(failure)) || failure.isFinal;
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
    ...(resultShape && { resultShape }),
    ...(encoded !== undefined && { encoded }),
  };
}

/** Whether an error or one of its causes is `OUTCOME_UNKNOWN`: the work may have had its effect. */
export function isOutcomeUnknown(error: TaskFailure | undefined): boolean {
  return error !== undefined && (error.code === "OUTCOME_UNKNOWN" || isOutcomeUnknown(error.cause));
}

/** The error that is reported for an expired task, which has none of its own. */
export function expiredFailure(id: string): TaskFailure {
  const message = `Task ${id} was not started in time.`;
  return { name: "TaskExpiredError", code: "TASK_EXPIRED", message };
}
