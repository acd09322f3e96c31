import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { WaitTimeoutError } from "../base/errors.ts";
import { NotJsonError } from "../base/values/payload.ts";
import {
  AttemptAbortedError,
  failureOf,
  isPermanentEtaskError,
  rebuildError,
  TaskFailedError,
} from "./failure.ts";
import { decodeState } from "./records/decode.ts";
import { encodeRecord } from "./records/records.ts";

function proxy(): object {
  const refuse = () => {
    throw new Error("hands off");
  };
  const handler = { get: refuse, has: refuse, ownKeys: refuse, getPrototypeOf: refuse };
  return new Proxy(new Error("inside"), handler);
}

function revoked(): object {
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  return proxy;
}

function withGetter(member: string): Error {
  const error = new Error("inside");
  Object.defineProperty(error, member, {
    get: () => {
      throw new Error("hands off");
    },
  });
  return error;
}

const hostile: readonly [string, unknown][] = [
  ["a proxy that refuses everything", proxy()],
  ["a revoked proxy", revoked()],
  ...["name", "message", "stack", "cause", "code"].map((member): [string, unknown] => [
    `an error whose ${member} throws`,
    withGetter(member),
  ]),
  ["an error whose message is a symbol", Object.assign(new Error(), { message: Symbol("m") })],
  ["an error whose name is an object", Object.assign(new Error(), { name: { a: 1 } })],
  ["an object that is written as nothing", { toJSON: () => undefined }],
  ["an object that cannot be written", { toJSON: withGetter }],
  ["a BigInt in an object", { size: 1n }],
  ["an object without a prototype", Object.create(null)],
  ["a function", () => 1],
  ["a symbol", Symbol("s")],
  ["nothing", undefined],
  ["null", null],
  ["a lone surrogate", new Error("\ud800")],
];

test.each(hostile)("failure: %s becomes data that the store can hold", (_what, thrown) => {
  const error = failureOf(thrown);
  expect(typeof error.name).toBe("string");
  expect(typeof error.message).toBe("string");
  const bytes = encodeRecord({ state: "failed", attempt: 1, at: 1, error });
  expect(decodeState(bytes).error).toMatchObject({ name: error.name });
  expect(isPermanentEtaskError(thrown)).toBe(false);
});

test("failure: anything at all becomes data", async () => {
  await fc.assert(
    fc.property(fc.anything({ withNullPrototype: true, withBigInt: true }), (thrown) => {
      const { name, message } = failureOf(thrown);
      expect([typeof name, typeof message]).toEqual(["string", "string"]);
    }),
  );
});

test("failure: an error keeps its name, message, code, stack and cause", () => {
  const cause = new RangeError("disk 2 is gone");
  const error = Object.assign(new TypeError("no disks", { cause }), { code: "E_DISK" });
  expect(failureOf(error)).toEqual({
    name: "TypeError",
    message: "no disks",
    code: "E_DISK",
    stack: error.stack,
    cause: { name: "RangeError", message: "disk 2 is gone", stack: cause.stack },
  });
  expect(failureOf("just a text")).toEqual({ name: "Error", message: "just a text" });
  expect(failureOf({ reason: 7 })).toEqual({ name: "Error", message: '{"reason":7}' });
});

test("failure: every member is bounded, also over a chain of causes without end", () => {
  const error = new Error("m".repeat(1_000_000));
  Object.assign(error, { name: "n".repeat(1_000), code: "c".repeat(1_000), cause: error });
  error.stack = "s".repeat(1_000_000);
  const failure = failureOf(error);
  expect(failure.message).toHaveLength(4_096);
  expect(failure.message.endsWith("…")).toBe(true);
  expect(failure.name).toHaveLength(200);
  expect(failure.code).toHaveLength(200);
  expect(failure.stack).toHaveLength(8_192);
  expect(encodeRecord(failure).byteLength).toBeLessThan(100_000);
});

test("failure: what another attempt cannot mend is final", () => {
  expect(isPermanentEtaskError(new NotJsonError("no"))).toBe(true);
  expect(isPermanentEtaskError(new WaitTimeoutError("no"))).toBe(false);
  expect(isPermanentEtaskError(new AttemptAbortedError("shutdown"))).toBe(false);
  expect(isPermanentEtaskError(new Error("no"))).toBe(false);
});

test("failure: the error that a waiter gets says what the handler threw", () => {
  const error = new TaskFailedError("a", { name: "RangeError", message: "disk 2 is gone" });
  expect(error.message).toBe("Task a failed: RangeError: disk 2 is gone");
  expect(error.failure.name).toBe("RangeError");
});

test("failure: an error of another realm is read like ours", () => {
  const there = runInNewContext('Object.assign(new RangeError("too far"), { code: "FAR" })');
  expect(failureOf(there)).toMatchObject({ name: "RangeError", message: "too far", code: "FAR" });
});

test("failure: what stands for several errors keeps the first ones, and where they were thrown", async () => {
  const mirrors = Array.from({ length: 10 }, (_, n) =>
    Promise.reject(Object.assign(new Error(`mirror ${n} is down`), { code: n })),
  );
  const error = await Promise.any(mirrors).catch((thrown) => thrown);
  const { name, errors = [] } = failureOf(new Error("no mirror", { cause: error })).cause ?? {};
  expect(name).toBe("AggregateError");
  expect(errors).toHaveLength(9);
  expect(errors[7]).toMatchObject({ message: "mirror 7 is down", code: "7" });
  expect(errors[7]?.stack).toContain("failure.test");
  expect(errors[8]?.message).toBe("and 2 more (not stored)");
  expect(rebuildError({ name: "AggregateError", message: "", errors })).toMatchObject({
    errors: [{ message: "mirror 0 is down" }, ...Array(8).fill({})],
  });
});

test("failure: the message of an AggregateError names its errors, once", () => {
  const refused = (address: string) =>
    Object.assign(new Error(`connect ECONNREFUSED ${address}`), { code: "ECONNREFUSED" });
  const fetchFailed = new TypeError("fetch failed", { cause: refused("::1:80") });
  for (const [thrown, message] of [
    [
      new AggregateError([refused("::1:80"), refused("127.0.0.1:80")]),
      "connect ECONNREFUSED ::1:80; connect ECONNREFUSED 127.0.0.1:80",
    ],
    [
      new AggregateError([fetchFailed, fetchFailed, new RangeError()], "All were rejected"),
      "All were rejected: TypeError: fetch failed (ECONNREFUSED); RangeError",
    ],
    [new AggregateError([1, 2, 3, 4].map((n) => `no ${n}`)), "no 1; no 2; no 3; …"],
    [new AggregateError([new Error("no disk")], "Failed: no disk"), "Failed: no disk"],
  ] as const) {
    const failure = failureOf(thrown);
    expect([failure.message, failureOf(rebuildError(failure)).message]).toEqual([message, message]);
  }
});

test("failure: an error that stands for itself has an end", () => {
  const error = new AggregateError([], "all");
  error.errors.push(error);
  expect(failureOf(error).errors).toMatchObject([{ message: "all" }]);
});

test("failure: what cannot be read of several errors is left out", () => {
  const errors = Object.defineProperty([new Error("one")], 1, {
    get: () => {
      throw new Error("no");
    },
  });
  const failure = failureOf(Object.assign(new AggregateError([], "all"), { errors }));
  expect(failure.errors).toMatchObject([{ message: "one" }, { message: "undefined" }]);
});

test("failure: a code is kept as text, also a number", () => {
  expect(failureOf(Object.assign(new Error(), { code: 5 })).code).toBe("5");
});

test("failure: what looks like an error of another realm is one", () => {
  const there = runInNewContext(`
    class AbortError { name = "AbortError"; message = "aborted"; stack = "AbortError: aborted"; code = 20 }
    new AbortError()`);
  expect(failureOf(there)).toMatchObject({ name: "AbortError", message: "aborted", code: "20" });
});
