import { expect, test } from "vitest";
import { NO_WRITES, nodesAway, withCauses } from "./causes.ts";
import { advise, error, FACTS, warning } from "./finding.ts";
import { gistOf, leadOf } from "./gist.ts";

test("causes: a store without writes removes only the advice of its consequences", () => {
  const silent = warning("beat-silent", "old by this clock", advise("Restart it:", "etask beat"));
  const found = withCauses([
    { ...silent, [FACTS]: { ifUnwritten: "cannot write" } },
    error("undo-failed", "not undone", "Retry it."),
    { ...error("etcd-alarm", "a is full", "Free space."), [FACTS]: NO_WRITES },
    { ...error("etcd-alarm", "b is full", "Free space."), [FACTS]: NO_WRITES },
  ]);
  expect(found.map((each) => [each.message, each.causedBy, each.command ?? each.advice])).toEqual([
    ["cannot write", "a is full", undefined],
    ["not undone", undefined, "Retry it."],
    ["a is full", undefined, "Free space."],
    ["b is full", "a is full", undefined],
  ]);
  expect(found[0]?.key).toBe("old by this clock");
});

test("causes: a node explains only what has happened on it", () => {
  const failing = (node: string) => ({
    ...warning("failures-on-node", node, ""),
    [FACTS]: { traits: [`node ${node}`, "unreached"] },
  });
  const down = { ...error("node-not-back", "down", ""), [FACTS]: { explains: nodesAway(["a"]) } };
  const found = withCauses([failing("a"), failing("b"), down]);
  expect(found.map(({ causedBy }) => causedBy)).toEqual(["down", undefined, undefined]);
});

test.each(["EACCES", "ERR_HTTP2_ERROR", "503", "42P01", "P2002", "card_declined", "NoSuchKey"])(
  "gist: %s is a plain code",
  (code) => expect(gistOf({ name: "Error", message: "secret", code })).toBe(`Error (${code})`),
);

test.each(["a@b.example", "sk_live_4eC39H", "AKIAIOSFODNN7EXAMPLE", "4111111111111111", "no way"])(
  "gist: %s is neither a code nor a class",
  (text) => expect(gistOf({ name: text, message: text, code: text })).toBe("Error"),
);

test("gist: a sentence starts with what the end of a long message says", () => {
  const message = "TLS connection failed: check both sides. Last error: certificate has expired.";
  expect(leadOf({ name: "RpcDeniedError", code: "RPC_DENIED", message }, "n1")).toBe(
    "RpcDeniedError (RPC_DENIED, certificate has expired) on node n1: ",
  );
});
