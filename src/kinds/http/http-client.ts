/**
 * The low-level HTTP client: it sends one request with undici and reads the response, within limits
 * of size and time. An optional address guard keeps untrusted URLs from reaching private
 * networks. Redirects, polling and parsing are left to the callers.
 */
import { BlockList, isIP } from "node:net";
import type { buildConnector, Dispatcher } from "undici";
import { EtaskError } from "../../base/errors.ts";
import { packageRequire } from "../../base/package-folder.ts";
import { readBytes, readExcerpt } from "../../base/text/body.ts";
import { VERSION } from "../../base/version.ts";
import { type AddressGuard, addNetwork, hostOf, requireAdmitted } from "./address-guard.ts";
import { guardedConnector, requireConnectorUsed } from "./guarded-connector.ts";
import {
  asSetupError,
  HttpBadResponseError,
  HttpBodyTooLargeError,
  HttpUnreachableError,
} from "./http-errors.ts";
import { HTTP_1, requireUndici, type Undici } from "./undici-parts.ts";
import { describeRequest } from "./url-secrets.ts";

/** One request on its way to one server. Header names are in lower case. */
export interface HttpRequest {
  readonly method: string;
  readonly url: URL;
  /** Sent to every server. */
  readonly headers: Readonly<Record<string, string>>;
  /** Headers from the definition, which may be credentials: sent to the first origin only. */
  readonly privateHeaders: Readonly<Record<string, string>>;
  /** Computes the signature headers of a body each time it is sent; for the first origin only. */
  readonly sign: ((body: Uint8Array | string) => Record<string, string>) | undefined;
  readonly body: Uint8Array | string | undefined;
}

/** A server's complete answer; for errors, only the beginning of the body. */
export interface HttpAnswer {
  readonly status: number;
  /** The request that was answered, which is the last one after redirects. */
  readonly request: HttpRequest;
  readonly body: Buffer;
  /** A header's value; the first one if there are several. */
  header(name: string): string | undefined;
}

/** What an {@link HttpClient} is made of. */
export interface HttpClientOptions {
  readonly undici: Undici;
  /** Without one, every address may be called. */
  readonly guard?: AddressGuard;
  /** Whether a URL may lead to any address, because the program itself names its origin. */
  readonly trusts?: (url: URL) => boolean;
  /** Longest silence of a server, before and during its answer. */
  readonly responseTimeoutMs: number;
  /** Also after decompression. With 0, the body is neither awaited nor read. */
  readonly responseBytesMax: number;
}

/** The value of `User-Agent` in the requests of tasks. */
export const USER_AGENT: string = `etask/${VERSION}`;

const CONNECT_TIMEOUT_MS = 10_000;

let loading: Promise<Undici> | undefined;

/**
 * Loads undici on first use. If the import fails, as it does in an ES module bundle made by
 * esbuild, the installed package is required instead.
 */
export function loadUndici(): Promise<Undici> {
  loading ??= import("./undici.ts").then(
    ({ undici }) => undici,
    () => requireUndici(packageRequire()),
  );
  return loading;
}

/**
 * Sends requests through undici. Connections are kept for a few seconds, and the proxies of the
 * environment (`HTTP_PROXY`, `HTTPS_PROXY`, `NO_PROXY`) are used. If the target is not trusted,
 * sockets are only opened to addresses that the guard allows. A client whose guard is not in effect
 * sends nothing, not even to a trusted target, whose redirects would go unchecked.
 *
 * A proxy resolves names itself. So with one, only literal addresses in URLs are checked here, and
 * the proxy has to decide where names may lead.
 */
export class HttpClient {
  readonly #options: HttpClientOptions;
  #unguardedRoutes: ((url: URL) => Dispatcher) | undefined;
  #guardedRoutes: ((url: URL) => Dispatcher) | undefined;
  /** Whether a trial has shown that undici uses our connector, on which the guard depends. */
  #isConnectorUsed = false;

  constructor(options: HttpClientOptions) {
    this.#options = options;
  }

  /**
   * Sends one request and reads the answer. Redirects are answers like any other. `onHeaders` is
   * called before the body is read, which may still fail.
   *
   * @throws HttpRefusedAddressError, HttpUnreachableError, HttpBodyTooLargeError or
   *   HttpBadResponseError; the signal's reason when it aborts.
   */
  async send(
    request: HttpRequest,
    signal: AbortSignal,
    onHeaders?: (head: Pick<HttpAnswer, "status" | "header">) => void,
  ): Promise<HttpAnswer> {
    const { method, url, headers, privateHeaders, sign, body } = request;
    const { undici, guard, responseTimeoutMs } = this.#options;
    try {
      if (guard && !this.#isConnectorUsed) {
        await requireConnectorUsed(undici, signal);
        this.#isConnectorUsed = true;
      }
      const dispatcher = this.#dispatcherFor(url);
      const response = await undici.request(url, {
        dispatcher,
        method: method as Dispatcher.HttpMethod,
        headers: { ...headers, ...privateHeaders, ...sign?.(body ?? "") },
        body: body ?? null,
        signal,
        headersTimeout: responseTimeoutMs,
        bodyTimeout: responseTimeoutMs,
      });
      const header = (name: string) => [response.headers[name] ?? []].flat()[0];
      onHeaders?.({ status: response.statusCode, header });
      const read = await this.#read(request, response);
      return { status: response.statusCode, request, body: read, header };
    } catch (error) {
      if (signal.aborted) throw signal.reason;
      throw asHttpError(error, describeRequest(request), this.#options);
    }
  }

  async #read(request: HttpRequest, response: Dispatcher.ResponseData): Promise<Buffer> {
    const { body, statusCode, headers } = response;
    const bytesMax = this.#options.responseBytesMax;
    // The read below reports errors. This listener keeps a later one from crashing the process.
    body.on("error", () => {});
    const sent = {
      chunks: body[Symbol.asyncIterator](),
      encoding: String(headers["content-encoding"] ?? ""),
      length: request.method === "HEAD" ? 0 : Number(headers["content-length"]),
    };
    try {
      if (bytesMax === 0) return Buffer.alloc(0);
      const read = statusCode >= 200 && statusCode < 300 ? readBytes : readExcerpt;
      return await read(sent, bytesMax);
    } catch (error) {
      throw error instanceof EtaskError ? unreadable(request, error, bytesMax) : error;
    } finally {
      body.destroy();
    }
  }

  #dispatcherFor(url: URL): Dispatcher {
    const { undici, guard, trusts } = this.#options;
    if (!guard || trusts?.(url)) {
      this.#unguardedRoutes ??= createRoutes(undici, { timeout: CONNECT_TIMEOUT_MS });
      return this.#unguardedRoutes(url);
    }
    requireAdmitted(guard, hostOf(url));
    this.#guardedRoutes ??= createRoutes(
      undici,
      guardedConnector(undici, guard, CONNECT_TIMEOUT_MS),
    );
    return this.#guardedRoutes(url);
  }
}

function unreadable(request: HttpRequest, cause: EtaskError, bytesMax: number): EtaskError {
  if (cause.code === "PAYLOAD_TOO_LARGE") {
    return new HttpBodyTooLargeError(
      `${describeRequest(request)} returned more than ${bytesMax} bytes. Raise responseBytesMax, ` +
        "or have the server return a reference to the data.",
    );
  }
  const text = `The response to ${describeRequest(request)} cannot be read. ${cause.message}`;
  return new HttpBadResponseError(text, { cause });
}

function asHttpError(error: unknown, what: string, options: HttpClientOptions): unknown {
  const { errors } = options.undici;
  if (error instanceof EtaskError) return error;
  const { code = "", message = "" } = error as { code?: string; message?: string };
  if (error instanceof errors.HTTPParserError || error instanceof errors.HeadersOverflowError) {
    const text = `${what} returned an invalid HTTP response: ${message}.`;
    return new HttpBadResponseError(text, { cause: error });
  }
  const silent = code === "UND_ERR_HEADERS_TIMEOUT" || code === "UND_ERR_BODY_TIMEOUT";
  const how = silent ? `no data arrived for ${options.responseTimeoutMs} ms` : message || code;
  return new HttpUnreachableError(`${what} did not return a complete response: ${how}.`, {
    cause: error,
  });
}

/**
 * Decides how requests are sent: through a proxy of the environment, or through sockets that
 * `connect` opens.
 *
 * undici reads `HTTP_PROXY`, `HTTPS_PROXY` and the names in `NO_PROXY`. This adds what other
 * programs also accept: a proxy without `http://`, and in `NO_PROXY` IPv6 addresses and networks
 * such as `10.0.0.0/8`, for URLs with a literal address. The variables are read once.
 *
 * @throws HttpUnreachableError (`HTTP_UNREACHABLE`) naming the variable with an invalid proxy.
 */
function createRoutes(
  { Agent, EnvHttpProxyAgent }: Undici,
  connect: buildConnector.BuildOptions | buildConnector.connector,
): (url: URL) => Dispatcher {
  const proxied = new EnvHttpProxyAgent({
    connect,
    ...HTTP_1,
    httpProxy: proxyIn("http_proxy"),
    httpsProxy: proxyIn("https_proxy"),
  });
  const direct = new Agent({ connect, ...HTTP_1 });
  const networks = new BlockList();
  for (const entry of variable("no_proxy").split(/[,\s]+/)) addNetwork(networks, entry);
  return (url) => {
    const host = hostOf(url);
    const family = isIP(host);
    const excepted = family !== 0 && networks.check(host, family === 4 ? "ipv4" : "ipv6");
    return excepted ? direct : proxied;
  };
}

/** Programs differ in the spelling that they read; lower case takes precedence, as with curl. */
function variable(name: string): string {
  return process.env[name] ?? process.env[name.toUpperCase()] ?? "";
}

function proxyIn(name: string): string {
  const text = variable(name).trim();
  const url = text === "" || text.includes("://") ? text : `http://${text}`;
  if (url === "" || URL.canParse(url)) return url;
  // The value is not shown, because it may contain a password.
  const message =
    `The variable ${name.toUpperCase()} of the worker's environment must name a proxy, such as ` +
    "http://proxy.example:3128.";
  throw asSetupError(new HttpUnreachableError(message));
}
