import { expect, test } from "vitest";
import { runCluster } from "../../../sim/cluster/run-cluster.ts";
import { findingText } from "../../../sim/oracle/finding.ts";
import { extent } from "../../support/extent.ts";

/** A worker joins, and is full at once, while a retry is left to the others. */
const JOINING = 8_703_294;
const SEEDS = [...Array.from({ length: extent(25, 100) }, (_, index) => index + 1), JOINING];

// `npm run sim -- --cluster --seed N` shows all of a failure.
test(`cluster: tasks start in time and in order in ${SEEDS.length} worlds`, async () => {
  for (const seed of SEEDS) {
    const { findings, takes } = await runCluster(seed);
    expect(findings.map((finding) => `seed ${seed}: ${findingText(finding)}`)).toEqual([]);
    expect(takes).toBeGreaterThan(0);
  }
});

test("cluster: a seed does the same twice, event by event", async () => {
  expect((await runCluster(5)).digest).toBe((await runCluster(5)).digest);
});
