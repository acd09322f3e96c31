/** What aimed faults have found, each case made small and certain. */
import { expect, test } from "vitest";
import { findingText } from "../../../sim/oracle/finding.ts";
import { modesOf, planFor } from "../../../sim/seeds.ts";
import { definePlan, order, worker } from "../../../sim/world/define-plan.ts";
import { runPlan } from "../../../sim/world/run.ts";

const SEEDS = [1, 2, 3];

test.each(SEEDS)(
  "a task stays listed if its worker stops in doubt of its begin: %d",
  async (seed) => {
    const plan = definePlan({
      cast: [worker("worker", { leaseTtl: "5s" })],
      steps: [{ at: 500, act: order(1, { name: "batched", atMostOnce: true }) }],
      incidents: [
        { at: 0, kind: "dropReply", on: "commit +task/t1#state" },
        { at: 900, kind: "cut off", actor: "worker", ms: 7_500 },
        { at: 1_000, kind: "restart", actor: "worker", ms: 1_000 },
      ],
    });
    const { findings, ends } = await runPlan({ ...plan, seed });
    expect(findings.map(findingText)).toEqual([]);
    expect(ends).toBe(1);
  },
);

test.each(SEEDS)(
  "a stale read of a dead worker's key does not delay its rescue: %d",
  async (seed) => {
    const plan = definePlan({
      cast: [worker("worker", { leaseTtl: "2s" }), { ...worker("other"), from: 5_000 }],
      steps: [{ at: 500, actor: "worker", act: order(1, { moves: ["dawdle"] }) }],
      incidents: [
        { at: 1_000, kind: "kill", actor: "worker", ms: 60_000 },
        { at: 4_000, kind: "stale", actor: "other", on: "read worker/" },
        { at: 4_000, kind: "stale", actor: "other", on: "read worker/" },
      ],
    });
    const { findings, journal } = await runPlan({ ...plan, seed });
    expect(findings.map(findingText)).toEqual([]);
    expect(journal.tasks[0]?.runs[1]?.from).toBeLessThan(9_000);
  },
);

test.each([
  ["a worker whose key is deleted leaves no task beside a free slot", 95001857],
  ["a delay counts by the clock that its call began with", 95000061],
  ["a triggered run is as old as its call, however often that was refused", 95001532],
  ["a frozen worker's attempt may time out as it learns of its lost lease", 113938008],
  ["two refused uses side by side are both awaited", 140000151],
  ["discarded signals may be deleted after their task", 140000467],
  ["an old read does not hide a signal from a timeout", 233681905],
])("%s", async (_rule, seed) => {
  const { findings } = await runPlan(planFor(seed, modesOf(seed, { mixed: true })));
  expect(findings.map(findingText)).toEqual([]);
});

test("a use may follow a repeated callback whose link a retry has kept", async () => {
  const { findings } = await runPlan(planFor(143, { repeats: true }));
  expect(findings.map(findingText)).toEqual([]);
});

test("a batch of plain tasks is one turn, also for a keyed task of its type", async () => {
  const how = { name: "batched", moves: ["work"] } as const;
  const keyed = { ...how, limit: { key: "k", running: 9 } };
  const plan = definePlan({
    cast: [worker("worker", { concurrency: 1 })],
    steps: [
      { at: 500, act: order(1, { moves: ["dawdle"], limit: keyed.limit }) },
      { at: 600, act: order(2, { moves: ["work"], limit: keyed.limit }) },
      { at: 700, act: order(3, keyed) },
      ...[4, 5, 6, 7].map((n) => ({ at: 800, act: order(n, how) })),
    ],
  });
  const { findings, journal } = await runPlan(plan);
  expect(findings.map(findingText)).toEqual([]);
  const [, , left, ...plain] = journal.tasks.map(({ runs }) => runs[0]?.from ?? Number.NaN);
  expect(Math.max(...plain)).toBeLessThan(left as number);
});
