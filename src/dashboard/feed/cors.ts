/** Tells browsers which pages on other origins may send requests and read their answers. */

import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";

const PREFLIGHT_SECONDS = 600;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless each is written as browsers send it. */
export function requireOrigins(given: unknown): ReadonlySet<string> {
  const example = '"https://app.example.com"';
  if (!Array.isArray(given)) {
    throw new InvalidOptionsError(
      `origins must be a list, such as [${example}]; got ${shown(given)}.`,
    );
  }
  for (const [index, entry] of given.entries()) {
    const url = typeof entry === "string" && URL.canParse(entry) ? new URL(entry) : undefined;
    // `url.origin` is "null" for the schemes of apps, such as capacitor://localhost.
    const origin = url?.host && !url.host.includes("*") && `${url.protocol}//${url.host}`;
    if (origin && origin === entry) continue;
    throw new InvalidOptionsError(
      `origins[${index}] must be a scheme and a host with an optional port, without a path or ` +
        `wildcard; got ${shown(entry)}. Write it like ${origin ? shown(origin) : example}.`,
    );
  }
  return new Set(given);
}

/** Answers a preflight, and any other request with `answer`, which must not reject. */
export async function withCors(
  { method, headers }: Request,
  isAllowed: (origin: string) => boolean,
  answer: () => Promise<Response>,
): Promise<Response> {
  const origin = headers.get("origin");
  const asked = method === "OPTIONS" && headers.get("access-control-request-method");
  const response = asked ? new Response(null, { status: 204 }) : await answer();
  const allow = (name: string, value: string) =>
    response.headers.set(`access-control-${name}`, value);
  response.headers.append("vary", "origin");
  if (origin === null || !isAllowed(origin)) return response;
  // The feed reads no cookies. But with "*", or without `allow-credentials`, a request that has
  // cookies would take effect, and the browser would still report it as failed.
  allow("allow-origin", origin);
  allow("allow-credentials", "true");
  if (!asked) return response;
  allow("allow-methods", "GET, POST");
  allow("allow-headers", headers.get("access-control-request-headers") ?? "");
  // Cache only preflights for GET. Otherwise an origin that is no longer allowed could still POST.
  allow("max-age", String(asked === "GET" ? PREFLIGHT_SECONDS : 0));
  return response;
}
