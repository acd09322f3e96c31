/**
 * Keeps other sites from making changes through a user's browser (CSRF). Another site cannot set
 * the required headers, and browsers report where a request comes from. So neither a session nor a
 * token is needed.
 */
import { Forbidden } from "./refusal.ts";

/**
 * Browsers send this cookie only with same-site requests. It identifies the page's requests if a
 * proxy has replaced the host and there is no `Sec-Fetch-Site`, as over plain HTTP.
 */
export const PAGE_COOKIE = "etask-page=own";

/** Accepts only a JSON POST from the dashboard's page or from a program. @throws Forbidden */
export function requireSameOrigin(
  request: Request,
  { needsEtaskHeader = false }: { needsEtaskHeader?: boolean } = {},
): void {
  const { method, headers } = request;
  if (method !== "POST") throw new Forbidden("Use POST for this route.");
  const isJson = headers.get("content-type")?.startsWith("application/json");
  if (!isJson || (needsEtaskHeader && !headers.has("x-etask"))) {
    const json = "Content-Type: application/json";
    const required = needsEtaskHeader ? `headers ${json} and X-Etask: 1` : `header ${json}`;
    throw new Forbidden(`Send the ${required}.`);
  }
  if (isSameOrigin(request)) return;
  throw new Forbidden(
    "Cross-site request refused. If the dashboard is behind a proxy, allow its cookie or " +
      "make the proxy forward the Host header.",
  );
}

function isSameOrigin({ headers, url }: Request): boolean {
  const site = headers.get("sec-fetch-site");
  if (site) return site === "same-origin" || site === "none";
  const origin = headers.get("origin");
  if (origin === null) return true;
  // Many proxies pass the browser's `Host` header on, even if the address is another one.
  const hosts = [new URL(url).host, headers.get("host"), headers.get("x-forwarded-host")];
  if (URL.canParse(origin) && hosts.includes(new URL(origin).host)) return true;
  return (headers.get("cookie") ?? "").split(/; */).includes(PAGE_COOKIE);
}
