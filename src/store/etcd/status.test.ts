import { describe, expect, test } from "vitest";
import {
  judgeCancelReason,
  judgeError,
  storeError,
  type Verdict,
  type VerdictKind,
} from "./status.ts";
import { RpcError } from "./transport.ts";

/** The transport's errors for calls that reached no server. */
const UNSENT: readonly [code: number, text: string, VerdictKind][] = [
  [14, "connect ECONNREFUSED 127.0.0.1:1", "unavailable"],
  [14, "getaddrinfo ENOTFOUND nowhere", "unavailable"],
  [14, "the server accepts no more requests", "unavailable"],
  [4, "no answer within 3000 ms", "unavailable"],
  [14, "unable to verify the first certificate", "tls"],
  [14, "0A000412:SSL routines:\nSSL alert number 42\n (x).", "tls"],
];

const CASES: readonly [code: number, text: string, VerdictKind, Verdict["applied"]][] = [
  [14, "etcdserver: no leader", "unavailable", "no"],
  [14, "etcdserver: request timed out", "unavailable", "unknown"],
  [
    14,
    "etcdserver: request timed out, possibly due to previous leader failure",
    "unavailable",
    "unknown",
  ],
  [14, "etcdserver: leader changed", "unavailable", "unknown"],
  [14, "etcdserver: server stopped", "unavailable", "unknown"],
  [14, "read ECONNRESET", "unavailable", "unknown"],
  [14, "Connection dropped", "unavailable", "unknown"],
  [4, "no answer within 3000 ms", "unavailable", "unknown"],
  [1, "Cancelled on client", "unavailable", "unknown"],
  [2, "context deadline exceeded", "unavailable", "unknown"],
  [13, "Received RST_STREAM with code 2", "unavailable", "unknown"],
  [8, "etcdserver: mvcc: database space exceeded", "full", "unknown"],
  [8, "etcdserver: too many requests", "unavailable", "no"],
  [8, "grpc: received message larger than max (3 vs. 2)", "invalid", "no"],
  [8, "The response has 70000000 bytes; the maximum is 67108864.", "answer-too-large", "unknown"],
  [8, "Bandwidth exhausted or memory limit exceeded", "unavailable", "unknown"],
  [3, "etcdserver: too many operations in txn request", "invalid", "no"],
  [3, "etcdserver: duplicate key given in txn request", "invalid", "no"],
  [3, "etcdserver: request is too large", "invalid", "no"],
  [3, "etcdserver: user name is empty", "user-missing", "no"],
  [3, "etcdserver: revision of auth store is old", "token", "no"],
  [3, "etcdserver: authentication failed, invalid user ID or password", "denied", "no"],
  [16, "etcdserver: invalid auth token", "token", "no"],
  [7, "etcdserver: permission denied", "denied", "no"],
  [5, "etcdserver: requested lease not found", "lease-lost", "no"],
  [9, "etcdserver: lease already exists", "lease-exists", "no"],
  [9, "etcdserver: authentication is not enabled", "users-off", "no"],
  [9, "etcdserver: rpc not supported for learner", "unavailable", "no"],
  [14, "etcdserver: rpc not supported for learner", "unavailable", "no"],
  [9, "etcdserver: not capable", "unavailable", "no"],
  [14, "etcdserver: not capable", "unavailable", "no"],
  [11, "etcdserver: mvcc: required revision has been compacted", "compacted", "no"],
  [11, "etcdserver: mvcc: required revision is a future revision", "unavailable", "no"],
  [15, "etcdserver: corrupt cluster", "refused", "no"],
  [12, "unknown service etcdserverpb.KV", "refused", "no"],
  // The form in which `etcd grpc-proxy` forwards them.
  [2, "etcdserver: mvcc: required revision has been compacted", "compacted", "no"],
  [2, "etcdserver: requested lease not found", "lease-lost", "no"],
  [2, "etcdserver: permission denied", "denied", "no"],
  [2, "etcdserver: mvcc: database space exceeded", "full", "unknown"],
  [2, "etcdserver: no leader", "unavailable", "no"],
  [2, "etcdserver: request timed out", "unavailable", "unknown"],
  [2, "etcdserver: something new", "unavailable", "unknown"],
  [2, "etcdserver: authentication failed, invalid user ID or password", "denied", "no"],
  [2, "auth: authentication failed, password was given for no password user", "denied", "no"],
  [2, "open x: permission denied", "unavailable", "unknown"],
  [8, "no gRPC server answered: HTTP status 413", "request-too-large", "no"],
  [99, "something that nobody has seen yet", "unavailable", "unknown"],
];

describe("status", () => {
  test.each(CASES)("%i %s", (code, text, kind, applied) => {
    expect(judgeError(new RpcError(code, text))).toEqual({ kind, applied });
  });

  test.each(UNSENT)("%i %s, not sent", (code, text, kind) => {
    expect(judgeError(new RpcError(code, text, false))).toEqual({ kind, applied: "no" });
  });

  const reasons: readonly [string, VerdictKind][] = [
    ["rpc error: code = Unauthenticated desc = etcdserver: invalid auth token", "token"],
    ["rpc error: code = PermissionDenied desc = etcdserver: permission denied", "denied"],
    ["etcdserver: permission denied", "denied"],
    ["rpc error: code = InvalidArgument desc = etcdserver: user name is empty", "user-missing"],
    ["etcdserver: no leader", "unavailable"],
    ["", "unavailable"],
  ];
  test.each(reasons)("a watch that ends with %j", (reason, kind) => {
    expect(judgeCancelReason(reason)).toBe(kind);
  });

  test.each([
    ["0A000415:SSL routines:ssl3_read_bytes:sslv3 alert certificate expired", /client certificate/],
    ["certificate has expired", /server's certificate or its CA certificate has expired/],
    ["certificate is not yet valid", /clocks/],
  ])("a connection by TLS that fails with %j says what to renew", (text, advice) => {
    const error = storeError({ kind: "tls", applied: "no" }, { where: "etcd KV/Txn", text });
    expect(error).toMatchObject({ code: "STORE_DENIED", message: expect.stringMatching(advice) });
  });

  test("the error of a final verdict tells what may have been applied, where, and the text", () => {
    const story = { where: "etcd KV/Txn at h:2379", text: "etcdserver: request timed out" };
    expect(storeError({ kind: "unavailable", applied: "unknown" }, story)).toMatchObject({
      code: "STORE_UNAVAILABLE",
      applied: "unknown",
      message: expect.stringContaining("etcd KV/Txn at h:2379: etcdserver: request timed out"),
    });
    const lost = storeError({ kind: "lease-lost", applied: "no" }, { ...story, lease: "77" });
    expect(lost).toMatchObject({ code: "LEASE_LOST", lease: "77" });
  });
});
