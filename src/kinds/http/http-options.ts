/** The options of `httpTask`, a task that calls a URL, with their validation and defaults. */
import { validateHeaderName, validateHeaderValue } from "node:http";
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { InvalidOptionsError } from "../../base/errors.ts";
import { type Duration, durationMs } from "../../base/time/duration.ts";
import { type ByteSize, wholeBytes } from "../../base/values/byte-size.ts";
import {
  requireInteger,
  requireKnownKeys,
  requireOneOf,
  requireText,
  shown,
} from "../../base/values/options.ts";
import { requireSchema, TASK_OPTIONS, type TaskDefinition } from "../../task/define/task-kind.ts";
import { type AddressGuard, resolveAllowPrivate } from "./address-guard.ts";
import { isHttp } from "./exchange.ts";
import { SIGNATURE_HEADER } from "./signature.ts";
import { beforePath } from "./url-secrets.ts";

/** The methods that an HTTP task may use. */
export const HTTP_METHODS = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"] as const;

/** One of {@link HTTP_METHODS}. */
export type HttpMethod = (typeof HTTP_METHODS)[number];

/** Header names and values; headers that are `undefined` are left out. */
export type HttpHeaders = Readonly<Record<string, string | undefined>>;

/** Options of {@link httpTask} besides those of every task. */
export interface HttpTaskOptions<Parsed, Out, In>
  extends Omit<TaskDefinition<Parsed, Out, unknown>, "run" | "progress" | "replay"> {
  /** Checks the input when the task is enqueued and again before the request. */
  readonly input?: StandardSchemaV1<In, Parsed> | undefined;
  /** Validates the answer and turns it into the result. */
  readonly output?: StandardSchemaV1<unknown, Out> | undefined;
  /**
   * The URL to call. A constant text may lead to any address. The result of a function, and
   * redirects to another origin, may only lead to public addresses, unless `allowPrivate` permits
   * more.
   */
  readonly url: string | ((input: Parsed) => string | URL);
  /** Default `"POST"`. */
  readonly method?: HttpMethod | undefined;
  /** Sent to the first origin only, not to other origins after a redirect. */
  readonly headers?:
    | HttpHeaders
    | ((input: Parsed) => HttpHeaders | Promise<HttpHeaders>)
    | undefined;
  /**
   * The request body: text and bytes are sent as they are, `undefined` means none, anything else is
   * sent as JSON. Default: the input, for POST, PUT and PATCH.
   */
  readonly body?: ((input: Parsed) => unknown) | undefined;
  /**
   * Permits addresses that are not public: all, or a list of hosts (`"intranet"`, `"*.svc.local"`),
   * IP addresses and networks (`"10.1.0.0/16"`). Default `false`.
   */
  readonly allowPrivate?: boolean | readonly string[] | undefined;
  /** Most redirects that are followed. Default 5, at most 20. */
  readonly redirects?: number | undefined;
  /** Largest response body. Default 1 MiB, at most 16 MiB. */
  readonly responseBytesMax?: ByteSize | undefined;
  /**
   * Longest silence of the server, before and during its answer. Default 5 minutes, at most a day.
   * The option `timeout` limits the whole attempt.
   */
  readonly responseTimeout?: Duration | undefined;
  /** Signs the body for {@link verifySignature}. */
  readonly sign?: HttpSignOptions | undefined;
  /** How to wait after a 202 with a `Location`; `false` treats the 202 as the answer. */
  readonly poll?: HttpPollOptions | false | undefined;
}

/** How an HTTP task signs its requests. */
export interface HttpSignOptions {
  /** The secret shared with the receiver; a function is called for every attempt. */
  readonly secret: string | (() => string | Promise<string>);
  /** Default `"Etask-Signature"`. */
  readonly header?: string | undefined;
}

/** How an HTTP task waits for a server's background work. */
export interface HttpPollOptions {
  /** The pause if the server sends no `Retry-After`. Default 2 s, from 50 ms to an hour. */
  readonly every?: Duration | undefined;
  /** Longest wait within one attempt. Default an hour, at most 30 days. */
  readonly max?: Duration | undefined;
}

/** {@link HttpTaskOptions}, validated and with all defaults. */
export interface ResolvedHttpOptions {
  /** The options that are passed on to `defineTask`. */
  readonly definition: Omit<TaskDefinition<never, unknown, unknown>, "run" | "progress">;
  readonly output: StandardSchemaV1 | undefined;
  readonly url: URL | ((input: never) => string | URL);
  readonly method: HttpMethod;
  readonly headers: Record<string, string> | ((input: never) => unknown);
  readonly body: ((input: never) => unknown) | undefined;
  readonly guard: AddressGuard;
  readonly allowAll: boolean;
  readonly redirects: number;
  readonly responseBytesMax: number;
  readonly responseTimeoutMs: number;
  readonly sign: { secret: string | (() => unknown); header: string } | undefined;
  readonly poll: { everyMs: number; maxMs: number } | undefined;
}

const OPTIONS = [
  "name",
  "input",
  "output",
  "url",
  "method",
  "headers",
  "body",
  "allowPrivate",
  "redirects",
  "responseBytesMax",
  "responseTimeout",
  "sign",
  "poll",
  ...TASK_OPTIONS,
];
const URL_LENGTH_MAX = 8_192;
const HEADERS_MAX = 64;
const HEADER_LENGTH_MAX = 8_192;
const SECRET_LENGTH_MAX = 1_024;
const REDIRECTS_LIMIT = 20;
const RESPONSE_BYTES_DEFAULT = 1_048_576;
const RESPONSE_BYTES_LIMIT = 16_777_216;
const HOUR_MS = 3_600_000;
const DAY_MS = 86_400_000;
/** Headers that belong to the connection, or that etask sets itself. */
const RESERVED = new Set([
  "host",
  "connection",
  "keep-alive",
  "transfer-encoding",
  "content-length",
  "upgrade",
  "te",
  "trailer",
  "expect",
  "accept-encoding",
  "proxy-authorization",
  "proxy-connection",
  "etask-attempt",
  "etask-fence",
]);

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed. */
export function resolveHttpOptions<Parsed, Out, In>(
  given: HttpTaskOptions<Parsed, Out, In>,
): ResolvedHttpOptions {
  requireKnownKeys("httpTask", given, OPTIONS);
  const { url, method, headers = {}, body, ...others } = given;
  const { output, allowPrivate, redirects, responseBytesMax, ...more } = others;
  const { responseTimeout, sign, poll, ...definition } = more;
  requireSchema(output, "output");
  if (body !== undefined && typeof body !== "function") {
    throw new InvalidOptionsError(`body must be a function of the input; got ${shown(body)}.`);
  }
  const bytesMax = responseBytesMax ?? RESPONSE_BYTES_DEFAULT;
  return {
    definition,
    output,
    url: typeof url === "function" ? url : requireUrl(url),
    method: requireOneOf("method", method ?? "POST", HTTP_METHODS),
    headers: typeof headers === "function" ? headers : requireHeaders(headers),
    body,
    ...resolveAllowPrivate(allowPrivate),
    redirects: requireInteger("redirects", redirects ?? 5, 0, REDIRECTS_LIMIT),
    responseBytesMax: wholeBytes("responseBytesMax", bytesMax, 1, RESPONSE_BYTES_LIMIT),
    responseTimeoutMs: durationMs("responseTimeout", responseTimeout ?? "5m", 1, DAY_MS),
    sign: sign && resolveSign(sign),
    poll: poll === false ? undefined : resolvePoll(poll ?? {}),
  };
}

function resolveSign(given: HttpSignOptions): ResolvedHttpOptions["sign"] {
  requireKnownKeys("sign", given, ["secret", "header"]);
  const { secret, header = SIGNATURE_HEADER } = given;
  if (typeof secret !== "function") requireSecret(secret);
  const [name = ""] = Object.keys(requireHeaders({ [header]: "" }));
  return { secret, header: name };
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`), which does not show the secret. */
export function requireSecret(secret: unknown): string {
  if (typeof secret === "string" && secret.length >= 1 && secret.length <= SECRET_LENGTH_MAX) {
    return secret;
  }
  throw new InvalidOptionsError(
    `sign.secret must be a string of 1 to ${SECRET_LENGTH_MAX} characters, or a function that ` +
      `returns one; got a ${typeof secret}.`,
  );
}

function resolvePoll(given: HttpPollOptions): ResolvedHttpOptions["poll"] {
  requireKnownKeys("poll", given, ["every", "max"]);
  return {
    everyMs: durationMs("poll.every", given.every ?? "2s", 50, HOUR_MS),
    maxMs: durationMs("poll.max", given.max ?? "1h", 50, 30 * DAY_MS),
  };
}

/**
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) unless it is an http or https URL without a
 *   password in it.
 */
export function requireUrl(given: unknown): URL {
  const text = given instanceof URL ? given.href : requireText("url", given, URL_LENGTH_MAX);
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (!url || !isHttp(url)) {
    const got = url ? `the protocol ${shown(url.protocol)}` : shown(beforePath(text));
    throw new InvalidOptionsError(`url must be an http or https URL; got ${got}.`);
  }
  if (url.username !== "" || url.password !== "") {
    throw new InvalidOptionsError(
      "url must not contain a user or password. Send them in the authorization header.",
    );
  }
  return url;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the header, without its value. */
export function requireHeaders(given: unknown): Record<string, string> {
  if (given === null || typeof given !== "object" || Array.isArray(given)) {
    throw new InvalidOptionsError(`headers must be an object of strings; got ${shown(given)}.`);
  }
  const entries = Object.entries(given).filter(([, value]) => value !== undefined);
  if (entries.length > HEADERS_MAX) {
    throw new InvalidOptionsError(
      `headers can have at most ${HEADERS_MAX} fields; got ${entries.length}.`,
    );
  }
  return Object.fromEntries(
    entries.map(([name, value]) => [name.toLowerCase(), requireHeader(name, value)]),
  );
}

function requireHeader(name: string, value: unknown): string {
  if (RESERVED.has(name.toLowerCase())) {
    throw new InvalidOptionsError(`headers must not set ${name}: etask sets it.`);
  }
  try {
    validateHeaderName(name);
    validateHeaderValue(name, value as string);
    if (typeof value === "string" && value.length <= HEADER_LENGTH_MAX) return value;
  } catch {
    // Node's message may contain the value, which may be a secret.
  }
  throw new InvalidOptionsError(
    `headers.${name.slice(0, 80)} must have a valid header name and a valid string value of up ` +
      `to ${HEADER_LENGTH_MAX} characters; got a ${typeof value}.`,
  );
}
