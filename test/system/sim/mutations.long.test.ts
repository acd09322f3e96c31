import { expect, test } from "vitest";
import { MUTATIONS } from "../../../sim/mutations/mutations.ts";
import { type AnyReport, runAnyPlan } from "../../../sim/mutations/run-any-plan.ts";
import { isCaught, runMutation } from "../../../sim/mutations/run-mutation.ts";
import { findingText } from "../../../sim/oracle/finding.ts";

/** They decide latencies and the order of events. */
const SEEDS = [1, 2, 3, 4, 5];

function found({ findings }: AnyReport): string {
  return findings[0] ? findingText(findings[0]) : "nothing";
}

test.each(MUTATIONS.map((mutation) => [mutation.name, mutation] as const))(
  "mutations: the simulation finds the known bug at once: %s",
  async (_name, mutation) => {
    const reports = await runMutation(mutation, SEEDS);
    expect(reports.filter((report) => !isCaught(mutation, report)).map(found)).toEqual([]);
  },
);

test("mutations: what finds a known bug finds nothing where there is none", async () => {
  for (const { name, plan } of MUTATIONS) {
    for (const seed of SEEDS) {
      const report = await runAnyPlan({ ...plan, seed });
      expect(`${name}, seed ${seed}: ${found(report)}`).toBe(`${name}, seed ${seed}: nothing`);
    }
  }
});
