import { expect, test } from "vitest";
import { builtWith } from "../../../sim/mutations/run-mutation.ts";
import { findingText } from "../../../sim/oracle/finding.ts";
import { runReplace } from "../../../sim/replace/run-replace.ts";

const SEEDS = Array.from({ length: 12 }, (_, index) => index + 1);
/** A known bug is looked for in the even seeds, which have no faults, up to this one. */
const SEARCH_MAX = 200;

// `npm run sim -- --replace --seed N` shows all of a failure.
test("replace: its rules hold", async () => {
  for (const seed of SEEDS) {
    const { findings, takes } = await runReplace(seed);
    expect(findings.map((finding) => `seed ${seed}: ${findingText(finding)}`)).toEqual([]);
    expect(takes).toBeGreaterThan(0);
  }
});

const HOLDERS = "src/broker/moves/earlier-holders.ts";
const REPLACE = "src/broker/enqueue/replace.ts";

test.each([
  {
    name: "a task does not wait for the children of an earlier holder",
    file: HOLDERS,
    find: 'id)) {\n    const state = currentState(task.spec, task.state);\n    if (!isFinal(state.state)) return "active";',
    replace: "id)) {\n    const state = currentState(task.spec, task.state);",
    caughtBy: "U1 H5",
  },
  {
    name: "a replaced task leaves no mark",
    file: REPLACE,
    find: "if (toCancel && !cancel?.hasEnded)",
    replace: "if (false)",
    caughtBy: "U2",
  },
  {
    name: "a task does not inherit the earlier holders of the one that it replaces",
    file: REPLACE,
    find: "...(record?.earlier ?? []), ",
    replace: "",
    caughtBy: "U1 U2",
  },
  {
    name: "a child with atMostOnce that succeeds after the cancel does not count",
    file: HOLDERS,
    find: "!hadAtMostOnce(spec, state) ||",
    replace: "true ||",
    caughtBy: "U2",
  },
  {
    name: "such a child counts although it was undone",
    file: HOLDERS,
    find: '=== "undone"',
    replace: '=== "never"',
    caughtBy: "U3",
  },
  {
    name: "each refusal extends a doubt",
    file: HOLDERS,
    find: "if (doubt.doubtUntil !== undefined) return doubt.doubtUntil;",
    replace: "",
    caughtBy: "U4",
  },
  {
    name: "always is taken for true",
    file: HOLDERS,
    find: " && !replace?.always",
    replace: "",
    caughtBy: "U5",
  },
  {
    name: "a handler replaces its own task",
    file: REPLACE,
    find: "toCancel.id === caller",
    replace: "false",
    caughtBy: "U6",
  },
  {
    name: "the forced cancel of a child counts as its stop",
    file: "src/broker/moves/zombie-markers.ts",
    find: "return parent.claim;",
    replace: "return undefined;",
    caughtBy: "U7",
  },
  {
    name: "retention removes the children that a successor must know",
    file: "src/broker/sweep-entries.ts",
    find: "belongings.isBelowReplace &&",
    replace: "false &&",
    caughtBy: "U2",
  },
])("replace: the simulation finds that $name", async ({ name, caughtBy, ...edit }) => {
  const entry = "sim/replace/run-replace.ts";
  const broken = await builtWith({ name, edits: [edit] }, entry);
  let found: string | undefined;
  for (let seed = 2; !found && seed <= SEARCH_MAX; seed += 2) {
    found = (await (broken.runReplace as typeof runReplace)(seed)).findings[0]?.invariant;
  }
  expect(caughtBy.split(" ")).toContain(found);
});
