/** Why the feed refuses a request, in words that any holder of a token may read. */

import { InvalidOptionsError } from "../../base/errors.ts";
import type { NotFollowed } from "../../client/feed-answers.ts";
import { TaskNotFoundError } from "../../task/failure.ts";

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

/** What the page is told of an error; `undefined` if the fault is the server's. */
export function feedRefusalOf(error: unknown): NotFollowed | undefined {
  if (error instanceof FeedRefusal) return { status: error.status, message: error.message };
  if (error instanceof InvalidOptionsError) return { status: 400, message: error.message };
  if (!(error instanceof TaskNotFoundError)) return undefined;
  // The same for another tenant's task, whose existence is a secret too.
  return { status: 404, message: "The task no longer exists, or the token is not for it." };
}
