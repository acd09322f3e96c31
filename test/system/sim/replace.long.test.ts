import { expect, test } from "vitest";
import { builtWith } from "../../../sim/mutations/run-mutation.ts";
import { findingText } from "../../../sim/oracle/finding.ts";
import { runReplace } from "../../../sim/replace/run-replace.ts";

const SEEDS = Array.from({ length: 20 }, (_, index) => index + 1);

// `npm run sim -- --replace --seed N` shows all of a failure.
test("replace: its rules hold", async () => {
  for (const seed of SEEDS) {
    const { findings, takes } = await runReplace(seed);
    expect(findings.map((finding) => `seed ${seed}: ${findingText(finding)}`)).toEqual([]);
    expect(takes).toBeGreaterThan(0);
  }
}, 300_000);

test.each([
  {
    name: "a replaced task leaves no mark",
    file: "src/broker/enqueue/replace.ts",
    find: "last && !cancel?.hasEnded ? [put(",
    replace: "false ? [put(",
    caughtBy: "U2",
  },
  {
    name: "a task does not inherit the earlier holders of the one that it replaces",
    file: "src/broker/enqueue/replace.ts",
    find: "...(record?.earlier ?? []), ",
    replace: "",
    caughtBy: "U2",
  },
])(
  "replace: the simulation finds that $name",
  async ({ name, caughtBy, ...edit }) => {
    const entry = "sim/replace/run-replace.ts";
    const broken = await builtWith({ name, edits: [edit] }, entry);
    let found: string | undefined;
    for (const seed of SEEDS)
      found ??= (await (broken.runReplace as typeof runReplace)(seed)).findings[0]?.invariant;
    expect(found).toBe(caughtBy);
  },
  300_000,
);
