import { expect, test } from "vitest";
import { expandReferences } from "./references.ts";

/** The tests write `%` for `$`, so that their texts do not look like templates. */
function expand(variables: Record<string, string>, env = {}) {
  const given = Object.entries(variables).map(
    ([name, text]) => [name, { value: text.replaceAll("%", "$") }] as const,
  );
  const expanded = [...expandReferences(new Map(given), env)];
  return Object.fromEntries(
    expanded.map(([name, { value }]) => [name, value.replaceAll("$", "%")]),
  );
}

test.each([
  ["%{SET}/%{LATER}", "set/later-set"],
  ["a%{EMPTY}b", "ab"],
  ["%{SET:-x} %{EMPTY:-y} %{UNSET:-z} %{UNSET:-}", "set y z "],
  ["%{UNSET:-%{EMPTY:-%{SET}!}}", "set!"],
  ["%{SET:-%{UNSET}}", "set"],
  ["%{IT:-itself}", "itself"],
  ['{"a":"%{SET}"}', '{"a":"set"}'],
  ["\\%{SET}", "%{SET}"],
  ["%{PASSWORD}", "%&%{SET}"],
])("references: %s is %s", (text, value) => {
  const env = { SET: "set", EMPTY: "", PASSWORD: `$&\${SET}` };
  expect(expand({ IT: text, LATER: "later-%{SET}" }, env).IT).toBe(value);
});

test.each(["%SET", "a\\%SET", "%{UNSET}", "%{toString}", "%{IT}", "%{SET", "%{SET:-a", "%{}"])(
  "references: %s stays text",
  (text) => expect(expand({ IT: text }, { SET: "set" }).IT).toBe(text),
);

test("references: a circle and a long chain end", () => {
  expect(expand({ A: "a%{B}", B: "b%{A}" }).A).toBe("ab%{A}");
  const chain = Array.from({ length: 20_000 }, (_, n) => [`V${n}`, `%{V${n + 1}}`]);
  expect(expand(Object.fromEntries(chain)).V0).toBe("%{V100}");
});

test("references: values that double stay small enough for an environment", () => {
  const doubling = Array.from({ length: 200 }, (_, n) => [`V${n + 1}`, `%{V${n}}%{V${n}}`]);
  const values = Object.values(expand(Object.fromEntries(doubling), { V0: "ha" }));
  expect(values[2]).toBe("ha".repeat(8));
  expect(Math.max(...values.map(({ length }) => length))).toBeLessThan(128 * 1024);
  expect(values.join("").length).toBeLessThan(1_100_000);
});

test("references: defaults that never end stay text", () => {
  const text = "%{A:-".repeat(200_000);
  expect(expand({ IT: text }).IT === text).toBe(true);
});
