import { expect, test } from "vitest";
import { findingText } from "../../../sim/oracle/finding.ts";
import { at, enqueue } from "../../../sim/sagas/define-sagas.ts";
import { strict } from "../../../sim/sagas/program.ts";
import { definePlan } from "../../../sim/world/define-plan.ts";
import { runPlan } from "../../../sim/world/run.ts";

test("regressions: a slow removal leaves the tags of the next task with that id", async () => {
  const tagged = enqueue({ stages: [strict({ kind: "function", tries: [] })] }, { tags: ["a"] });
  const plan = definePlan({
    steps: [
      at(500, tagged),
      { at: 2_000, actor: "beat", act: { kind: "remove", id: "g" } },
      at(2_500, { kind: "remove" }, tagged),
    ],
    incidents: [{ at: 0, kind: "slow", on: "-task/g#spec", ms: 1_500 }],
  });
  expect((await runPlan(plan)).findings.map(findingText)).toEqual([]);
});
