/**
 * Defines `httpTask`, a task that makes one HTTP request.
 *
 * An attempt computes the request from the input, sends it, and follows redirects. If the server
 * answers 202 with a `Location`, the attempt polls that URL until the work is done. The final
 * response is the task's result.
 *
 * If the worker dies, the next attempt sends the same request again. Two headers help the server
 * with that. `Idempotency-Key` is the same for all attempts, so the server can recognize work that
 * it has already done. `Etask-Fence` grows with each attempt, so the server can refuse an outdated
 * one.
 */

import { type Clock, systemClock } from "../../base/time/clock.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import { encodePayload } from "../../base/values/payload.ts";
import {
  type BaseTask,
  defineTask,
  type HttpContextFields,
  type TaskContext,
} from "../../task/define/task-kind.ts";
import { computed } from "../computed.ts";
import { exchange } from "./exchange.ts";
import { HttpClient, type HttpRequest, USER_AGENT } from "./http-client.ts";
import {
  type HttpTaskOptions,
  type ResolvedHttpOptions,
  requireHeaders,
  requireSecret,
  requireUrl,
  resolveHttpOptions,
} from "./http-options.ts";
import { isPending, poll } from "./poll.ts";
import { readAnswer } from "./read-answer.ts";
import { signBody } from "./signature.ts";
import { undici } from "./undici.ts";
import { preloadParser } from "./undici-parser.ts";

/**
 * Defines a task that calls a URL, with JSON in and out. The answer is its result.
 *
 * Fails for good on a 4xx status, a refused address, or a body that is too large or malformed. On
 * 408, 425, 429, 5xx, broken connections, and a 409 caused by its own earlier request, the retry
 * policy decides, and a `Retry-After` is respected. Change the meaning of an error with `derive({
 * mapError })`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function httpTask<Parsed = unknown, Out = unknown, In = Parsed>(
  options: HttpTaskOptions<Parsed, Out, In>,
  runtime: { readonly clock: Clock } = { clock: systemClock },
): BaseTask<In, Out> {
  requireKnownKeys("The second argument of httpTask", runtime, ["clock"]);
  const { clock } = runtime;
  const resolved = resolveHttpOptions(options);
  const { url, allowAll, guard, redirects, responseTimeoutMs, responseBytesMax } = resolved;
  // A constant URL was written by the programmer, so its origin may be a private address.
  const trusted = url instanceof URL ? url.origin : undefined;
  preloadParser();
  const client = new HttpClient({
    undici,
    guard,
    trusts: ({ origin }) => allowAll || origin === trusted,
    responseTimeoutMs,
    responseBytesMax,
  });
  return defineTask<never, unknown>({
    ...resolved.definition,
    async run(input, context) {
      const request = await requestOf(resolved, input, context, clock);
      let answer = await exchange(client, request, redirects, context.signal);
      if (resolved.poll && isPending(answer)) {
        const rules = { ...resolved.poll, redirectsMax: redirects };
        answer = await poll(client, answer, rules, context, clock);
      }
      return readAnswer(answer, resolved.output, clock.now());
    },
  }) as BaseTask<In, Out>;
}

async function requestOf(
  options: ResolvedHttpOptions,
  input: unknown,
  context: TaskContext,
  clock: Clock,
): Promise<HttpRequest> {
  const { url, headers, sign, method } = options;
  const userHeaders = typeof headers === "function" ? await headers(input as never) : headers;
  const payload = payloadOf(options, input);
  const secret = typeof sign?.secret === "function" ? await sign.secret() : sign?.secret;
  return computed(() => {
    const { "content-type": type = payload?.type, ...rest } = requireHeaders(userHeaders);
    return {
      method,
      url: url instanceof URL ? url : requireUrl(url(input as never)),
      headers: {
        ...ownHeaders(context),
        ...(payload === undefined || type === undefined ? undefined : { "content-type": type }),
      },
      privateHeaders: rest,
      sign: sign && signerOf(sign.header, requireSecret(secret), clock),
      body: payload?.body,
    };
  });
}

function signerOf(header: string, secret: string, clock: Clock): HttpRequest["sign"] {
  return (body) => ({ [header]: signBody(secret, body, clock.now()) });
}

function ownHeaders(context: TaskContext & HttpContextFields): Record<string, string> {
  const { id, attempt, fence, headers } = context;
  const { traceparent, tracestate } = headers;
  return {
    accept: "application/json, text/*;q=0.9, */*;q=0.1",
    "accept-encoding": "identity",
    "user-agent": USER_AGENT,
    "idempotency-key": context.isKeyed ? context.idempotencyKey : id,
    "etask-attempt": `${attempt}`,
    "etask-fence": `${fence}`,
    ...(traceparent === undefined ? undefined : { traceparent }),
    ...(traceparent === undefined || tracestate === undefined ? undefined : { tracestate }),
  };
}

const SENDS_INPUT: ReadonlySet<string> = new Set(["POST", "PUT", "PATCH"]);

function payloadOf(
  { body, method }: ResolvedHttpOptions,
  input: unknown,
): { readonly body: Uint8Array | string; readonly type: string } | undefined {
  if (!body && !SENDS_INPUT.has(method)) return undefined;
  const value = body ? body(input as never) : input;
  if (value === undefined) return undefined;
  if (body && typeof value === "string") return { body: value, type: "text/plain; charset=utf-8" };
  if (value instanceof Uint8Array) return { body: value, type: "application/octet-stream" };
  return { body: encodePayload("body", value), type: "application/json" };
}
