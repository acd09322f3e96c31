import { expect, test } from "vitest";
import { labelOf, readLabels } from "./label.ts";

test.each([
  [{ name: "receipt" }, "receipt"],
  [{ name: 7 }, "7"],
  [{ name: "a\nb\u001b[2J\u202e" }, "a b\ufffd[2J\ufffd"],
  [{ name: "x".repeat(5_000) }, `${"x".repeat(99)}…`],
  [{ name: " " }, undefined],
  [{ name: { secret: 1 } }, undefined],
  [{ name: null }, undefined],
  [null, undefined],
  ["encrypted", undefined],
])("a label is one short line of text: case %#", (input, label) => {
  expect(labelOf({ input, labelField: "name" })).toBe(label);
});

test("a type without labels costs one read, and a failed read no other label", async () => {
  const ids = ["plain-1", "plain-2", "job-broken", "job-1"];
  const read: string[] = [];
  const labels = await readLabels(
    ids.map((id) => ({ id, name: id.slice(0, 3) })),
    async (id) => {
      read.push(id);
      if (id === "job-broken") throw new Error("damaged");
      return { input: { name: id }, ...(id.startsWith("job") && { labelField: "name" }) };
    },
  );
  expect([...labels]).toEqual([["job-1", "job-1"]]);
  expect(read).not.toContain("plain-2");
});
