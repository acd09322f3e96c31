import { expect, test } from "vitest";
import { runHooks } from "../../../sim/hooks/run-hooks.ts";
import { builtWith } from "../../../sim/mutations/run-mutation.ts";
import { findingText } from "../../../sim/oracle/finding.ts";

const SEEDS = Array.from({ length: 16 }, (_, index) => index + 1);

// `npm run sim -- --hooks --seed N` shows all of a failure.
test("hooks: their rules hold in 16 worlds", async () => {
  let hooks = 0;
  for (const seed of SEEDS) {
    const { findings, played } = await runHooks(seed);
    expect(findings.map((finding) => `seed ${seed}: ${findingText(finding)}`)).toEqual([]);
    hooks += played?.get("hook") ?? 0;
  }
  expect(hooks).toBeGreaterThan(2 * SEEDS.length);
});

test.each([
  {
    name: "the end after undos starts no hook",
    caughtBy: "H1",
    file: "src/broker/moves/move.ts",
    find: "isFinal(from.state) ? undefined : hookFor",
    replace: "isFinal(from.state) || from.undo ? undefined : hookFor",
  },
  {
    name: "a new run does not wait for the hook",
    caughtBy: "H2",
    file: "src/broker/retry/begin-run.ts",
    find: "[...stopping, ...stopped.open]",
    replace: "stopping",
  },
  {
    name: "starting over cancels the hook of a child",
    caughtBy: "H3",
    file: "src/task/steps/forgotten-steps.ts",
    find: "return stepRound === round || stepRound + 1 === firstRound;",
    replace: "return true;",
  },
  {
    name: "a hook cancels itself",
    caughtBy: "H3",
    file: "src/task/attempts/attempt-here.ts",
    find: "return id && hookAtOrAbove(id);",
    replace: "return undefined;",
  },
  {
    name: "a round is taken while it waits for a hook",
    caughtBy: "H4",
    file: "src/broker/retry/forgotten-hooks.ts",
    find: "  if (isDeferred(run.state)) return run;",
    replace: "  return run;",
  },
  {
    name: "a task is taken while it waits for the one that it replaces",
    caughtBy: "H5",
    file: "src/broker/retry/deferral.ts",
    find: "await readAwaitedReplacedWork(store, task);",
    replace: "undefined;",
  },
])("hooks: the simulation finds that $name", async ({ name, caughtBy, ...edit }) => {
  const built = await builtWith({ name, edits: [edit] }, "sim/hooks/run-hooks.ts");
  let found: string | undefined;
  for (const seed of SEEDS) {
    found ??= (await (built.runHooks as typeof runHooks)(seed)).findings[0]?.invariant;
  }
  expect(found).toBe(caughtBy);
});
