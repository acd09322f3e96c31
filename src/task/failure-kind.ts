/**
 * Names the kind of a failure, such as `EACCES` or `status:503`. Findings group failures by kind,
 * and the filter `error` selects by it. Alerts show the kind, so it uses only codes and class names
 * that are *plain*: they match the patterns of libraries, and so hold no user data.
 */
import {
  errorKind,
  failureCode,
  insideSteps,
  isCodeBelowFinal,
  mayHideFinal,
  type TaskFailure,
} from "./failure.ts";
import type { FailReason } from "./records/entry-records.ts";

/** The patterns of libraries' codes. Tokens, ids, addresses and sentences do not match. */
const PLAIN_CODES = [
  /^[A-Z]{1,15}\d{0,3}(_([A-Z]{1,15}\d{0,3}|\d{3}))*$/, // EACCES, ERR_HTTP2_ERROR
  /^(-?\d{1,5}|(?=.*\d)[\dA-Z]{5})$/, // 503, 42P01
  /^[a-z]{2,15}(_[a-z]{2,15})+$/, // card_declined
  /^([A-Z][a-z]{1,14}){2,}$/, // NoSuchKey
];
const PLAIN_CLASS = /^(?=.*[a-z]{2})[A-Za-z]+(\d{1,2}[A-Z][A-Za-z]+)?$/;
const PLAIN_LENGTH_MAX = 64;
/** Selects a class, without those of its errors that have a code, which are kinds of their own. */
const ONLY = "only:";
/** Selects a status, because the errors of an API's client often differ in nothing else. */
const STATUS = "status:";
/** Selects a code, without the errors that have `noAlert`. */
const CODE = "code:";

/** The value of the filter `error` that selects just this kind of failure. An alert may show it. */
export function plainKindOf(failure: TaskFailure): string {
  const thrown = insideSteps(failure);
  // compat(data): a dead letter of 0.7.0 lacks the error of its step, unless that has a code.
  if (thrown.code === "STEP_FAILED") return "StepFailedError";
  const code = failureCode(failure);
  const isPlain = code !== undefined && isPlainCode(code);
  if (failure.status && (!isPlain || code === "HTTP_STATUS")) return `${STATUS}${failure.status}`;
  if (isPlain) return code;
  const names = code === undefined ? [thrown.name, failure.name] : [failure.name];
  return `${ONLY}${names.find(isPlainClass) ?? "Error"}`;
}

/** Like {@link plainKindOf}, for a filter that also names the reason of a failed task. */
export function filteredKindOf(failure: TaskFailure, reason: FailReason | undefined): string {
  if (reason === "no-retry" || !isCodeBelowFinal(failure)) return plainKindOf(failure);
  const { cause: _hidden, ...outer } = failure;
  return plainKindOf(outer);
}

/** Turns a value of {@link plainKindOf} into one that selects no error with `noAlert`. */
export function withoutRoutine(kind: string): string {
  return [ONLY, STATUS, CODE].some((prefix) => kind.startsWith(prefix)) ? kind : `${CODE}${kind}`;
}

/** A failure, and what else decides whether the filter `error` selects it. */
interface FilteredFailure {
  readonly failure: TaskFailure;
  readonly reason: FailReason | undefined;
  /** The filter names a reason. */
  readonly isReasonNamed: boolean;
}

/**
 * Whether a value of the filter `error` selects a failure. A handler wraps an error in a final one
 * so that nobody repeats the task. So the code of that cause counts only if the filter asks for
 * final errors, by the reason `no-retry`. A value with a prefix stands for the group of a finding,
 * which has no errors with `noAlert`.
 */
export function selectsError(value: string, given: FilteredFailure): boolean {
  const { failure, reason, isReasonNamed } = given;
  if (value === failure.name || value === failure.code) return true;
  if (failure.noAlert && value === withoutRoutine(value)) return false;
  if (value.startsWith(CODE)) return selectsError(value.slice(CODE.length), given);
  const mayBeFinal = isReasonNamed && reason === "no-retry";
  if (value === failureCode(failure)) return mayBeFinal || !hidesCode(given);
  const kinds = [errorKind(failure), plainKindOf(failure), filteredKindOf(failure, reason)];
  return kinds.includes(value);
}

function hidesCode({ failure, reason }: FilteredFailure): boolean {
  return isCodeBelowFinal(failure) || (reason === "no-retry" && mayHideFinal(failure));
}

/** The code, status or name in a value of {@link plainKindOf}. */
export function wordOfKind(kind: string): string {
  return kind.replace(ONLY, "").replace(CODE, "").replace(STATUS, "status ");
}

/** Whether a code has a pattern that libraries use. */
export function isPlainCode(code: string): boolean {
  return code.length <= PLAIN_LENGTH_MAX && PLAIN_CODES.some((pattern) => pattern.test(code));
}

/** Whether an error's name looks like that of a class. */
export function isPlainClass(name: string): boolean {
  return name.length <= PLAIN_LENGTH_MAX && PLAIN_CLASS.test(name);
}
