/** The text of alerts, and the webhook's requests. Its URL is a secret, so no message has it. */

import { OnDemand } from "../../base/async/on-demand.ts";
import { byCause } from "../../base/collections/by-cause.ts";
import { publish } from "../../base/events/events.ts";
import { PackageReplacedError } from "../../base/package-folder.ts";
import { printable } from "../../base/text/printable.ts";
import type { Clock } from "../../base/time/clock.ts";
import { VERSION } from "../../base/version.ts";
import type { HttpAnswer } from "../../kinds/http/http-client.ts";
import { retryAfterMs } from "../../kinds/http/retry-after.ts";
import { preloadParser } from "../../kinds/http/undici-parser.ts";
import type { AlertPost } from "./alert-options.ts";
import type { LedgerEntry } from "./ledger.ts";

/** The bounds of an answer to an alert. */
export const ALERT_ANSWER = { ms: 10_000, bytesMax: 65_536 } as const;
const SUCCESS_CODES: readonly unknown[] = [0, 200, "0", "200"];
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

/** Why a post has failed, and how long the service asks to wait. */
export interface FailedPost {
  readonly reason: string;
  readonly waitMs?: number | undefined;
}

/** An answer to a post. It has no body if that is too long or never ends. */
interface PostAnswer extends Pick<HttpAnswer, "status" | "header"> {
  readonly body: Buffer | undefined;
}

/**
 * Builds one post. `all` has the causes of the `unposted` alerts, and `quotes` are by alert id. A
 * name such as `@channel` in the text notifies nobody.
 */
export function alertOf(
  title: string,
  unposted: readonly LedgerEntry[],
  all: readonly LedgerEntry[] = unposted,
  quotes: ReadonlyMap<string, string> = new Map(),
): AlertPost {
  const isUnposted = (alert: LedgerEntry) => unposted.includes(alert);
  const open = all.filter((alert) => isUnposted(alert) || /warning|error/.test(alert.status));
  const groups = byCause(open, ({ id }) => id)
    .filter(({ cause, consequences }) => [cause, ...consequences].some(isUnposted))
    .slice(0, LISTED_MAX)
    .map(({ cause, consequences }) => {
      // What was posted before its cause was known is repeated beneath it.
      const repeats = isUnposted(cause) && cause.status !== "resolved";
      const earlier = repeats ? consequences.filter((each) => !isUnposted(each)) : [];
      return [cause, ...[...consequences.filter(isUnposted), ...earlier].slice(0, BENEATH_MAX)];
    });
  const lines = groups.flatMap((group) =>
    group.flatMap((alert, index) =>
      linesOf(alert, isUnposted(alert), index > 0, quotes.get(alert.id)),
    ),
  );
  const listed = new Set(groups.flat());
  const rest = unposted
    .filter((each) => !listed.has(each))
    .map(({ status, code }) => `${status} ${code}`);
  if (rest.length > 0) {
    lines.push(`And ${rest.length} more (${[...new Set(rest)].join(", ")}). Run: etask doctor`);
  }
  const text = [title, ...lines]
    .map((line) => printable(line))
    .join("\n")
    .replace(/@(?=(channel|here|everyone|all)\b)/gi, "@\u200b");
  const findings = unposted.flatMap(({ id, code, status }) =>
    status === "new" ? [] : { id, code, status },
  );
  return { text, findings };
}

/** The JSON of an alert for Slack, in which users' names format nothing. */
export function postBody({ text, findings }: AlertPost): string {
  const escaped = text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
  return JSON.stringify({ text: escaped, mrkdwn: false, unfurl_links: false, findings });
}

function linesOf(
  alert: LedgerEntry,
  isUnposted: boolean,
  isConsequence: boolean,
  quote?: string,
): string[] {
  const { status, code, message, advice } = alert;
  const [prefix, indent] = isConsequence ? ["    ↳ ", "        "] : ["", "    "];
  return [
    `${prefix}${isUnposted ? status.toUpperCase() : "ONGOING"} ${code}: ${message}`,
    ...(quote && isUnposted && status !== "resolved" ? [`${indent}Message: "${quote}"`] : []),
    ...(advice ? [`${indent}${advice}`] : []),
  ];
}

/** Posts once, without redirects, and resolves to why that failed, if it did. Never rejects. */
export function postTo(url: string, body: string, clock: Clock): Promise<FailedPost | undefined> {
  return tryPost((signal) => post(url, body, signal), reasonWithoutUrl, clock);
}

/** Limits the time of a post, and judges its answer if it has one. Never rejects. */
export async function tryPost(
  send: (signal: AbortSignal) => Promise<PostAnswer | undefined>,
  reasonOf: (error: unknown) => string,
  clock: Clock,
): Promise<FailedPost | undefined> {
  const late = new AbortController();
  const cancel = clock.after(ALERT_ANSWER.ms, () => late.abort());
  try {
    const answer = await send(late.signal);
    if (!answer) return undefined;
    const { status, header, body } = answer;
    if (status >= 200 && status < 300) return warnIfRefused(body);
    return { reason: `status ${status}`, waitMs: retryAfterMs(header, clock.now()) };
  } catch (error) {
    if (late.signal.aborted) return { reason: `no answer within ${ALERT_ANSWER.ms / 1_000} s` };
    return { reason: reasonOf(error) };
  } finally {
    cancel();
  }
}

async function post(url: string, body: string, signal: AbortSignal): Promise<PostAnswer> {
  const { HttpClient, undici } = HTTP_CLIENT.loaded ?? (await HTTP_CLIENT.load());
  const client = new HttpClient({
    undici,
    responseTimeoutMs: 2 * ALERT_ANSWER.ms,
    responseBytesMax: ALERT_ANSWER.bytesMax,
  });
  const request = { method: "POST", url: new URL(url), headers: HEADERS, body };
  let head: Omit<PostAnswer, "body"> | undefined;
  const sent = client.send({ ...request, privateHeaders: {}, sign: undefined }, signal, (got) => {
    head = got;
  });
  // The status decides, even if the body is too long or never ends.
  return sent.catch((error) => (head ? { ...head, body: undefined } : Promise.reject(error)));
}

function reasonWithoutUrl(error: unknown): string {
  if (error instanceof PackageReplacedError) return `${error.code}: ${error.message}`;
  // An error with a cause names the URL. One without is about the proxy's variable.
  const { cause, message } = Object(error);
  const ofProxy = /^Proxy (response \(\d+\)|Authentication Required)/.exec(cause?.message)?.[0];
  return cause ? String(ofProxy ?? cause.code ?? "no connection") : message;
}

/**
 * Warns of an error code in the JSON of a successful answer, which is how DingTalk and Feishu
 * refuse a post. The post is not repeated, because another service may mean success by that code.
 */
function warnIfRefused(body: Buffer | undefined): undefined {
  const answer = jsonIn(body);
  const field = ["errcode", "code"].find((name) => !SUCCESS_CODES.includes(answer[name] ?? 0));
  if (field === undefined) return;
  // Any text of the answer may quote the URL.
  const code = Number.isInteger(answer[field]) ? answer[field] : "is neither 0 nor 200";
  publish("etask:alert:refused", { reason: `${field} ${code}` });
}

function jsonIn(body: Buffer | undefined): Readonly<Record<string, unknown>> {
  try {
    return Object(JSON.parse(String(body)));
  } catch {
    // Slack answers with plain text.
    return {};
  }
}
