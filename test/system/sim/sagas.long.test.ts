import { readFileSync } from "node:fs";
import { gunzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { findingText } from "../../../sim/oracle/finding.ts";
import { hasSagas } from "../../../sim/sagas/plan-sagas.ts";
import { planOf } from "../../../sim/world/plan.ts";
import type { Plan } from "../../../sim/world/plan-data.ts";
import { runPlan } from "../../../sim/world/run.ts";

const WORLDS = 80;

/** A refused operation shows little, so each of these must take effect in some world. */
const PLAYED = [
  ...["retry", "retry from", "retry rerun", "retry input", "retry in", "retry by the parent"],
  ...["resolve step", "edit input", "edit in", "remove", "erase", "dead caller"],
  ...["again", "restart by the caller", "restart by the worker", "restart by the Beat"],
  ...["undo", "nested undo", "failed undo", "run beside old work", "why of a waiting run"],
  ...["ask", "callback", "stream"],
];

test(`sagas: ${WORLDS} worlds play every operation, and break no invariant`, async () => {
  const played = new Set<string>();
  const plans = Array.from({ length: 3 * WORLDS }, (_, at) => planOf(1_001 + at));
  for (const plan of plans.filter(hasSagas).slice(0, WORLDS)) {
    const report = await runPlan(plan);
    expect(report.findings.map((each) => `seed ${plan.seed}: ${findingText(each)}`)).toEqual([]);
    for (const what of report.played?.keys() ?? []) played.add(what);
  }
  expect(PLAYED.filter((what) => !played.has(what))).toEqual([]);
});

/** The plans that have shown a bug. Their seeds lead to other plans whenever `planOf` changes. */
function storedPlan(seed: number): Plan {
  const packed = readFileSync(new URL("saga-plans.json.gz", import.meta.url));
  return JSON.parse(gunzipSync(packed).toString())[seed];
}

test.each([3650100006, 3650104104])(
  "sagas: a step that a retry keeps is not reported as renamed, seed %i",
  async (seed) => {
    const { findings } = await runPlan(storedPlan(seed));
    expect(findings.map(findingText)).toEqual([]);
  },
);

test.each([
  ["a task gets the permit of an idle task beside one that hangs", 3660101292],
  ["the replay for an undo skips a failure that the cancel has skipped", 3660102352],
  ["a handler that is left at a decided race frees its permits", 3660103940],
  ["a failed undo may be retried beside the new run of its workflow", 3660104237],
  ["a task that has ended without steps keeps its signals for a retry", 3670002887],
  ["the removal of a workflow finishes that of a forgotten child", 3671000386],
  ["a removal sees an undo that was retried after its workflow had ended", 3672002080],
])("sagas: %s", async (_rule, seed) => {
  const { findings } = await runPlan(storedPlan(seed));
  expect(findings.map(findingText)).toEqual([]);
});
