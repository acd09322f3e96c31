/**
 * Groups failures by their *kind*: a short label that findings and alerts show, and that users can
 * pass to the filter `error` to select those tasks. The kind is the first of these that exists:
 *
 * - the code of the error or of a cause, such as `EACCES`, unless it is `HTTP_STATUS`;
 * - its status, such as `status:503`;
 * - its class, such as `only:TypeError`.
 *
 * Alerts must not leak user data, so a code or class is used only if it is safe: it matches the
 * patterns that libraries use for such names.
 */
import {
  codeOrNameOf,
  failureCode,
  insideSteps,
  isCodeInsideFinal,
  mayLackFinalMark,
  type TaskFailure,
} from "./failure.ts";
import type { FailReason } from "./records/entry-records.ts";

/** The patterns of libraries' codes. Tokens, ids, addresses and sentences do not match. */
const SAFE_CODES = [
  /^[A-Z]{1,15}\d{0,3}(_([A-Z]{1,15}\d{0,3}|\d{3}))*$/, // EACCES, ERR_HTTP2_ERROR
  /^(-?\d{1,5}|(?=.*\d)[\dA-Z]{5})$/, // 503, 42P01
  /^[a-z]{2,15}(_[a-z]{2,15})+$/, // card_declined
  /^([A-Z][a-z]{1,14}){2,}$/, // NoSuchKey
];
const SAFE_CLASS = /^(?=.*[a-z]{2})[A-Za-z]+(\d{1,2}[A-Z][A-Za-z]+)?$/;
const SAFE_LENGTH_MAX = 64;
/** The prefix that selects a class, except those of its errors that have a code of their own. */
const CLASS_PREFIX = "only:";
/** The prefix that selects a status. The errors of an API client often differ in nothing else. */
const STATUS_PREFIX = "status:";
/** The prefix that selects a code, except the errors that have `noAlert`. */
const CODE_PREFIX = "code:";

/** The kind of a failure, as a value for the filter `error`. It is safe to show in an alert. */
export function safeKindOf(failure: TaskFailure): string {
  // If the failure only says that a step has failed, look at the error that the step threw.
  const thrown = insideSteps(failure);
  // compat(data): 0.7.0 stored a failed task's summary without the error of its step, unless that
  // error had a code.
  if (thrown.code === "STEP_FAILED") return "StepFailedError";
  const code = failureCode(failure);
  const isSafe = code !== undefined && isSafeCode(code);
  if (failure.status && (!isSafe || code === "HTTP_STATUS"))
    return `${STATUS_PREFIX}${failure.status}`;
  if (isSafe) return code;
  const names = code === undefined ? [thrown.name, failure.name] : [failure.name];
  return `${CLASS_PREFIX}${names.find(isSafeClass) ?? "Error"}`;
}

/**
 * Like {@link safeKindOf}, for a filter that also names the reason why the task failed. Unless
 * that reason is `no-retry`, {@link selectsError} would ignore the code of a cause inside a final
 * error, so the kind is computed without the cause.
 */
export function safeKindForReason(failure: TaskFailure, reason: FailReason | undefined): string {
  if (reason === "no-retry" || !isCodeInsideFinal(failure)) return safeKindOf(failure);
  const { cause: _hidden, ...outer } = failure;
  return safeKindOf(outer);
}

/** Turns a kind into a filter value that skips errors with `noAlert`, as findings do. */
export function excludingNoAlert(kind: string): string {
  return hasPrefix(kind) ? kind : `${CODE_PREFIX}${kind}`;
}

function hasPrefix(value: string): boolean {
  return [CLASS_PREFIX, STATUS_PREFIX, CODE_PREFIX].some((prefix) => value.startsWith(prefix));
}

/** A failure, and what else decides whether the filter `error` selects it. */
interface FilteredFailure {
  readonly failure: TaskFailure;
  readonly reason: FailReason | undefined;
  /** Whether the filter also selects by the reason why the task failed. */
  readonly isReasonNamed: boolean;
}

/**
 * Whether a value of the filter `error` selects a failure:
 *
 * | value | selects |
 * |---|---|
 * | `TypeError` | an error of that name, or a failed step with such an error that has no code |
 * | `EPIPE` | an error with that code, or one that has none but a cause with that code |
 * | `code:EPIPE` | the same, without `noAlert` |
 * | `only:TypeError`, `status:503` | a failure of that kind, without `noAlert` |
 *
 * A handler wraps an error in a final one, such as `FinalError`, so that nobody repeats the task.
 * So the code of such a cause matches only if the filter also asks for the reason `no-retry`.
 */
export function selectsError(value: string, filtered: FilteredFailure): boolean {
  const { failure, reason, isReasonNamed } = filtered;
  if (value === failure.name || value === failure.code) return true;
  if (failure.noAlert && hasPrefix(value)) return false;
  if (value.startsWith(CODE_PREFIX)) return selectsError(value.slice(CODE_PREFIX.length), filtered);
  if (value === failureCode(failure)) {
    const wasNotRetried = reason === "no-retry";
    const mayBeWrapped = isCodeInsideFinal(failure) || (wasNotRetried && mayLackFinalMark(failure));
    return !mayBeWrapped || (wasNotRetried && isReasonNamed);
  }
  const labels = [codeOrNameOf(failure), safeKindOf(failure), safeKindForReason(failure, reason)];
  return labels.includes(value);
}

/** A kind as people see it: `only:TypeError` as "TypeError", `status:503` as "status 503". */
export function kindLabelOf(kind: string): string {
  return kind.replace(CLASS_PREFIX, "").replace(CODE_PREFIX, "").replace(STATUS_PREFIX, "status ");
}

/** Whether a code has a pattern that libraries use. */
export function isSafeCode(code: string): boolean {
  return code.length <= SAFE_LENGTH_MAX && SAFE_CODES.some((pattern) => pattern.test(code));
}

/** Whether an error's name looks like that of a class. */
export function isSafeClass(name: string): boolean {
  return name.length <= SAFE_LENGTH_MAX && SAFE_CLASS.test(name);
}
