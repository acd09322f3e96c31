/** Follows redirects. Each hop is a separate request, whose address `HttpClient` checks. */
import type { HttpAnswer, HttpClient, HttpRequest } from "./http-client.ts";
import { HttpBadResponseError, HttpRefusedAddressError, HttpStatusError } from "./http-errors.ts";
import { describeRequest } from "./url-secrets.ts";

const REDIRECTS: ReadonlySet<number> = new Set([301, 302, 303, 307, 308]);
const URL_LENGTH_MAX = 8_192;

/**
 * Sends a request and follows redirects. A 303 leads to a GET without a body, and the others repeat
 * the request. Other origins get neither the definition's headers nor the signature. Redirects from
 * https to http are refused.
 *
 * @throws the errors of {@link HttpClient.send}; HttpBadResponseError for more than `redirectsMax`.
 * @throws HttpStatusError when a POST gets a 301 or 302.
 */
export async function exchange(
  client: HttpClient,
  first: HttpRequest,
  redirectsMax: number,
  signal: AbortSignal,
): Promise<HttpAnswer> {
  let request = first;
  for (let redirects = 0; ; redirects += 1) {
    const answer = await client.send(request, signal);
    const location = answer.header("location");
    if (!REDIRECTS.has(answer.status) || location === undefined) return answer;
    if (redirects >= redirectsMax) {
      throw new HttpBadResponseError(
        `${describeRequest(first)} led to too many redirects; the limit is ${redirectsMax} ` +
          "(option redirects).",
      );
    }
    request = redirected(request, answer.status, location);
  }
}

function redirected(request: HttpRequest, status: number, location: string): HttpRequest {
  const { method } = request;
  if (status === 303 && method !== "HEAD") return getOf(request, location);
  const next = target(request, location);
  // The standard follows these with a GET, whose success would hide that nothing was delivered.
  if (status < 303 && method === "POST") throw movedError(request, status, next.url);
  return { ...request, ...next };
}

/** The error has no `body`, because the body of a redirect usually quotes the new URL. */
function movedError(request: HttpRequest, status: number, { origin }: URL): HttpStatusError {
  const message =
    `${describeRequest(request)} returned ${status}, a redirect to a URL of ${origin}. It was not ` +
    "followed, because the POST would become a GET without its body. Correct url, for example " +
    "its final slash, or the credentials if the redirect leads to a login.";
  return new HttpStatusError(message, { status, body: "", retryAfterMs: undefined });
}

/** A GET for a response's `Location`, with the headers of the request before. */
export function getOf(request: HttpRequest, location: string): HttpRequest {
  const { privateHeaders, ...next } = target(request, location);
  return {
    method: "GET",
    headers: withoutBody(request.headers),
    privateHeaders: withoutBody(privateHeaders),
    body: undefined,
    ...next,
  };
}

function withoutBody(headers: Readonly<Record<string, string>>): Record<string, string> {
  const others = Object.entries(headers).filter(([name]) => !name.startsWith("content-"));
  return Object.fromEntries(others);
}

/** The URL of a `Location`, and the private headers that may be sent there. */
function target(
  request: HttpRequest,
  location: string,
): Pick<HttpRequest, "url" | "privateHeaders" | "sign"> {
  const what = `${describeRequest(request)} leads to`;
  const url = URL.canParse(location, request.url.href) ? new URL(location, request.url) : undefined;
  if (!url || location.length > URL_LENGTH_MAX || !isHttp(url)) {
    throw new HttpBadResponseError(`${what} something that is not an http or https URL.`);
  }
  if (request.url.protocol === "https:" && url.protocol === "http:") {
    throw new HttpRefusedAddressError(
      `${what} ${url.origin}, which was refused: it downgrades https to http.`,
    );
  }
  url.username = "";
  url.password = "";
  const { privateHeaders, sign } = request;
  if (url.origin === request.url.origin) return { url, privateHeaders, sign };
  return { url, privateHeaders: {}, sign: undefined };
}

/** Whether a URL has a scheme that this kind of task supports. */
export function isHttp({ protocol }: URL): boolean {
  return protocol === "http:" || protocol === "https:";
}
