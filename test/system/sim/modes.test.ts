/** CI runs these seeds. The files beside this one have more of them, and the known bugs. */
import { expect, test } from "vitest";
import { MODES, runSeeds } from "../../../sim/seeds.ts";

const SEEDS = { first: 5_001, count: 6 };

test.each(["usual", ...MODES])("simulation: some seeds of the mode %s pass", async (mode) => {
  const { failures, takes } = await runSeeds({ ...SEEDS, [mode]: true });
  expect(failures).toEqual([]);
  expect(takes).toBeGreaterThan(0);
});
