/** Maps errors to the HTTP statuses and JSON bodies of the dashboard's API. */

import { isEtaskError, messageOf } from "../base/errors.ts";
import { UnsupportedBodyError } from "../base/text/body.ts";
import type { Refused } from "../client/contract.ts";

/** The user lacks the right. */
export class Forbidden extends Error {}

/** The requested thing does not exist. */
export class NotFound extends Error {}

/**
 * The application's `redact` has failed. What it threw may quote the data that it was meant to
 * hide, so `message` is for the log, and users get `shown`.
 */
export class RedactFailed extends Error {
  readonly shown: string;

  constructor(task: { readonly id: string; readonly name: string }, cause: unknown) {
    super(`redact failed for task ${task.id}: ${messageOf(cause)}`, { cause });
    const what = cause instanceof Error ? ` with ${cause.constructor.name}` : "";
    this.shown =
      `The dashboard's redact function failed${what} for a task of the type ${task.name}, so this ` +
      "cannot be shown. The server's log has the error and the task's id.";
  }
}

/** HTTP statuses by etask error code. Other codes are temporary conflicts, and get 409. */
const STATUSES: Readonly<Record<string, number>> = {
  INVALID_OPTIONS: 400,
  INVALID_INPUT: 400,
  INVALID_SCHEDULE: 400,
  NOT_JSON: 400,
  PAYLOAD_TOO_LARGE: 413,
  TASK_NOT_FOUND: 404,
  SCHEDULE_NOT_FOUND: 404,
  LIMIT_NOT_FOUND: 404,
  HISTORY_LOST: 410,
  STORE_UNAVAILABLE: 503,
  STORE_BUSY: 503,
  ENQUEUE_PARTIAL: 503,
  STORE_CLOSED: 503,
  STORE_NEARLY_FULL: 507,
  STORE_FULL: 507,
};

/** The response to an error. The details of an unexpected error appear only in the log. */
export function refusedWith(error: unknown): { readonly status: number; readonly body: Refused } {
  if (error instanceof Forbidden) return refused(403, "FORBIDDEN", error.message);
  if (error instanceof NotFound) return refused(404, "NOT_FOUND", error.message);
  if (error instanceof RedactFailed) return refused(500, "REDACT_FAILED", error.shown);
  if (error instanceof UnsupportedBodyError) return refused(415, error.code, error.message);
  if (isEtaskError(error)) {
    const { code, id, applied, missing } = error as typeof error & Refused;
    const message = missing
      ? error.message.replace("call resume() for the rest", "send those in missing with their ids")
      : error.message;
    const details = { ...(id && { id }), ...(applied && { applied }), ...(missing && { missing }) };
    return { status: STATUSES[code] ?? 409, body: { code, message, ...details } };
  }
  return refused(500, "INTERNAL", "Internal server error. See the server's log for details.");
}

function refused(status: number, code: string, message: string) {
  return { status, body: { code, message } };
}
