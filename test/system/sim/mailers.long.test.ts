import { expect, test } from "vitest";
import { runDeploys } from "../../../sim/deploys/run-deploys.ts";
import { builtWith } from "../../../sim/mutations/run-mutation.ts";
import { findingText } from "../../../sim/oracle/finding.ts";

/** These seeds have workflows that enqueue outside of steps. */
const SEEDS = Array.from({ length: 30 }, (_, index) => 5 * index + 2);
const NOTES = "src/worker/steps/enqueues/enqueue-notes.ts";

// `npm run sim -- --deploys --seed N` shows all of a failure.
test("enqueues outside of steps: none is lost or repeated in random worlds", async () => {
  let crashes = 0;
  for (const seed of SEEDS) {
    const { findings, played } = await runDeploys(seed);
    expect(findings.map((finding) => `seed ${seed}: ${findingText(finding)}`)).toEqual([]);
    crashes += played?.get("mailer after a crash") ?? 0;
  }
  expect(crashes).toBeGreaterThan(5);
});

test.each([
  {
    name: "one note serves two equal calls",
    caughtBy: "D12",
    find: "return this.#unused.splice(index, 1)[0];",
    replace: "return this.#unused[index];",
    also: { find: "compare(at, note.at) <= 0 ||", replace: "true ||" },
  },
  {
    name: "a pause drops the notes",
    caughtBy: "D13",
    find: 'return outcome.kind === "snoozed" && !outcome.pause &&',
    replace: 'return outcome.kind === "snoozed" ||',
  },
])("the simulation finds that $name", async ({ name, caughtBy, also, ...edit }) => {
  const edits = [edit, ...(also ? [also] : [])].map((each) => ({ file: NOTES, ...each }));
  const built = await builtWith({ name, edits }, "sim/deploys/run-deploys.ts");
  for (const seed of SEEDS) {
    const [found] = (await (built.runDeploys as typeof runDeploys)(seed)).findings;
    if (found) return expect(found.invariant, findingText(found)).toBe(caughtBy);
  }
  expect.fail("No seed finds it.");
});
