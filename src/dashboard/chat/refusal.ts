/**
 * Decides which errors from the application's chat callbacks (`authorize`, `start`, …) are shown to
 * the browser. Only errors that are explicitly marked for users are; any other counts as a failure
 * of the server.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { requireText, shown } from "../../base/values/options.ts";
import { FeedRefusal, feedRefusalOf } from "../feed/refusal.ts";

const REASON_LENGTH_MAX = 2_000;

/** Throw it in `start` or `authorize`. The page shows `reason`, and does not repeat its request. */
export class ChatRefusedError extends Error {
  readonly status: number;
  /** Marks the message as meant for users, as the package `http-errors` does. */
  readonly expose = true;

  /** @throws InvalidOptionsError (`INVALID_OPTIONS`) without a reason or a status of 400 to 499. */
  constructor(reason: string, status = 403) {
    super(requireText("reason", reason, REASON_LENGTH_MAX));
    if (!isClientStatus(status)) {
      throw new InvalidOptionsError(`status must be from 400 to 499; got ${shown(status)}.`);
    }
    this.name = "ChatRefusedError";
    this.status = status;
  }
}

/** Calls the application's code. Only its 4xx errors with `expose` reach the page. */
export async function callApplication<T>(call: () => T | Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    const { expose, status, message } = Object(error);
    if (expose === true && isClientStatus(status) && typeof message === "string") {
      throw new FeedRefusal(status, message.slice(0, REASON_LENGTH_MAX));
    }
    // Wrap errors that the handler would otherwise mistake for its own refusals, and so reveal.
    throw feedRefusalOf(error) ? new Error(String(error), { cause: error }) : error;
  }
}

function isClientStatus(status: number): boolean {
  return Number.isInteger(status) && status >= 400 && status < 500;
}
