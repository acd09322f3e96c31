/**
 * Classifies the failures of calls to etcd. {@link judgeError} turns a gRPC error into a
 * {@link Verdict}, from which the caller decides whether to retry. If it gives up,
 * {@link storeError} builds the error that the user sees, with advice.
 */
import type { Applied } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import {
  HistoryLostError,
  InvalidCommitError,
  LeaseLostError,
  StoreDeniedError,
  StoreError,
  StoreFullError,
  StoreRefusedError,
  StoreUnavailableError,
} from "../store-errors.ts";
import { RPC_CODE } from "./rpc-code.ts";
import { RpcError } from "./transport.ts";

/**
 * # What a failed call means
 *
 * etcd and gRPC say little by code and the rest by text, so this file interprets both; no other
 * file does. What matters for a write is whether it may have been applied. The answer is "no" only
 * if the call was never sent, or was refused before it was proposed to the cluster; for everything
 * else, including anything that this file does not know, it is "unknown".
 */
export interface Verdict {
  readonly kind: VerdictKind;
  readonly applied: Applied;
}

/** The kinds of failure, by what can be done about them. */
export type VerdictKind =
  /** Another try may succeed, preferably at another server. */
  | "unavailable"
  /** The token is unknown or expired: get a new one. */
  | "token"
  /** etcd requires a user, but none is configured. */
  | "user-missing"
  /** Authentication is disabled at the server, so there are no tokens. */
  | "users-off"
  /** Wrong password, wrong certificate, or no permission. */
  | "denied"
  /** Only one side uses TLS, or a certificate is not trusted. */
  | "tls"
  | "full"
  | "lease-lost"
  | "lease-exists"
  /** The requested revision was compacted. */
  | "compacted"
  /** The answer exceeds the client's limit, or did not arrive completely in time. */
  | "answer-too-large"
  /** The request breaks a rule or limit of the server. */
  | "invalid"
  /** The request exceeds the limit of a proxy in front of the server. */
  | "request-too-large"
  /** This server must not or cannot be used. */
  | "refused";

type Rule = readonly [code: number | undefined, text: RegExp | undefined, Verdict];

/** Verdicts for a call that was certainly not applied, and for one that may have been. */
const no = (kind: VerdictKind): Verdict => ({ kind, applied: "no" });
const unknown = (kind: VerdictKind): Verdict => ({ kind, applied: "unknown" });

const TLS_REFUSED =
  /certificate|self-signed|altnames|SSL routines|SSL alert|wrong version number|UNABLE_TO_|CERT_/i;

/**
 * Refusals that etcd makes before it proposes a write to the cluster. Depending on its version,
 * they have the code UNAVAILABLE or FAILED_PRECONDITION.
 */
const REFUSED_BEFORE_PROPOSAL =
  /etcdserver: (no leader|not capable|not leader|rpc not supported for learner)/;

/** The first matching rule decides. */
const RULES: readonly Rule[] = [
  // A server without a leader refuses a call with the header `hasleader` at once.
  [RPC_CODE.UNAVAILABLE, REFUSED_BEFORE_PROPOSAL, no("unavailable")],
  [RPC_CODE.UNAVAILABLE, undefined, unknown("unavailable")],
  [RPC_CODE.RESOURCE_EXHAUSTED, /database space exceeded/, unknown("full")],
  [RPC_CODE.RESOURCE_EXHAUSTED, /too many requests/, no("unavailable")],
  // This text comes from our own gRPC client, not from etcd.
  [RPC_CODE.RESOURCE_EXHAUSTED, /^The response has/, unknown("answer-too-large")],
  [RPC_CODE.RESOURCE_EXHAUSTED, /received message larger than max/, no("invalid")],
  // The server got at most the beginning of the request.
  [RPC_CODE.RESOURCE_EXHAUSTED, /HTTP status 413/, no("request-too-large")],
  [RPC_CODE.UNAUTHENTICATED, undefined, no("token")],
  [RPC_CODE.INVALID_ARGUMENT, /user name is empty/, no("user-missing")],
  [RPC_CODE.INVALID_ARGUMENT, /revision of auth store is old/, no("token")],
  [RPC_CODE.INVALID_ARGUMENT, /authentication failed|user name not found/, no("denied")],
  [RPC_CODE.INVALID_ARGUMENT, undefined, no("invalid")],
  [RPC_CODE.PERMISSION_DENIED, undefined, no("denied")],
  [RPC_CODE.NOT_FOUND, /requested lease not found/, no("lease-lost")],
  [RPC_CODE.FAILED_PRECONDITION, /lease already exists/, no("lease-exists")],
  [RPC_CODE.FAILED_PRECONDITION, /authentication is not enabled/, no("users-off")],
  [RPC_CODE.FAILED_PRECONDITION, REFUSED_BEFORE_PROPOSAL, no("unavailable")],
  [RPC_CODE.OUT_OF_RANGE, /compacted/, no("compacted")],
  // The member lags behind the one that reported the revision.
  [RPC_CODE.OUT_OF_RANGE, /future revision/, no("unavailable")],
  [RPC_CODE.DATA_LOSS, undefined, no("refused")],
  [RPC_CODE.UNIMPLEMENTED, undefined, no("refused")],
];

/**
 * Codes for etcd's texts. `etcd grpc-proxy` forwards only the texts, and so does the server when a
 * password is given for a user without one.
 */
const CODE_OF_TEXT: readonly (readonly [text: RegExp, code: number])[] = [
  [/compacted|future revision/, RPC_CODE.OUT_OF_RANGE],
  [/database space exceeded|too many requests/, RPC_CODE.RESOURCE_EXHAUSTED],
  [/requested lease not found/, RPC_CODE.NOT_FOUND],
  [/lease already exists|authentication is not enabled/, RPC_CODE.FAILED_PRECONDITION],
  [/permission denied/, RPC_CODE.PERMISSION_DENIED],
  [/invalid auth token/, RPC_CODE.UNAUTHENTICATED],
  [/corrupt cluster/, RPC_CODE.DATA_LOSS],
  [/user name is empty|auth store is old|authentication failed/, RPC_CODE.INVALID_ARGUMENT],
  [/too many operations|duplicate key|request is too large/, RPC_CODE.INVALID_ARGUMENT],
  [REFUSED_BEFORE_PROPOSAL, RPC_CODE.UNAVAILABLE],
];

/** The error's gRPC code. If etcd's text came with the code UNKNOWN, the text decides. */
function codeOf({ code, text }: RpcError): number {
  if (code !== RPC_CODE.UNKNOWN || !/^(etcdserver|auth): /.test(text)) return code;
  return CODE_OF_TEXT.find(([known]) => known.test(text))?.[1] ?? code;
}

/** Interprets a failed call by the first of the rules that matches. */
export function judgeError(error: RpcError): Verdict {
  const { text, sent } = error;
  const code = codeOf(error);
  if (!sent) return no(TLS_REFUSED.test(text) ? "tls" : "unavailable");
  for (const [ruleCode, ruleText, verdict] of RULES) {
    if (ruleCode === code && (ruleText === undefined || ruleText.test(text))) return verdict;
  }
  return unknown("unavailable");
}

/** What went wrong according to the server's answer, if `error` was caused by one. */
export function kindBehind(error: unknown): VerdictKind | undefined {
  const cause = error instanceof StoreError ? error.cause : undefined;
  return cause instanceof RpcError ? judgeError(cause).kind : undefined;
}

/**
 * Whether a new token may help. True also if the call had no user: authentication may have been
 * enabled after the store was opened.
 */
export function wantsToken(kind: VerdictKind): boolean {
  return kind === "token" || kind === "user-missing";
}

/** Whether the server did not answer in time. */
export function isTimeout({ code }: RpcError): boolean {
  return code === RPC_CODE.DEADLINE_EXCEEDED;
}

/** The error for a stream on which the server is silent. */
export function silenceError(text: string): RpcError {
  return new RpcError(RPC_CODE.DEADLINE_EXCEEDED, text);
}

/** Interprets the reason text of a watch that the server ended, which comes without a code. */
export function judgeCancelReason(reason: string): VerdictKind {
  if (/permission denied|PermissionDenied/.test(reason)) return "denied";
  if (/user name is empty/.test(reason)) return "user-missing";
  if (/Unauthenticated|invalid auth token|auth store is old/.test(reason)) return "token";
  return "unavailable";
}

/** The details of a call for the message of its error. */
export interface CallStory {
  /** Method and server, as in `etcd KV/Txn at 10.0.0.1:2379`. */
  readonly where: string;
  readonly text: string;
  /** Size of the request. */
  readonly bytes?: number;
  /** The lease concerned, if it is just one. */
  readonly lease?: string | undefined;
  /** The keys concerned, or the first of a range, with their namespace. */
  readonly keys?: (() => readonly string[]) | undefined;
}

/** The `StoreError` for a call that is not retried any more. */
export function storeError(
  { kind, applied }: Verdict,
  { where, text, bytes, lease, keys }: CallStory,
  cause?: unknown,
): StoreError {
  const description = `${where}: ${text}`;
  switch (kind) {
    case "unavailable":
    case "users-off":
    case "lease-exists":
    case "answer-too-large":
      return new StoreUnavailableError(`etcd did not answer. ${description}`, applied, cause);
    case "token":
    case "denied":
      return new StoreDeniedError(`${denialText(text, keys?.() ?? [])} ${description}`, { cause });
    case "user-missing":
      return new StoreDeniedError(
        "etcd requires authentication: add USER:PASSWORD@ or a client certificate to the store URL. " +
          description,
        { cause },
      );
    case "tls":
      return new StoreDeniedError(
        `The TLS connection to etcd failed. ${tlsAdvice(text)} ${description}`,
        { cause },
      );
    case "full":
      return new StoreFullError(
        "etcd is out of space: delete, compact, defragment each member, then disarm the alarm. " +
          description,
        applied,
        cause,
      );
    case "lease-lost":
      return new LeaseLostError(lease ?? "named in the commit");
    case "compacted":
      return new HistoryLostError(`The requested revision was compacted. ${description}`, 0);
    case "invalid":
      return new InvalidCommitError(
        "etcd rejected the request as invalid. If the server was started with lower limits than " +
          `etcd's defaults (--max-txn-ops, --max-request-bytes), raise them. ${description}`,
        { cause },
      );
    case "request-too-large":
      return new InvalidCommitError(
        `A proxy in front of etcd rejected a request of ${bytes} bytes. Allow 2 MiB: in nginx, ` +
          `set client_max_body_size (default 1 MiB). ${description}`,
        { cause },
      );
    case "refused":
      return new StoreRefusedError(`This etcd server cannot be used. ${description}`, { cause });
  }
}

/** The message for a denial. It lists all keys, since etcd does not say which one it denied. */
function denialText(text: string, keys: readonly string[]): string {
  if (!/permission denied|PermissionDenied/.test(text)) {
    return "etcd rejected the credentials: check the user name and password in the store URL.";
  }
  const names = [...new Set(keys)].map((key) => JSON.stringify(key.replace(/\0$/, "")));
  if (names.length === 0) return "etcd denied the request: check the user's roles.";
  const what = names.length === 1 ? "the key" : "at least one of the keys";
  return (
    `etcd denied access to ${what} ${firstFew(names, 5)}: check the user's roles, and the ` +
    "namespace in the store URL. The prefix /a/b/ is written etcd://HOST:PORT//a/b."
  );
}

function tlsAdvice(text: string): string {
  if (/alert certificate expired|alert number 45/i.test(text)) {
    return "The client certificate has expired: renew the cert= and key= files in the URL.";
  }
  if (/has expired/i.test(text)) {
    return "The server's certificate or its CA certificate has expired: renew it on the server.";
  }
  if (/not yet valid/i.test(text)) {
    return "The server's certificate is not valid yet: compare the clocks of both machines.";
  }
  if (/certificate required|bad certificate/i.test(text)) {
    return "The server requires a trusted client certificate: set cert= and key= in the URL.";
  }
  if (/unknown ca/i.test(text)) {
    return "The server does not trust the client certificate: check cert= and key= in the URL.";
  }
  if (/altnames/i.test(text)) {
    return "The server's certificate is for a different host name: set serverName= in the URL.";
  }
  if (/verify|self-signed|issuer/i.test(text)) {
    return "The server's certificate is not trusted: set ca= in the URL to its CA certificate.";
  }
  return "Check that the server and the URL agree on TLS (etcds://) and on the certificates.";
}
