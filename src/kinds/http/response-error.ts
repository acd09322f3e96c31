import { InvalidOptionsError } from "../../base/errors.ts";
import { lenientBodyText } from "../../base/text/body-text.ts";
import { systemClock } from "../../base/time/clock.ts";
import { requireKnownKeys, shown } from "../../base/values/options.ts";
import { EXCERPT_LENGTH_MAX, HttpStatusError, statusText } from "./http-errors.ts";
import { retryAfterMs } from "./retry-after.ts";
import { withoutPath } from "./url-secrets.ts";

const BODY_MS_MAX = 1_000;

/** Options of {@link responseError}. */
export interface ResponseErrorOptions {
  /** The limit that a 429 or 503 with `Retry-After` pauses; see `FailureHints`. Default: `true`. */
  readonly pausesLimit?: boolean | string | undefined;
}

/**
 * Turns a failed response of `fetch` into the error that an `httpTask` would throw: it has the time
 * of `Retry-After`, pauses a limit for a 429 or 503, and is final if no retry can help. Reads the
 * beginning of an unread body, and discards the rest.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) for anything but a response, or a bad option.
 */
export async function responseError(
  response: Response,
  options: ResponseErrorOptions = {},
): Promise<HttpStatusError> {
  requireKnownKeys("responseError", options, ["pausesLimit"]);
  const { pausesLimit = true } = options;
  if (typeof pausesLimit !== "boolean" && (typeof pausesLimit !== "string" || !pausesLimit)) {
    throw new InvalidOptionsError(
      `pausesLimit must be true, false or the name of a limit; got ${shown(pausesLimit)}.`,
    );
  }
  if (typeof response?.headers?.get !== "function") {
    throw new InvalidOptionsError(
      `responseError takes the Response of an awaited fetch; got ${shown(response)}.`,
    );
  }
  const { status, headers } = response;
  const url = URL.canParse(response.url) ? new URL(response.url) : undefined;
  const waitMs = retryAfterMs((name) => headers.get(name), systemClock.now());
  const text = await beginningOf(response);
  const body = (url ? withoutPath(text, url) : text).trim().slice(0, EXCERPT_LENGTH_MAX);
  const from = url?.origin ?? "The server";
  const said = `${from} returned ${statusText(status)}`;
  const details = { status, body, retryAfterMs: waitMs, pausesLimit };
  return new HttpStatusError(body === "" ? `${said}.` : `${said}: ${body}`, details);
}

async function beginningOf({ body, headers }: Response): Promise<string> {
  if (!body?.getReader || body.locked) return "";
  const reader = body.getReader();
  const stop = () => void reader.cancel().catch(() => {});
  const cancelTimer = systemClock.after(BODY_MS_MAX, stop);
  let bytes = Buffer.alloc(0);
  // A character has up to four bytes.
  while (bytes.length < 4 * EXCERPT_LENGTH_MAX) {
    const read = await reader.read().catch(() => undefined);
    if (!read || read.done) break;
    bytes = Buffer.concat([bytes, read.value]);
  }
  cancelTimer();
  stop();
  return lenientBodyText(bytes, headers.get("content-type") ?? "");
}
