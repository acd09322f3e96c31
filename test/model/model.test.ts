import { expect, test } from "vitest";
import { checkMany, MODES } from "./check.ts";

const RUNS = 40;

test.each(MODES)("model: the engine follows the rules in the mode %s", async (mode) => {
  const reports: string[] = [];
  const { ambiguous } = await checkMany(1, RUNS, mode, (verdict) => {
    if (verdict.kind === "different") reports.push(verdict.report());
  });
  const more = "For both traces: node --import tsx test/model/run.ts --runs 1 --seed N --mode M";
  expect(reports.join("\n\n"), more).toBe("");
  // If nearly all programs were left out, those that remain would be the simplest.
  expect(ambiguous / (ambiguous + RUNS)).toBeLessThan(2 / 3);
});
