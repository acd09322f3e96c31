import { expect, test } from "vitest";
import { simulationWith } from "../../../sim/mutations/run-mutation.ts";
import { FAULTS } from "../../../sim/network/faults.ts";
import { EXCUSES, RULES } from "../../../sim/promises/manual.ts";
import { TESTED } from "../../../sim/promises/tested.ts";
import { tallyLines, unjudgedIn, Verdicts } from "../../../sim/promises/verdicts.ts";
import { planOf } from "../../../sim/world/plan.ts";
import { filesIn, textOf } from "../../repo/tidy/files.ts";

test("promises: the judge imports nothing from outside of its folder", () => {
  const imports = filesIn("sim/promises", /\.ts$/).flatMap((path) =>
    Array.from(textOf(path).matchAll(/ from "(.+)";/g), ([, name = ""]) => name),
  );
  expect(imports).toContain("./journal.ts");
  expect(imports.filter((name) => !name.startsWith("./"))).toEqual([]);
});

test("promises: each rule, excuse and tested promise quotes the manual", () => {
  const quotes = [...Object.values(RULES), ...Object.values(EXCUSES), ...TESTED];
  const missing = quotes.filter(
    ([page, words]) => !textOf(`docs/${page}`).replaceAll(/\s+/g, " ").includes(words),
  );
  expect(missing).toEqual([]);
});

test("promises: the test of each tested promise exists", () => {
  expect(TESTED.filter(([, , file, name]) => !textOf(file).includes(name))).toEqual([]);
});

test("promises: each guarantee has a rule or a test", () => {
  const [list = ""] = textOf("docs/reliability.md").split("\n## ");
  const guarantees = list.split("\n- ").slice(1);
  const quotes = [...Object.values(RULES), ...TESTED].filter(([page]) => page === "reliability.md");
  const isKept = (text: string) =>
    quotes.some(([, words]) => text.replaceAll(/\s+/g, " ").includes(words));
  expect(guarantees).not.toEqual([]);
  expect(guarantees.filter((text) => !isKept(text))).toEqual([]);
});

test("promises: a rule that has only excused is not judged", () => {
  const verdicts = new Verdicts();
  verdicts.expect("time: delay", "a", false, () => ["early", "clocks"]);
  verdicts.expect("time: sleep", "b", false, () => ["early", false]);
  const tally = Object.fromEntries(verdicts.counts);
  expect(verdicts.breaches).toEqual([{ promise: "time", subject: "b", what: "early" }]);
  expect(unjudgedIn(tally)).toContain("time: delay");
  expect(unjudgedIn(tally)).not.toContain("time: sleep");
  expect(tallyLines(tally)).toContainEqual(expect.stringMatching(/^time: delay +0 +clocks 1$/));
});

test("promises: a fifth of the worlds have no faults, and each of those has a backlog", () => {
  const plans = Array.from({ length: 300 }, (_, seed) => planOf(seed));
  const calm = plans.filter(
    ({ rates, incidents, steps, tactics }) =>
      !tactics &&
      incidents.length === 0 &&
      FAULTS.every((fault) => rates[fault] === 0) &&
      steps.some(({ act }) => act.kind === "enqueue many"),
  );
  expect(calm.length / plans.length).toBeCloseTo(1 / 5, 1);
});

test("promises: recording the handlers changes no event of a world", async () => {
  const edit = { file: "sim/world/actor.ts", find: "recordHandler(witness, task);", replace: "" };
  const digests: string[] = [];
  for (const edits of [[], [edit]]) {
    const run = await simulationWith({ name: "no recording", edits });
    digests.push((await run(planOf(12))).digest);
  }
  expect(digests[1]).toBe(digests[0]);
});
