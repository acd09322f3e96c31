import { STATUS_CODES } from "node:http";
import { EtaskError } from "../../base/errors.ts";
import type { FailureHints } from "../../task/failure.ts";

/** Most characters of a body that an error keeps. */
export const EXCERPT_LENGTH_MAX = 1_000;

/** The server answered with a status other than 2xx, or still with 202 after `poll.max`. */
export class HttpStatusError extends EtaskError implements FailureHints {
  readonly code = "HTTP_STATUS";
  readonly status: number;
  /** The beginning of the response body as text. */
  readonly body: string;
  /**
   * Whether another attempt cannot help. False for 202, 408, 425, 429 and 5xx, and for a 409 that
   * may be caused by the task's own earlier request.
   */
  readonly final: boolean;
  readonly retryAfterMs?: number;
  /** For a 429 or 503 with a time to retry, which concerns all callers: true, or a limit's name. */
  readonly pausesLimit: boolean | string;

  constructor(
    message: string,
    facts: {
      status: number;
      body: string;
      retryAfterMs: number | undefined;
      final?: boolean | undefined;
      pausesLimit?: boolean | string | undefined;
    },
  ) {
    super(message);
    this.status = facts.status;
    this.body = facts.body;
    this.final = facts.final ?? !isRetryable(facts.status);
    if (facts.retryAfterMs !== undefined) this.retryAfterMs = facts.retryAfterMs;
    this.pausesLimit =
      facts.retryAfterMs !== undefined && BUSY.has(facts.status) && (facts.pausesLimit ?? true);
  }
}

const BUSY: ReadonlySet<number> = new Set([429, 503]);
const RETRYABLE: ReadonlySet<number> = new Set([202, 408, 425, 429]);

/** Whether a later request may get a different answer. */
export function isRetryable(status: number): boolean {
  return status >= 500 || RETRYABLE.has(status);
}

/** A status for messages, as in `404 Not Found`. */
export function statusText(status: number): string {
  return `${status} ${STATUS_CODES[status] ?? ""}`.trimEnd();
}

const SETUP_ERRORS = new WeakSet<object>();

/** Notes that an error is caused by the worker's set-up, whichever server it was to call. */
export function asSetupError(error: Error): Error {
  SETUP_ERRORS.add(error);
  return error;
}

/** Whether {@link asSetupError} has noted this error. */
export function isSetupError(error: unknown): boolean {
  return SETUP_ERRORS.has(Object(error));
}

/** No complete answer came: no connection, a broken one, or too long a silence. Worth a retry. */
export class HttpUnreachableError extends EtaskError {
  readonly code = "HTTP_UNREACHABLE";
}

/** The task may not call this address. Nothing was sent to it; no retry can help. */
export class HttpRefusedAddressError extends EtaskError implements FailureHints {
  readonly code = "HTTP_REFUSED_ADDRESS";
  readonly final = true;
}

/** The response body is larger than `responseBytesMax`. The part that was read is dropped. */
export class HttpBodyTooLargeError extends EtaskError implements FailureHints {
  readonly code = "HTTP_BODY_TOO_LARGE";
  readonly final = true;
}

/** The answer cannot be parsed or does not fit `output`. */
export class HttpBadResponseError extends EtaskError implements FailureHints {
  readonly code = "HTTP_BAD_RESPONSE";
  readonly final = true;
}
