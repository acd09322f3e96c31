import { expect, test } from "vitest";
import { builtWith } from "../../../sim/mutations/run-mutation.ts";
import { extent } from "../../support/extent.ts";
import { playManyRethrows } from "./rethrows.ts";

test("model: an unforced retry never gives a use the record of another", async () => {
  const { report, refused, unforced } = await playManyRethrows(1, extent(60, 300));
  expect(report.join("\n")).toBe("");
  expect(Math.min(refused, unforced)).toBeGreaterThan(10);
});

test.for([
  ["the plan does not warn of followers", "warnings", "...aboutFollowers(decision, list, path),"],
  ["a resolve forgets the failure that it replaces", "followers", "run.resolvedEnds"],
] as const)("model: finds it if %s", async ([name, file, find]) => {
  const edits = [{ file: `src/broker/retry/${file}.ts`, find, replace: "" }];
  const built = await builtWith({ name, edits }, "test/system/model/rethrows.ts");
  // The engine pauses most such workflows by itself, so few programs show the fault.
  for (let seed = 1; seed <= 300; seed += 1) {
    const [found] = (await (built as typeof import("./rethrows.ts")).playRethrows(seed)).violations;
    if (found) return expect(found).toContain("has got the record of");
  }
  expect.fail("No seed finds it.");
});
