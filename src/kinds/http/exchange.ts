/** Follows redirects. Each hop is a separate request, whose address `HttpClient` checks. */
import {
  describeRequest,
  type HttpAnswer,
  type HttpClient,
  type HttpRequest,
} from "./http-client.ts";
import { HttpBadResponseError, HttpRefusedAddressError } from "./http-errors.ts";

const REDIRECTS: ReadonlySet<number> = new Set([301, 302, 303, 307, 308]);
const URL_LENGTH_MAX = 8_192;

/**
 * Sends a request and follows redirects as browsers do: 303, and 301 and 302 after a POST, lead to
 * a GET without a body; 307 and 308 repeat the request. Other origins get neither the definition's
 * headers nor the signature. Redirects from https to http are refused.
 *
 * @throws the errors of {@link HttpClient.send}; HttpBadResponseError for more than `redirectsMax`.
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
  const becomesGet = status === 303 ? method !== "HEAD" : status < 303 && method === "POST";
  return becomesGet ? getOf(request, location) : { ...request, ...target(request, location) };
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
