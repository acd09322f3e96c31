/**
 * Sends a post to a webhook such as Slack's.
 *
 * `postTo` sends the post once, and says why that failed, if it did. The webhook's URL is a secret,
 * so no such reason contains it.
 */

import { OnDemand } from "../../base/async/on-demand.ts";
import { publish } from "../../base/events/events.ts";
import { PackageReplacedError } from "../../base/package-folder.ts";
import type { Clock } from "../../base/time/clock.ts";
import { unlessThrows } from "../../base/unless-throws.ts";
import { VERSION } from "../../base/version.ts";
import type { HttpAnswer } from "../../kinds/http/http-client.ts";
import { retryAfterMs } from "../../kinds/http/retry-after.ts";
import { preloadParser } from "../../kinds/http/undici-parser.ts";
import type { AlertPost } from "./alert-options.ts";

/** How long to wait for the answer to a post, and how much of it to read. */
export const ALERT_ANSWER = { ms: 10_000, bytesMax: 65_536 } as const;
/** The values of `errcode` or `code` in an answer's JSON that mean success. */
const SUCCESS_CODES: readonly unknown[] = [0, 200, "0", "200"];
const HEADERS = {
  "content-type": "application/json",
  "user-agent": `etask/${VERSION}`,
  connection: "close",
};

type HttpModule = typeof import("../../kinds/http/http-client.ts");

/** The HTTP client and undici, which only a process that has a webhook loads. */
export const HTTP_CLIENT: OnDemand<{
  readonly HttpClient: HttpModule["HttpClient"];
  readonly undici: Awaited<ReturnType<HttpModule["loadUndici"]>>;
}> = new OnDemand(async () => {
  const { HttpClient, loadUndici } = await import("../../kinds/http/http-client.ts");
  const undici = await loadUndici();
  // undici loads its parser only at the first request, when a deploy may have removed the file.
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
 * The request's JSON body in Slack's format. The text is escaped and Markdown is off, so that names
 * which users have chosen cannot act as formatting.
 */
export function postBody({ text, findings }: AlertPost): string {
  const escaped = text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
  return JSON.stringify({ text: escaped, mrkdwn: false, unfurl_links: false, findings });
}

/** Posts once, without redirects, and resolves to why that failed, if it did. Never rejects. */
export function postTo(url: string, body: string, clock: Clock): Promise<FailedPost | undefined> {
  return tryPost((signal) => post(url, body, signal), reasonWithoutUrl, clock);
}

/**
 * Calls `send` with a timeout, and resolves to why the post failed, or to `undefined` if it
 * succeeded. If `send` returns an HTTP answer, its status decides. Never rejects.
 */
export async function tryPost(
  send: (signal: AbortSignal) => Promise<PostAnswer | undefined>,
  reasonOf: (error: unknown) => string,
  clock: Clock,
): Promise<FailedPost | undefined> {
  const timeout = new AbortController();
  const cancel = clock.after(ALERT_ANSWER.ms, () => timeout.abort());
  try {
    const answer = await send(timeout.signal);
    if (!answer) return undefined;
    const { status, header, body } = answer;
    const isOk = status >= 200 && status < 300;
    if (!isOk) return { reason: `status ${status}`, waitMs: retryAfterMs(header, clock.now()) };
    warnIfRefused(body);
    return undefined;
  } catch (error) {
    if (timeout.signal.aborted) return { reason: `no answer within ${ALERT_ANSWER.ms / 1_000} s` };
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
  // The message of an error with a cause names the host, so only the proxy's refusal or the cause's
  // code is reported. An error without a cause is about the proxy's environment variable, and its
  // message is safe.
  const { cause, message } = Object(error);
  const refusal = /^Proxy (response \(\d+\)|Authentication Required)/.exec(cause?.message)?.[0];
  return cause ? String(refusal ?? cause.code ?? "no connection") : message;
}

/**
 * Warns of an error code in the JSON of a successful answer, which is how DingTalk and Feishu
 * refuse a post. The post is not repeated, because another service may mean success by that code.
 */
function warnIfRefused(body: Buffer | undefined): void {
  // Slack answers with plain text.
  const answer: Record<string, unknown> = Object(unlessThrows(() => JSON.parse(String(body))));
  const field = ["errcode", "code"].find((name) => !SUCCESS_CODES.includes(answer[name] ?? 0));
  if (field === undefined) return;
  // Only a number is reported, because any text of the answer may quote the URL.
  const code = Number.isInteger(answer[field]) ? answer[field] : "is neither 0 nor 200";
  publish("etask:alert:refused", { reason: `${field} ${code}` });
}
