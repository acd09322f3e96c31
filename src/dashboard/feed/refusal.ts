/**
 * The errors that the task feed and the chat handler report to browsers, with their HTTP statuses.
 * Their messages are safe to show to any holder of a token.
 */

import { InvalidOptionsError, isEtaskError } from "../../base/errors.ts";
import { UnsupportedBodyError } from "../../base/text/body.ts";
import type { NotFollowed } from "../../client/feed-answers.ts";
import { TaskNotFoundError } from "../../task/failure.ts";
import { readFormOrJson } from "../request-body.ts";

/** Ends one request of a page with an HTTP status. */
export class FeedRefusal extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** The refusal of a token that a page should renew. */
export function invalidToken(): FeedRefusal {
  return new FeedRefusal(401, "The token is invalid or has expired.");
}

/** The body of a page's request. @throws FeedRefusal if it is too large. */
export function readPageBody(request: Request): Promise<unknown> {
  return readFormOrJson(request).catch((error: unknown) => {
    const isLarge = isEtaskError(error) && error.code === "PAYLOAD_TOO_LARGE";
    throw isLarge ? new FeedRefusal(413, error.message) : error;
  });
}

/** Translates an error from reading a stream into a refusal. Others are returned unchanged. */
export function streamRefusalOf(error: unknown): unknown {
  const code = isEtaskError(error) && error.code;
  if (code === "DECODE_FAILED")
    return new FeedRefusal(409, "The server cannot decrypt the stream.");
  if (code !== "HISTORY_LOST") return error;
  return new FeedRefusal(410, "The cursor is too old, or its events were lost. Read without one.");
}

/** What the page is told of an error; `undefined` if the fault is the server's. */
export function feedRefusalOf(error: unknown): NotFollowed | undefined {
  if (error instanceof FeedRefusal) return { status: error.status, message: error.message };
  if (error instanceof UnsupportedBodyError) return { status: 415, message: error.message };
  if (error instanceof InvalidOptionsError) return { status: 400, message: error.message };
  if (!(error instanceof TaskNotFoundError)) return undefined;
  // Another tenant's task gets the same response, so that its existence stays secret.
  return { status: 404, message: "The task no longer exists, or the token is not for it." };
}
