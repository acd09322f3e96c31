/**
 * Creates the gRPC clients with which workers call agents and other services, and classifies their
 * connection errors. gRPC reports both a network failure and a failed TLS handshake as
 * `UNAVAILABLE`, so the two are told apart by the error's text.
 */
import { type ChannelOptions, Client, credentials, type ServiceError, status } from "@grpc/grpc-js";
import type { TlsMaterial } from "../../base/security/tls-files.ts";
import { tlsNameOf } from "../../base/security/tls-name.ts";
import type { FailureHints } from "../../task/failure.ts";
import { MESSAGE_BYTES_MAX } from "./protocol.ts";
import { RpcDeniedError, RpcUnavailableError } from "./rpc-errors.ts";

/** How long certificates that were read from files may be cached. Every call asks for them. */
export const FILES_MS = 1_000;

const CHANNEL_OPTIONS: ChannelOptions = {
  // By default, servers close a connection that is pinged more often than every 5 minutes.
  "grpc.keepalive_time_ms": 330_000,
  // This is long, because a live server answers no pings while a method blocks its event loop.
  "grpc.keepalive_timeout_ms": 20_000,
  "grpc.keepalive_permit_without_calls": 0,
  "grpc.max_receive_message_length": MESSAGE_BYTES_MAX,
  "grpc.use_local_subchannel_pool": 1,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1_000,
  // Ignore retry settings that a service publishes. gRPC then repeats only requests that no server
  // has started to process, and all other retries follow the task's retry policy.
  "grpc.service_config_disable_resolution": 1,
  // Ignore proxies in environment variables, which are meant for web requests.
  "grpc.enable_http_proxy": 0,
};

/** A client that connects with its first call. Its pings detect half-open connections. */
export function createGrpcClient(address: string, tls: TlsMaterial | undefined): Client {
  if (tls === undefined) return new Client(address, credentials.createInsecure(), CHANNEL_OPTIONS);
  const { ca = null, key = null, cert = null } = tls;
  const { name, verify } = tlsNameOf(address, tls.serverName);
  const override = name === undefined ? {} : { "grpc.ssl_target_name_override": name };
  const secure = credentials.createSsl(ca, key, cert, verify);
  return new Client(address, secure, { ...CHANNEL_OPTIONS, ...override });
}

/** The text of a failed call, without what gRPC adds about name resolution. */
export function errorTextOf({ details, message }: ServiceError): string {
  return (details || message).replace(/ ?Resolution note: ?$/, "");
}

const TLS_REFUSED =
  /certificate|self-signed|altnames|SSL routines|SSL alert|wrong version number|UNABLE_TO_|CERT_/i;

/** Whether there was no connection because the two sides disagree on TLS. */
export function isPermissionDenied(error: ServiceError): boolean {
  return error.code === status.UNAVAILABLE && TLS_REFUSED.test(errorTextOf(error));
}

/** The statuses that gRPC gives a broken connection, depending on how it broke. */
const BROKEN_CONNECTION_STATUSES: ReadonlySet<status> = new Set([
  status.UNAVAILABLE,
  status.CANCELLED,
  status.INTERNAL,
  status.UNKNOWN,
]);

/** Whether a call failed because its connection broke, or could not be made for now. */
export function isConnectionLost(error: ServiceError): boolean {
  return BROKEN_CONNECTION_STATUSES.has(error.code) && !isPermissionDenied(error);
}

/**
 * Creates the error for a call whose connection failed or broke: `RpcDeniedError` if TLS was the
 * cause, and otherwise `RpcUnavailableError` with the retry `hints`. `where` names the server.
 */
export function unavailable(where: string, error: ServiceError, hints: FailureHints = {}): Error {
  const description = errorTextOf(error);
  if (isPermissionDenied(error)) {
    return new RpcDeniedError(
      `TLS connection to ${where} failed: check that both sides use TLS, and their certificates. ` +
        description,
      { cause: error },
    );
  }
  const text = `The connection to ${where} failed or was lost. ${description}`;
  return new RpcUnavailableError(text, { cause: error }, hints);
}
