import { expect, test } from "vitest";
import { builtWith } from "../../../sim/mutations/run-mutation.ts";
import { runOperator } from "../../../sim/operator/run-operator.ts";
import { findingText } from "../../../sim/oracle/finding.ts";
import { HANG_MS } from "../../support/hang.ts";

const seedsTo = (length: number) => Array.from({ length }, (_, index) => index + 1);

// `npm run sim -- --operator --seed N` shows all of a failure.
test("operator: a cancel without undos keeps its rules in random worlds", async () => {
  let skipped = 0;
  for (const seed of seedsTo(16)) {
    const { findings, played } = await runOperator(seed);
    expect(findings.map((finding) => `seed ${seed}: ${findingText(finding)}`)).toEqual([]);
    skipped += played?.get("undo shown as UndoSkipped") ?? 0;
  }
  expect(skipped).toBeGreaterThan(0);
});

test.each([
  {
    name: "the caller leaves the tasks below to the Beat",
    caughtBy: "O1",
    file: "src/broker/moves/cancel.ts",
    find: "await terminateBelow(store, clock, id).catch(leaveToBeat)",
    replace: "await undefined",
  },
  {
    name: "workers ignore a mark",
    caughtBy: "O2",
    file: "src/worker/steps/no-undo-check.ts",
    find: "return untilAnswered(check, runtime, giveUp);",
    replace: "return Promise.resolve(false);",
  },
  {
    name: "an interrupted undo is shown as skipped",
    caughtBy: "O3",
    file: "src/task/steps/undo.ts",
    find: "begun || tries || error",
    replace: "tries || error",
  },
  {
    name: "a running handler loses its permit",
    caughtBy: "O5",
    file: "src/broker/moves/terminate.ts",
    find: "leavesPermits: isRunning",
    replace: "leavesPermits: false",
  },
])(
  "operator: the simulation finds that $name",
  { timeout: 2 * HANG_MS },
  async ({ name, caughtBy, ...edit }) => {
    const built = await builtWith({ name, edits: [edit] }, "sim/operator/run-operator.ts");
    // The calm seeds are the cheapest, and have the strictest checks.
    for (const seed of seedsTo(300).map((count) => 4 * count)) {
      const [found] = (await (built.runOperator as typeof runOperator)(seed)).findings;
      if (!found) continue;
      expect(found.invariant, findingText(found)).toBe(caughtBy);
      return;
    }
    expect.fail("No seed finds it.");
  },
);
