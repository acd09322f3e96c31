import { expect, test } from "vitest";
import type { NodeView } from "../broker/nodes/list.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { error, withKeys } from "./finding.ts";
import { checkNodes } from "./nodes.ts";

test("findings: one about the store has it as its subject, and only such a one", () => {
  const codes = ["store-unavailable", "disk-full", "postgres-locked", "beat-missing"] as const;
  const kinds = codes.map(
    (code) => error(code, "it fails", { advice: "Fix it.", hint: "Fix it." }).subject?.kind,
  );
  expect(kinds).toEqual(["store", "store", "store", undefined]);
});

test.each(["connection refused", "certificate has expired"])(
  "findings: other nodes that cannot be called are another problem: %s",
  async (unreachable) => {
    await using store = createMemoryStorage().open();
    const keyOf = async (...names: string[]) => {
      const nodes = names.map((name) => ({ name, state: "open", recordsCalls: true, unreachable }));
      return withKeys(await checkNodes(store, nodes as unknown as NodeView[], 0))[0]?.key;
    };
    const key = await keyOf("a", "b");
    expect(await keyOf("a", "b")).toBe(key);
    expect(await keyOf("a", "b", "c")).not.toBe(key);
  },
);
