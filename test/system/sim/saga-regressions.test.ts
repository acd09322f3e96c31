import { expect, test } from "vitest";
import { findingText } from "../../../sim/oracle/finding.ts";
import { at, CANCEL, enqueue } from "../../../sim/sagas/define-sagas.ts";
import { strict } from "../../../sim/sagas/program.ts";
import { definePlan, order, worker } from "../../../sim/world/define-plan.ts";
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

test("regressions: a saga that is paused for a refused name is cancelled and undone", async () => {
  const booking = { kind: "function", tries: [], undo: [] } as const;
  const wait = { kind: "signal", ms: 60_000 } as const;
  const stages = [{ waits: "first", parts: [booking, wait] } as const, strict(wait)];
  const plan = definePlan({ repeats: true, steps: [at(500, enqueue({ stages }))] });
  const { findings, played, journal } = await runPlan(plan);
  expect(findings.map(findingText)).toEqual([]);
  expect(played?.get("name refused for an open wait")).toBeGreaterThan(0);
  expect(journal.tasks[0]?.phases.at(-1)?.state).toBe("cancelled");
  const works = journal.tasks[0]?.runs.flatMap(({ steps }) => steps.flatMap((step) => step.works));
  expect(works?.filter(({ isUndo }) => isUndo)).toHaveLength(1);
});

test("regressions: a forgotten step gets a new key, also under another number", async () => {
  // A signal adds a sleep, so the function is the third use of the name instead of the second.
  const stages = [
    strict({ kind: "signal", ms: 500, answers: 100 }),
    strict({ kind: "function", tries: [] }),
  ];
  const retry = at(2_000, { kind: "retry", from: 0 }, { kind: "signal", note: "e1" });
  const plan = definePlan({ repeats: true, steps: [at(500, enqueue({ stages })), retry] });
  // With this seed, steps of all kinds share one name.
  const { findings, journal } = await runPlan({ ...plan, seed: 8 });
  expect(findings.map(findingText)).toEqual([]);
  const works = journal.tasks[0]?.runs.flatMap(({ steps }) => steps.flatMap((step) => step.works));
  expect(works).toHaveLength(2);
});

test("regressions: an edit of the priority of an undo ends with that undo", async () => {
  const booking = { kind: "function", tries: [], undo: [] } as const;
  const stages = [strict(booking), strict({ kind: "sleep", ms: 5_000 })];
  const plan = definePlan({
    cast: [{ name: "beat", role: { kind: "beat" } }, worker("worker", { concurrency: 1 })],
    steps: [
      at(500, enqueue({ stages }, { priority: 4 })),
      // This task keeps the undo waiting.
      { at: 1_000, act: order(2, { moves: ["dawdle"] }) },
      at(1_500, CANCEL),
      { at: 2_500, act: { kind: "update", id: "g", change: { priority: 6 } } },
      at(6_000, { kind: "retry" }),
    ],
  });
  const { findings, journal } = await runPlan(plan);
  expect(findings.map(findingText)).toEqual([]);
  const attempts = journal.tasks[0]?.phases.filter(({ holder }) => holder);
  expect(attempts?.map(({ priority }) => priority)).toEqual([4, 6, 4]);
});
