import { InvalidOptionsError } from "../../base/errors.ts";
import { readTls, type TlsFiles, type TlsOptions } from "../../base/security/tls-files.ts";
import { isLoopback } from "../../base/text/address-text.ts";
import { type Clock, systemClock } from "../../base/time/clock.ts";
import { requireInteger, requireKnownKeys, shown } from "../../base/values/options.ts";
import { type Random, systemRandom } from "../../base/values/random.ts";
import { NAMESPACE_LENGTH_MAX } from "../limits.ts";

/** Address of an etcd cluster and how to connect to it. */
export interface EtcdOptions {
  /** Members to start with, at least one; the others are discovered through them. */
  readonly endpoints: readonly EtcdAddress[];
  /** Use TLS. All files are PEM. */
  readonly tls?: EtcdTlsOptions | undefined;
  /**
   * Together with `password`, for an etcd with users. Not needed if the common name of the client's
   * certificate names the user.
   */
  readonly username?: string | undefined;
  readonly password?: string | undefined;
  /** Allow sending the password in plaintext to other hosts. Default false. */
  readonly insecure?: boolean | undefined;
  /** Discover further members of the cluster. Default true. */
  readonly discover?: boolean | undefined;
  /**
   * The value of `--quota-backend-bytes`; a lower one that the servers report takes precedence.
   * Default: as reported by the servers, else etcd's default.
   */
  readonly quotaBytes?: number | undefined;
  /**
   * Prefix of every key on the servers, followed by a "/" and invisible to users of the store:
   * printable ASCII of at most 128 characters. Default: none.
   */
  readonly namespace?: string | undefined;
  /** The equivalent URL; it becomes `store.url`. */
  readonly url?: string | undefined;
  /**
   * Milliseconds for one operation with all its tries, 100 to 600 000. Default 10 000. An answer
   * that keeps arriving may take six times as long.
   */
  readonly operationMs?: number | undefined;
  /** Milliseconds of silence after which a try at one server fails, 50 to 60 000. Default 3 000. */
  readonly tryMs?: number | undefined;
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
}

/** One etcd server. */
export interface EtcdAddress {
  readonly host: string;
  readonly port: number;
}

/** The files needed for TLS. */
export type EtcdTlsOptions = TlsOptions;

/** Validated options with all defaults. */
export interface ResolvedEtcdOptions {
  readonly endpoints: readonly EtcdAddress[];
  readonly tls: TlsFiles | undefined;
  readonly credentials: { readonly name: string; readonly password: string } | undefined;
  /** Credentials would travel in plaintext, so only servers on this machine may be called. */
  readonly onlyLoopback: boolean;
  readonly discover: boolean;
  readonly quotaBytes: number | undefined;
  /** Including its final "/"; may be empty. */
  readonly namespace: string;
  readonly url: string | undefined;
  readonly operationMs: number;
  readonly tryMs: number;
  readonly clock: Clock;
  readonly random: Random;
}

const NAMESPACE = /^[\x20-\x7e]+$/;

const OPTIONS = [
  "endpoints",
  "tls",
  "username",
  "password",
  "insecure",
  "discover",
  "quotaBytes",
  "namespace",
  "url",
  "operationMs",
  "tryMs",
  "clock",
  "random",
];

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option, before anything is sent. */
export function resolveEtcdOptions(given: EtcdOptions): ResolvedEtcdOptions {
  requireKnownKeys("openEtcdStore", given, OPTIONS);
  if (!Array.isArray(given.endpoints) || given.endpoints.length === 0) {
    throw new InvalidOptionsError("endpoints must name at least one etcd server.");
  }
  for (const { host, port } of given.endpoints) {
    if (host === "") throw new InvalidOptionsError("endpoints has a server without a host.");
    requireInteger("endpoints.port", port, 1, 65_535);
  }
  const credentials = resolveCredentials(given);
  const onlyLoopback = credentials !== undefined && !given.tls && given.insecure !== true;
  const exposed = given.endpoints.find(({ host }) => !isLoopback(host));
  if (onlyLoopback && exposed) {
    throw new InvalidOptionsError(
      `Refusing to send a password in plaintext to ${exposed.host}. Use etcds:// (TLS), or ` +
        "connect through a loopback address, such as a tunnel.",
    );
  }
  return {
    endpoints: given.endpoints,
    tls: given.tls && readTls(given.tls),
    credentials,
    onlyLoopback,
    discover: given.discover ?? true,
    quotaBytes:
      given.quotaBytes === undefined
        ? undefined
        : requireInteger("quotaBytes", given.quotaBytes, 1, Number.MAX_SAFE_INTEGER),
    namespace: resolveNamespace(given.namespace),
    url: given.url,
    operationMs: requireInteger("operationMs", given.operationMs ?? 10_000, 100, 600_000),
    tryMs: requireInteger("tryMs", given.tryMs ?? 3_000, 50, 60_000),
    clock: given.clock ?? systemClock,
    random: given.random ?? systemRandom,
  };
}

function resolveNamespace(given: string | undefined): string {
  if (given === undefined) return "";
  if (NAMESPACE.test(given) && given.length <= NAMESPACE_LENGTH_MAX) return `${given}/`;
  throw new InvalidOptionsError(
    `namespace must be printable ASCII of 1 to ${NAMESPACE_LENGTH_MAX} characters; ` +
      `got ${shown(given)}.`,
  );
}

function resolveCredentials(given: EtcdOptions): ResolvedEtcdOptions["credentials"] {
  const { username, password } = given;
  if (username === undefined && password === undefined) return undefined;
  if (username && password !== undefined) return { name: username, password };
  throw new InvalidOptionsError("username and password must be given together.");
}
