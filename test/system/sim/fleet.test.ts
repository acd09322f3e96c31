import { expect, test } from "vitest";
import { runFleet } from "../../../sim/fleet/run-fleet.ts";
import { findingText } from "../../../sim/oracle/finding.ts";
import { extent } from "../../support/extent.ts";

const SEEDS = extent(15, 60);

// `npm run sim -- --fleet --seed N` shows all of a failure.
test(`fleet: the rules of agents hold up to seed ${SEEDS}`, async () => {
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const { findings, takes } = await runFleet(seed);
    expect(findings.map((finding) => `seed ${seed}: ${findingText(finding)}`)).toEqual([]);
    expect(takes).toBeGreaterThan(0);
  }
});

// Seeds that have found a fault.
test.each([2129500451, 3740000431, 7078, 102000546, 102001567, 107001261, 107101639])(
  "fleet: seed %i breaks no rule",
  async (seed) => {
    expect((await runFleet(seed)).findings).toEqual([]);
  },
);

test("fleet: a seed does the same twice, event by event", async () => {
  expect((await runFleet(101)).digest).toBe((await runFleet(101)).digest);
});
