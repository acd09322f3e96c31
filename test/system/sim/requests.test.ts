import { expect, test } from "vitest";
import { findingText } from "../../../sim/oracle/finding.ts";
import { runRequests } from "../../../sim/requests/run-requests.ts";
import { extent } from "../../support/extent.ts";

const SEEDS = extent(15, 60);

// `npm run sim -- --requests --seed N` shows all of a failure.
test(`requests: their rules hold in ${SEEDS} worlds`, async () => {
  for (let seed = 2; seed < 2 + SEEDS; seed += 1) {
    const { findings, tasks } = await runRequests(seed);
    expect(findings.map((finding) => `seed ${seed}: ${findingText(finding)}`)).toEqual([]);
    expect(tasks).toBeGreaterThan(0);
  }
});

// Seeds that have found a fault.
test.each([295, 900_150, 900_151, 9_105_081, 9_106_089])(
  "requests: seed %i breaks no rule",
  async (seed) => {
    expect((await runRequests(seed)).findings).toEqual([]);
  },
);

test("requests: a seed does the same twice, event by event", async () => {
  expect((await runRequests(5)).digest).toBe((await runRequests(5)).digest);
});
