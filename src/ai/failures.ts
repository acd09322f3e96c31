/**
 * Classifies and cleans the errors of model calls and tools in `runAgent`. Errors of the AI SDK and
 * of HTTP clients carry the whole request, with its credentials and the prompt, which must be
 * removed before they are stored.
 */

import { isEtaskError } from "../base/errors.ts";
import type { FailureHints } from "../index.ts";
import { responseError } from "../kinds/http/index.ts";
import { ai, type ModelParams } from "./sdk.ts";

const CAUSES_MAX = 10;
const NOT_CONNECTED_CODES = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "UND_ERR_CONNECT_TIMEOUT"];
/** The names of the SDK's errors that are thrown before any request is sent. */
const NOT_SENT_NAMES = /^AI_(Load|Unsupported|InvalidArgument|InvalidPrompt|NoSuchModel)/;
/** Codes of etask that describe the work of a tool, and not a fault of the workflow. */
const TOOL_CODES = /^(FINAL_ERROR|HTTP_|RPC_|COMMAND_)/;
/** Where the errors of HTTP clients keep the request or the response. */
const EXCHANGE_FIELDS = ["config", "headers", "options", "request", "response"];
const CREDENTIALS = /\b(Bearer [\w.~+/=-]+|sk-[\w-]{8,})/g;
/**
 * Cuts a prompt's text into pieces to search for in an error message. A piece has no character that
 * JSON would escape, and is too long to be in the message by chance.
 */
const QUOTABLE = /[^"\\\n\r\t]{16,32}/g;
/** The fields of a prompt that hold metadata and not the user's text. */
const METADATA_FIELDS = ["type", "toolName", "toolCallId", "providerOptions"];
const MESSAGE_LENGTH_MAX = 4_096;

function causeChainOf(error: unknown): Record<string, unknown>[] {
  const chain = [];
  for (let each = error; each && chain.length < CAUSES_MAX; each = Object(each).cause) {
    chain.push(Object(each));
  }
  return chain;
}

function errorStatusOf(error: unknown): number | undefined {
  const { statusCode } = Object(error);
  const isErrorStatus = Number.isInteger(statusCode) && statusCode >= 400 && statusCode < 600;
  return isErrorStatus ? statusCode : undefined;
}

/**
 * Copies only the error's name, message, stack, code and status. This drops the fields and causes
 * in which the SDK keeps the request and the response.
 */
function withoutExchange(error: unknown): Error {
  const { name = "Error", message = error, stack } = Object(error);
  const copy = new Error(typeof message === "string" ? message : "The provider sent an error.");
  const code = causeChainOf(error).find((each) => typeof each.code === "string")?.code;
  return Object.assign(copy, { name, code, statusCode: errorStatusOf(error) }, stack && { stack });
}

/** The texts of a message and of its tool calls and results, without files, types and ids. */
function textsIn(value: unknown): string[] {
  if (typeof value === "string") return [value];
  const node = Object(value);
  if (node.type === "file") return [];
  return Object.entries(node).flatMap(([key, each]) =>
    METADATA_FIELDS.includes(key) ? [] : textsIn(each),
  );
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

/**
 * Makes an error safe to store. Most errors are returned unchanged. If the error or a cause comes
 * from the SDK or an HTTP client, the result is a copy without the request and the response, which
 * keeps etask's retry hints such as `final`.
 */
export function storable(error: unknown): unknown {
  const hasRequest = (each: object) =>
    ai.AISDKError.isInstance(each) || EXCHANGE_FIELDS.some((field) => field in each);
  if (!causeChainOf(error).some(hasRequest)) return error;
  const { final, retryAfterMs, pausesLimit, noAlert } = Object(error);
  return Object.assign(withoutExchange(error), { final, retryAfterMs, pausesLimit, noAlert });
}

/**
 * Whether a model call failed before the provider did any work: the provider answered with an error
 * status, or the request never reached it. Only for errors that came in place of a response.
 */
export function isRejection(error: unknown): boolean {
  const isNotConnected = causeChainOf(error).some(({ code }) =>
    NOT_CONNECTED_CODES.includes(String(code)),
  );
  return (
    errorStatusOf(error) !== undefined || isNotConnected || NOT_SENT_NAMES.test(Object(error).name)
  );
}

/**
 * Converts the error of a model call into the error that its step throws. An error of etask is
 * returned as it is. Any other loses longer quotes from the prompt, and gets retry hints: `final`
 * (do not retry), `retryAfterMs`, and `pausesLimit` (the limit to pause when the provider sends
 * `Retry-After`).
 */
export async function modelFailure(
  error: unknown,
  params: ModelParams,
  pausesLimit: boolean | string,
): Promise<Error> {
  if (isEtaskError(error)) return error;
  const { name, isRetryable, responseHeaders, cause } = Object(error);
  const status = errorStatusOf(error);
  const failure = withoutPrompt(error, params);
  if (status === undefined) return Object.assign(failure, { final: NOT_SENT_NAMES.test(name) });
  // The SDK's gateway provider keeps the response's headers in the cause.
  const headers = responseHeaders ?? cause?.responseHeaders ?? {};
  const http = await responseError(new Response(null, { status, headers }), { pausesLimit });
  const hints: FailureHints = {
    final: status < 500 && (isRetryable === undefined ? http.final : !isRetryable),
    ...(http.retryAfterMs !== undefined && { retryAfterMs: http.retryAfterMs }),
    pausesLimit: http.pausesLimit,
  };
  return Object.assign(failure, hints);
}

/**
 * Unwraps the `STEP_FAILED` error of a tool's step, and returns what the tool threw. Returns
 * `undefined` if the step failed for a reason of etask's own, or if `error` is no step's failure.
 */
export function thrownByTool(error: unknown): unknown {
  const isStep = (each: unknown) => isEtaskError(each) && each.code === "STEP_FAILED";
  const thrown = isStep(error) ? causeChainOf(error).find((each) => !isStep(each)) : undefined;
  return isEtaskError(thrown) && !TOOL_CODES.test(thrown.code) ? undefined : thrown;
}
