import { expect, test } from "vitest";
import { NO_AUDIT } from "../../../sim/mutations/no-audit.ts";
import { simulationWith } from "../../../sim/mutations/run-mutation.ts";
import { findingText } from "../../../sim/oracle/finding.ts";
import { planOf } from "../../../sim/world/plan.ts";
import { type Report, runPlan } from "../../../sim/world/run.ts";
import { taggedPlanOf } from "../../../sim/world/tags.ts";
import { extent } from "../../support/extent.ts";

const SEEDS_PER_TEST = 20;
const SEEDS_FOR_ALL_FAULTS = 20;
const GROUPS = extent([1], [1, 21, 41, 61]);
const TWICE = extent([101, 102], [101, 102, 103, 104, 105]);

/** What to do about a failure: `npm run sim -- --usual --seed {seed}` shows all of it. */
function wrongWith({ plan, findings }: Report): string[] {
  return findings.map((finding) => `seed ${plan.seed}: ${findingText(finding)}`);
}

test.each(GROUPS)(
  `simulation: nothing is lost, doubled or stuck in any of ${SEEDS_PER_TEST} worlds from seed %d on`,
  async (first) => {
    for (let seed = first; seed < first + SEEDS_PER_TEST; seed += 1) {
      const report = await runPlan(planOf(seed));
      expect(wrongWith(report)).toEqual([]);
      expect(report.revisions).toBeGreaterThan(5);
    }
  },
);

test.each(extent([1, 2, 3], [1, 2, 3, 4, 5, 6, 7, 8]))(
  "simulation: with tags, the index of seed %d is complete, and nothing of it is left",
  async (seed) => {
    expect(wrongWith(await runPlan(taggedPlanOf(seed)))).toEqual([]);
  },
);

test.each(extent([1, 2, 3, 4, 5], [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]))(
  "simulation: a store of layout 2, whose tasks have no seeds, survives world %d",
  async (seed) => {
    expect(wrongWith(await runPlan({ ...planOf(seed), layout: 2 }))).toEqual([]);
  },
);

test.each(TWICE)("simulation: seed %d does the same twice, event by event", async (seed) => {
  const first = await runPlan(planOf(seed));
  const second = await runPlan(planOf(seed));
  expect(second.events).toBe(first.events);
  expect(second.digest).toBe(first.digest);
});

test("simulation: no task needs the search for forgotten workflows or unknown tasks", async () => {
  const run = await simulationWith({
    name: "no safety nets",
    edits: [
      NO_AUDIT,
      {
        file: "src/broker/moves/lost-wake-ups.ts",
        find: "if (await shouldWake(store, id, state.asleep))",
        replace: 'if (id === "" && (await shouldWake(store, id, state.asleep)))',
      },
    ],
  });
  for (let seed = 301; seed < 301 + SEEDS_PER_TEST / 2; seed += 1) {
    expect(wrongWith(await run(planOf(seed)))).toEqual([]);
  }
});

test("simulation: one line is enough for a feature that older versions must not touch", async () => {
  const last = '{ version: 3, marker: ",", shard: 70, needs: beginsOnce },';
  // As if only the next version knew how to run steps that are tasks.
  const next = `{ version: 4, marker: "-", shard: 60, needs: ({ parent }, _counts, ended) =>
    parent !== undefined && !ended },`;
  const run = await simulationWith({
    name: "one level more",
    edits: [{ file: "src/task/compat-levels.ts", find: last, replace: `${last}\n${next}` }],
  });
  for (let seed = 401; seed < 401 + SEEDS_PER_TEST / 2; seed += 1) {
    expect(wrongWith(await run(planOf(seed)))).toEqual([]);
  }
});

test("simulation: seeds differ, and together they use every kind of fault", async () => {
  const digests = new Set<string>();
  const faults = new Set<string>();
  for (let seed = 201; seed < 201 + SEEDS_FOR_ALL_FAULTS; seed += 1) {
    const report = await runPlan(planOf(seed));
    digests.add(report.digest);
    for (const fault of report.faults.keys()) faults.add(fault);
  }
  expect(digests.size).toBe(SEEDS_FOR_ALL_FAULTS);
  expect(faults.size).toBeGreaterThan(12);
});
