import { expect, test } from "vitest";
import { checkMany, MODES, type Verdict } from "./check.ts";

test.each(MODES)("model: a codec and a rotation change no outcome in the mode %s", async (mode) => {
  const reports: string[] = [];
  const note = (verdict: Verdict) => verdict.kind === "different" && reports.push(verdict.report());
  await checkMany(1_001, 15, mode, note, () => ({ encrypts: true }));
  const more = "For both traces: node test/system/model/run.ts --codec --runs 1 --seed N --mode M";
  expect(reports.join("\n\n"), more).toBe("");
});
