/** CI runs these seeds. The files beside this one have more of them, and the known bugs. */
import { expect, test } from "vitest";
import { tallyLines, unjudgedIn } from "../../../sim/promises/verdicts.ts";
import { MODES, runSeeds } from "../../../sim/seeds.ts";

const FIRST_SEED = 5_001;

test("simulation: the usual worlds keep every promise, and each rule has judged them", async () => {
  const { failures, verdicts } = await runSeeds({ first: FIRST_SEED, count: 30 });
  process.stdout.write(`${tallyLines(verdicts).join("\n")}\n`);
  expect(failures).toEqual([]);
  expect(unjudgedIn(verdicts)).toEqual([]);
});

test.each(MODES)("simulation: some seeds of the mode %s pass, and are judged", async (mode) => {
  const { failures, verdicts } = await runSeeds({ first: FIRST_SEED, count: 6, [mode]: true });
  expect(failures).toEqual([]);
  expect(verdicts["lists and dry runs"]).toBeGreaterThan(0);
  expect(verdicts["counts of queues"]).toBeGreaterThan(0);
  expect(verdicts["once: creation"]).toBeGreaterThan(0);
  expect(verdicts["free slot: start"]).toBeGreaterThan(0);
});
