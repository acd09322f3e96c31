/** A token from `feed.token`, or a function that fetches a new one whenever it is needed. */
export type FeedToken = string | (() => string | Promise<string>);

/** The token is invalid, has expired or does not permit this, or the task no longer exists. */
export class FollowError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.name = "FollowError";
    this.status = status;
  }
}

/**
 * Returns the token to send now, calling the application's function if it gave one.
 *
 * @throws FollowError if the text does not look like a token, for example the HTML of a login page.
 * All tokens of a browser tab share one header, which such text would break.
 */
export async function currentToken(token: FeedToken): Promise<string> {
  const text = String(typeof token === "function" ? await token() : token).trim();
  if (/^[\w-]+\.[\w-]+$/.test(text)) return text;
  throw new FollowError(401, "The token is invalid or has expired. Pass the text of feed.token().");
}
