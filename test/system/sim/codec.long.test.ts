import { expect, test } from "vitest";
import { findingText } from "../../../sim/oracle/finding.ts";
import { planOf } from "../../../sim/world/plan.ts";
import { runPlan } from "../../../sim/world/run.ts";

const SEEDS = Array.from({ length: 12 }, (_, index) => index + 1);

test.each(SEEDS)(
  "simulation: a slow and failing codec breaks nothing in world %d",
  async (seed) => {
    const { findings } = await runPlan({ ...planOf(seed), codec: true });
    expect(findings.map(findingText), `npm run sim -- --codec --seed ${seed}`).toEqual([]);
  },
);
