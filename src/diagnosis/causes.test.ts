import { expect, test } from "vitest";
import type { TaskFailure } from "../task/failure.ts";
import type { TaskView } from "../task/read/view.ts";
import { NO_WRITES, withCauses } from "./causes.ts";
import { advise, error, INTERNAL, warning } from "./finding.ts";
import { classAndCodes, failurePrefix, nodeOf, withoutRepeat } from "./gist.ts";
import { failingLinks } from "./group-links.ts";
import { nodesAway, type Trait } from "./traits.ts";

function failedTask(name: string, error: TaskFailure, agent?: string): TaskView {
  return { name, error, agent, state: "failed", attempts: [], tags: [] } as unknown as TaskView;
}

function failed(name: string, code: string, { message = "", agent = "" } = {}) {
  const task = failedTask(name, { name: "Error", code, message }, agent || undefined);
  const finding = { level: "warning", check: "failures", code: "failed", message: name } as const;
  return { ...finding, key: name, [INTERNAL]: failingLinks([task], undefined) };
}

test("causes: a store without writes removes only the advice of its consequences", () => {
  const silent = warning("beat-silent", "old by this clock", advise(undefined, "etask beat"));
  const found = withCauses([
    { ...silent, [INTERNAL]: { headlineIfNoWrites: "cannot write" } },
    error("undo-failed", "not undone", { advice: "Retry it.", hint: "Retry it." }),
    {
      ...error("etcd-alarm", "a is full", { advice: "Free space.", hint: "Free space." }),
      [INTERNAL]: NO_WRITES,
    },
    {
      ...error("etcd-alarm", "b is full", { advice: "Free space.", hint: "Free space." }),
      [INTERNAL]: NO_WRITES,
    },
  ]);
  expect(found.map((each) => [each.message, each.causedBy, each.command ?? each.advice])).toEqual([
    ["cannot write", "etcd-alarm", undefined],
    ["not undone", undefined, "Retry it."],
    ["a is full", undefined, "Free space."],
    ["b is full", "etcd-alarm", undefined],
  ]);
  expect(found[0]?.key).toBe("beat-silent");
});

test("causes: a node explains only what has happened on it", () => {
  const failing = (node: string) => ({
    ...warning("failures-on-node", node, {}),
    [INTERNAL]: { traits: [`node ${node}`, "unreached"] satisfies Trait[] },
  });
  const down = {
    ...error("node-not-back", "down", {}),
    [INTERNAL]: { explains: nodesAway(["a"]) },
  };
  const found = withCauses([failing("a"), failing("b"), down]);
  expect(found.map(({ causedBy }) => causedBy)).toEqual(["node-not-back", undefined, undefined]);
});

test.each([
  ["FINAL_ERROR", {}, undefined],
  ["INVALID_INPUT", {}, undefined],
  ["ATTEMPT_TIMEOUT", {}, undefined],
  ["COMMAND_FAILED", {}, undefined],
  ["COMMAND_FAILED", { agent: "n1" }, "a"],
  ["FINAL_ERROR", { message: "connect ECONNREFUSED" }, "a"],
  ["ECONNREFUSED", {}, "a"],
])("causes: of two task types with %s %j, the second follows from %s", (code, more, cause) => {
  const found = withCauses([failed("a", code, more), failed("b", code, more)]);
  expect(found.map(({ causedBy }) => causedBy)).toEqual([undefined, cause]);
});

test("causes: the store's full disk does not explain that of a node", () => {
  const disk = error("disk-full", "disk", {});
  const causeOf = (agent: string) => withCauses([disk, failed("a", "ENOSPC", { agent })])[1];
  expect([causeOf("")?.causedBy, causeOf("n1")?.causedBy]).toEqual(["disk-full", undefined]);
});

test.each([
  ["RPC_DENIED", "TLS connection to agent n1.b at [::1]:7 failed: no", "n1.b"],
  ["AGENT_GONE", "The agent n1 at host:7 is gone: its lease has expired.", "n1"],
  ["AGENT_OFFLINE", "The agent alice at desk:4 is away", undefined],
  ["RPC_FAILED", "Calls/Route at host:7 returned NOT_FOUND: no agent alice at desk:4", undefined],
])("gist: only etask's own words name a node: %s", (code, message, node) => {
  expect(nodeOf(failedTask("a", { name: "Error", code, message }))).toBe(node);
});

test("gist: an error is repeated only if the start of the sentence left something out", () => {
  const rest = (message: string) => {
    const failure = { name: "TypeError", message };
    return withoutRepeat(
      `It failed: TypeError: ${message}`,
      failure,
      failurePrefix(failure, undefined),
    );
  };
  expect(rest("The mailbox is full.")).toBe("It failed");
  expect(rest("status 503")).toBe("It failed");
  expect(rest("It is full. Empty it")).toBe("It failed: TypeError: It is full. Empty it");
  expect(rest("status 503 from a")).toBe("It failed: TypeError: status 503 from a");
});

test.each([
  [{ exitCode: 73, message: "a.sh exited with code 1: full" }, "exit code 73"],
  [{ signal: "SIGKILL", message: "(encrypted)" }, "killed by SIGKILL"],
  [{ message: "a.sh exited with code 73: b.sh was killed by SIGINT." }, "exit code 73"],
  [{ message: "a.sh was killed by SIGKILL." }, "killed by SIGKILL"],
])("gist: the fields of %j come before its message", (given, end) => {
  const failure = { name: "Error", code: "COMMAND_FAILED", ...given };
  expect(classAndCodes(failure)).toBe(`Error (COMMAND_FAILED, ${end})`);
});

test("gist: the number of a gRPC status is left out", () => {
  const cause = { name: "Error", message: "", code: "14" };
  expect(classAndCodes({ ...cause, code: "RPC_DENIED", cause })).toBe("Error (RPC_DENIED)");
});

test.each(["EACCES", "ERR_HTTP2_ERROR", "503", "42P01", "P2002", "card_declined", "NoSuchKey"])(
  "gist: %s is a plain code",
  (code) =>
    expect(classAndCodes({ name: "Error", message: "secret", code })).toBe(`Error (${code})`),
);

test.each(["a@b.example", "sk_live_4eC39H", "AKIAIOSFODNN7EXAMPLE", "4111111111111111", "no way"])(
  "gist: %s is neither a code nor a class",
  (text) => expect(classAndCodes({ name: text, message: text, code: text })).toBe("Error"),
);

test.each([
  ["429 Rate limit reached", "Error (status 429)"],
  ['529 {"type":"error"}', "Error (status 529)"],
  ["503 status code (no body)", "Error (status 503)"],
  ["450 EUR is over the limit", "Error"],
  ["512 rows were rejected", "Error"],
])("gist: a number at the start of %j", (message, gist) => {
  expect(classAndCodes({ name: "Error", message })).toBe(gist);
});

test("gist: a sentence starts with what the end of a long message says", () => {
  const message = "TLS connection failed: check both sides. Last error: certificate has expired.";
  expect(failurePrefix({ name: "RpcDeniedError", code: "RPC_DENIED", message }, "n1")).toBe(
    "RpcDeniedError (RPC_DENIED, certificate has expired) on node n1: ",
  );
});
