import { expect, test } from "vitest";
import { extent } from "../../support/extent.ts";
import {
  check,
  checkMany,
  FEATURE_MODES,
  MODES,
  repeating,
  UNJUDGED_SHARE_MAX,
  type Verdict,
} from "./check.ts";
import { KNOWN_BUGS } from "./known-bugs.ts";

test.each(MODES)("model: the engine follows the rules in the mode %s", async (mode) => {
  const runs = FEATURE_MODES.some((each) => each === mode) ? extent(10, 100) : extent(30, 100);
  const reports: string[] = [];
  const { unjudged, reasons } = await checkMany(1, runs, mode, (verdict) => {
    if (verdict.kind === "different") reports.push(verdict.report());
  });
  const more = "For both traces: node test/system/model/run.ts --runs 1 --seed N --mode M";
  expect(reports.join("\n\n"), more).toBe("");
  expect(unjudged / runs, [...reasons].join("\n")).toBeLessThanOrEqual(UNJUDGED_SHARE_MAX);
});

test.each(MODES)("model: repeated names change no outcome in the mode %s", async (mode) => {
  const reports: string[] = [];
  const note = (verdict: Verdict) => verdict.kind === "different" && reports.push(verdict.report());
  await checkMany(1, extent(2, 30), mode, note, repeating);
  const more = "Replay one: node test/system/model/run.ts --repeats --runs 1 --seed N";
  expect(reports.join("\n\n"), `${more} --mode M`).toBe("");
});

test.for([320, 394, 405, 466])("model: a retry keeps the uses of seed %i apart", async (seed) => {
  const { kind, report } = await check(seed, "undo", repeating(seed));
  expect(kind, report()).not.toBe("different");
});

test("model: each rule has a known bug", () => {
  const rules = new Set(KNOWN_BUGS.map(({ rule }) => rule));
  expect([...rules]).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 19]);
});
