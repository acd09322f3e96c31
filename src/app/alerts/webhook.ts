/** The webhook's option and requests. Its URL is a secret, so no message here contains it. */

import { OnDemand } from "../../base/async/on-demand.ts";
import { byCause } from "../../base/collections/by-cause.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { PackageReplacedError } from "../../base/package-folder.ts";
import { printable } from "../../base/text/printable.ts";
import type { Clock } from "../../base/time/clock.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import { VERSION } from "../../base/version.ts";
import { retryAfterMs } from "../../kinds/http/retry-after.ts";
import { preloadParser } from "../../kinds/http/undici-parser.ts";
import type { LedgerEntry } from "./ledger.ts";

const ANSWER_MS = 10_000;
const LISTED_MAX = 10;
const BENEATH_MAX = 5;
const HEADERS = {
  "content-type": "application/json",
  "user-agent": `etask/${VERSION}`,
  connection: "close",
};

type HttpModule = typeof import("../../kinds/http/http-client.ts");

/** undici is loaded only by a process that has a webhook. */
export const HTTP_CLIENT: OnDemand<{
  readonly HttpClient: HttpModule["HttpClient"];
  readonly undici: Awaited<ReturnType<HttpModule["loadUndici"]>>;
}> = new OnDemand(async () => {
  const { HttpClient, loadUndici } = await import("../../kinds/http/http-client.ts");
  const undici = await loadUndici();
  preloadParser();
  return { HttpClient, undici };
});

/** The `alerts` option of an app. */
export interface AlertOptions {
  /** The URL to post to, such as Slack's incoming webhook. Without one, nothing is posted. */
  readonly webhook: string | undefined;
}

/** The checked URL, if there is one. @throws InvalidOptionsError (`INVALID_OPTIONS`) */
export function webhookOf(alerts: AlertOptions | undefined): string | undefined {
  if (alerts === undefined) return undefined;
  if (
    typeof alerts !== "object" ||
    alerts === null ||
    Symbol.iterator in alerts ||
    "href" in alerts
  ) {
    throw new InvalidOptionsError('alerts must be an object such as { webhook: "https://…" }.');
  }
  requireKnownKeys("alerts", alerts, ["webhook"]);
  const { webhook = "" } = alerts;
  if (webhook === "") return undefined;
  const url = typeof webhook === "string" && URL.canParse(webhook) && new URL(webhook);
  if (url && /^https?:$/.test(url.protocol) && !url.username && !url.password) return url.href;
  throw new InvalidOptionsError(
    "alerts.webhook must be a string with an https:// or http:// URL, without user and password. " +
      "The given value is not shown, because it may be a secret.",
  );
}

/** The JSON of one post. `all` has the news' causes. Users' names mention and format nothing. */
export function postBody(
  title: string,
  news: readonly LedgerEntry[],
  all: readonly LedgerEntry[] = news,
): string {
  const isNews = (alert: LedgerEntry) => news.includes(alert);
  const open = all.filter((alert) => isNews(alert) || /warning|error/.test(alert.status));
  const groups = byCause(open, ({ id }) => id)
    .filter(({ cause, consequences }) => [cause, ...consequences].some(isNews))
    .slice(0, LISTED_MAX)
    .map(({ cause, consequences }) => {
      // What was posted before its cause was known is repeated beneath it.
      const repeats = isNews(cause) && cause.status !== "resolved";
      const earlier = repeats ? consequences.filter((each) => !isNews(each)) : [];
      return [cause, ...[...consequences.filter(isNews), ...earlier].slice(0, BENEATH_MAX)];
    });
  const lines = groups.flatMap((group) =>
    group.flatMap((alert, index) => linesOf(alert, isNews(alert), index > 0)),
  );
  const listed = new Set(groups.flat());
  const rest = news
    .filter((each) => !listed.has(each))
    .map(({ status, code }) => `${status} ${code}`);
  if (rest.length > 0) {
    lines.push(`And ${rest.length} more (${[...new Set(rest)].join(", ")}). Run: etask doctor`);
  }
  const text = [title, ...lines]
    .map((line) => printable(line))
    .join("\n")
    .replaceAll("&", "&amp;")
    .replaceAll("<", "&lt;")
    .replaceAll(">", "&gt;")
    .replace(/@(?=(channel|here|everyone|all)\b)/gi, "@\u200b");
  const findings = news.map(({ id, code, status }) => ({ id, code, status }));
  return JSON.stringify({ text, mrkdwn: false, unfurl_links: false, findings });
}

function linesOf(alert: LedgerEntry, isNews: boolean, isConsequence: boolean): string[] {
  const { status, code, message, advice } = alert;
  const [mark, indent] = isConsequence ? ["    ↳ ", "        "] : ["", "    "];
  return [
    `${mark}${isNews ? status.toUpperCase() : "ONGOING"} ${code}: ${message}`,
    ...(advice && status !== "resolved" ? [`${indent}${advice}`] : []),
  ];
}

/** Posts once, without redirects, and resolves to why that failed, if it did. Never rejects. */
export async function postTo(
  url: string,
  body: string,
  clock: Clock,
): Promise<{ readonly reason: string; readonly waitMs?: number | undefined } | undefined> {
  const late = new AbortController();
  const cancel = clock.after(ANSWER_MS, () => late.abort());
  try {
    const { HttpClient, undici } = HTTP_CLIENT.loaded ?? (await HTTP_CLIENT.load());
    const client = new HttpClient({
      undici,
      responseTimeoutMs: 2 * ANSWER_MS,
      responseBytesMax: 0,
    });
    const request = { method: "POST", url: new URL(url), headers: HEADERS, body };
    const { status, header } = await client.send(
      { ...request, privateHeaders: {}, sign: undefined },
      late.signal,
    );
    if (status >= 200 && status < 300) return undefined;
    return { reason: `status ${status}`, waitMs: retryAfterMs(header, clock.now()) };
  } catch (error) {
    if (late.signal.aborted) return { reason: `no answer within ${ANSWER_MS / 1_000} s` };
    if (error instanceof PackageReplacedError) return { reason: `${error.code}: ${error.message}` };
    // An error with a cause names the URL. One without is about the proxy's variable.
    const { cause, message } = Object(error);
    const ofProxy = /^Proxy (response \(\d+\)|Authentication Required)/.exec(cause?.message)?.[0];
    return { reason: cause ? String(ofProxy ?? cause.code ?? "no connection") : message };
  } finally {
    cancel();
  }
}
