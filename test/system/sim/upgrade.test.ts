/** `etask store upgrade` in simulations. `npm run sim -- --upgrade --seed N` shows a failure. */
import { expect, test } from "vitest";
import { findingText } from "../../../sim/oracle/finding.ts";
import { runSeeds } from "../../../sim/seeds.ts";
import { definePlan, order, type PlanOptions } from "../../../sim/world/define-plan.ts";
import { runPlan } from "../../../sim/world/run.ts";
import { FILL_DELAY_MS } from "../../../src/task/processes/index-fill.ts";
import { extent } from "../../support/extent.ts";

test.each([false, true])("upgrade: no task is unlisted (restores: %s)", async (restores) => {
  const count = extent(8, 30);
  const { failures, faults } = await runSeeds({ upgrade: true, restores, first: 1, count });
  expect(failures).toEqual([]);
  expect(faults["upgrade killed"]).toBeGreaterThan(0);
});

const delayed = (at: number, n: number) => ({ at, act: order(n, { in: "1m" }) });

const RAISED_AT = 2_000;
const FILLED_AT = RAISED_AT + FILL_DELAY_MS;

const SCENES: Readonly<Record<string, PlanOptions>> = {
  "a restore loses the new layout": {
    steps: [delayed(500, 1), delayed(2_500, 2), delayed(4_500, 3), { at: 4_500, act: order(4) }],
    restores: [{ at: 1_900, lostMs: 1_000, awayMs: 20 }],
  },
  "a restore loses the entries": {
    steps: [delayed(500, 1), delayed(FILLED_AT + 500, 2), delayed(FILLED_AT + 2_500, 3)],
    restores: [{ at: FILLED_AT - 100, lostMs: 1_000, awayMs: 20 }],
  },
  "a restore loses the whole upgrade": {
    steps: [
      delayed(500, 1),
      delayed(FILLED_AT + 500, 2),
      delayed(FILLED_AT + 2_500, 3),
      delayed(FILLED_AT + 3_500, 4),
    ],
    restores: [{ at: 1_900, lostMs: FILL_DELAY_MS + 1_000, awayMs: 20 }],
  },
};

test.each(Object.entries(SCENES))("upgrade: %s", async (_, scene) => {
  const plan = definePlan({
    layout: 3,
    upgrade: { at: RAISED_AT },
    busyMs: FILLED_AT + 6_000,
    ...scene,
  });
  for (const seed of [1, 2, 3]) {
    expect((await runPlan({ ...plan, seed })).findings.map(findingText)).toEqual([]);
  }
});
