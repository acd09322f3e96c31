/** Decides what an error means: for retries, for the budget, and for the model. */

import { isEtaskError } from "../base/errors.ts";
import type { FailureHints } from "../index.ts";
import { responseError } from "../kinds/http/index.ts";
import { ai, type ModelParams } from "./sdk.ts";

const CAUSES_MAX = 10;
const NOT_CONNECTED = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "UND_ERR_CONNECT_TIMEOUT"];
/** Errors of the SDK that come before any request. */
const NOT_SENT = /^AI_(Load|Unsupported|InvalidArgument|InvalidPrompt|NoSuchModel)/;
/** Codes of etask that describe the work of a tool, and not a fault of the workflow. */
const TOOL_CODES = /^(FINAL_ERROR|HTTP_|RPC_|COMMAND_)/;
/** Where the errors of HTTP clients keep the request or the response. */
const EXCHANGE_FIELDS = ["config", "headers", "options", "request", "response"];
const CREDENTIALS = /\b(Bearer [\w.~+/=-]+|sk-[\w-]{8,})/g;
/** Pieces of a text that look the same in JSON, and are too long to be in a message by chance. */
const QUOTABLE = /[^"\\\n\r\t]{16,32}/g;
const LABELS = ["type", "toolName", "toolCallId", "providerOptions"];
const MESSAGE_LENGTH_MAX = 4_096;

/** The error and its causes. */
function chainOf(error: unknown): Record<string, unknown>[] {
  const chain = [];
  for (let each = error; each && chain.length < CAUSES_MAX; each = Object(each).cause) {
    chain.push(Object(each));
  }
  return chain;
}

function statusOf(error: unknown): number | undefined {
  const { statusCode } = Object(error);
  return Number.isInteger(statusCode) && statusCode >= 400 && statusCode < 600
    ? statusCode
    : undefined;
}

/** A copy without the fields and causes in which the SDK keeps the request and the response. */
function withoutExchange(error: unknown): Error {
  const { name = "Error", message = error, stack } = Object(error);
  const copy = new Error(typeof message === "string" ? message : "The provider sent an error.");
  const code = chainOf(error).find((each) => typeof each.code === "string")?.code;
  return Object.assign(copy, { name, code, statusCode: statusOf(error) }, stack && { stack });
}

/** The texts of a message and of its tool calls and results, without files, types and ids. */
function textsIn(value: unknown): string[] {
  if (typeof value === "string") return [value];
  const node = Object(value);
  if (node.type === "file") return [];
  return Object.entries(node).flatMap(([key, each]) => (LABELS.includes(key) ? [] : textsIn(each)));
}

/** A copy of the error without credentials, and without passages that it quotes from the prompt. */
function withoutPrompt(error: unknown, { prompt }: ModelParams): Error {
  const copy = withoutExchange(error);
  let message = copy.message.slice(0, MESSAGE_LENGTH_MAX).replace(CREDENTIALS, "…");
  for (const text of prompt.flatMap(({ content }) => textsIn(content))) {
    for (const piece of text.match(QUOTABLE) ?? []) message = message.replaceAll(piece, "…");
  }
  message = message.replace(/…+/g, "…");
  const frames = copy.stack?.replace(copy.message, "").match(/^ +at .*/gm) ?? [];
  const stack = [`${copy.name}: ${message}`, ...frames].join("\n");
  return Object.assign(copy, { message, stack });
}

/** The error as it may be stored: one of the SDK or of an HTTP client loses its request. */
export function storable(error: unknown): unknown {
  const hasRequest = (each: object) =>
    ai.AISDKError.isInstance(each) || EXCHANGE_FIELDS.some((field) => field in each);
  if (!chainOf(error).some(hasRequest)) return error;
  const { final, retryAfterMs, pausesLimit, noAlert } = Object(error);
  return Object.assign(withoutExchange(error), { final, retryAfterMs, pausesLimit, noAlert });
}

/** Whether an error that came in place of a response shows that the provider did no work. */
export function isRejection(error: unknown): boolean {
  const isNotConnected = chainOf(error).some(({ code }) => NOT_CONNECTED.includes(String(code)));
  return statusOf(error) !== undefined || isNotConnected || NOT_SENT.test(Object(error).name);
}

/** The failure of a try of a model call, with the hints for its retry. */
export async function modelFailure(
  error: unknown,
  params: ModelParams,
  pausesLimit: boolean | string,
): Promise<Error> {
  if (isEtaskError(error)) return error;
  const { name, isRetryable, responseHeaders, cause } = Object(error);
  const status = statusOf(error);
  const failure = withoutPrompt(error, params);
  if (status === undefined) return Object.assign(failure, { final: NOT_SENT.test(name) });
  // The gateway keeps the response in the cause.
  const headers = responseHeaders ?? cause?.responseHeaders ?? {};
  const http = await responseError(new Response(null, { status, headers }), { pausesLimit });
  const hints: FailureHints = {
    final: status < 500 && (isRetryable === undefined ? http.final : !isRetryable),
    ...(http.retryAfterMs !== undefined && { retryAfterMs: http.retryAfterMs }),
    pausesLimit: http.pausesLimit,
  };
  return Object.assign(failure, hints);
}

/** What a tool has thrown, if that is why its step failed; `undefined` for etask's own errors. */
export function thrownByTool(error: unknown): unknown {
  const isStep = (each: unknown) => isEtaskError(each) && each.code === "STEP_FAILED";
  const thrown = isStep(error) ? chainOf(error).find((each) => !isStep(each)) : undefined;
  return isEtaskError(thrown) && !TOOL_CODES.test(thrown.code) ? undefined : thrown;
}
