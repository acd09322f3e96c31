import { expect, test } from "vitest";
import { runFleet } from "../../sim/fleet/run-fleet.ts";
import { findingText } from "../../sim/oracle/finding.ts";
import { extent } from "../support/extent.ts";

const SEEDS = extent(4, 60);

// `npm run sim -- --fleet --seed N` shows all of a failure.
test(`fleet: the rules of agents hold in ${SEEDS} worlds`, async () => {
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const { findings, takes } = await runFleet(seed);
    expect(findings.map((finding) => `seed ${seed}: ${findingText(finding)}`)).toEqual([]);
    expect(takes).toBeGreaterThan(0);
  }
});

test.each([
  [488_000_017, "an agent does not miss its earlier life's reboot in a stale read"],
  [488_000_191, "a call that was taken over while it was being recorded still expires"],
  [489_000_626, "a task does not wait for an agent that has just been found"],
  [490_000_091, "a reboot that is cancelled too late keeps its permit"],
  [490_000_629, "a late duplicate leaves no entry of a reboot behind"],
])("fleet: seed %d: %s", async (seed) => {
  expect((await runFleet(seed)).findings).toEqual([]);
});

test("fleet: a seed does the same twice, event by event", async () => {
  expect((await runFleet(101)).digest).toBe((await runFleet(101)).digest);
});
