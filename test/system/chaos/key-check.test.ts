import { expect, test } from "vitest";
import { checkKeys } from "../../../chaos/oracle/key-check.ts";
import type { Taken } from "../../../chaos/oracle/rerun-check.ts";
import type { SpecRecord } from "../../../src/task/records/records.ts";

/** The findings when one step gets these keys, in attempts that have these inputs. */
function findings(...tries: (readonly [input: string, key: string])[]) {
  const attempts = new Map<string, Taken>();
  let inputs = 0;
  const uses = tries.map(([input, key], fence) => {
    if (input !== tries[fence - 1]?.[0]) inputs += 1;
    attempts.set(`t@${fence}`, { spec: { input } as SpecRecord, createdAt: 1, inputs });
    return { id: "t", fence, step: "charge", key, release: `r${fence}` };
  });
  return checkKeys(uses, attempts).findings.map(({ what }) => what);
}

test("keys: a step has one, and shares it with none", () => {
  expect(findings(["a", "k1"], ["a", "k1"], ["b", "k2"])).toEqual([]);
  expect(findings(["a", "k1"], ["a", "k2"])).toEqual([
    "charge has another key in r1 than in t (fence 0, r0)",
  ]);
  expect(findings(["a", "k1"], ["b", "k1"])).toEqual([
    "charge has the key of other work in t (fence 0, r0)",
  ]);
});

test("keys: none may come back with an earlier input", () => {
  expect(findings(["a", "k1"], ["b", "k2"], ["a", "k1"])).toHaveLength(1);
});
