import { expect, test } from "vitest";
import { StepFailedError } from "./define/steps.ts";
import { failureOf, failureSummary, rebuildError } from "./failure.ts";
import { factsIn, withFacts } from "./failure-facts.ts";

const FACTS = { node: "n1", exitCode: 0, signal: "SIGKILL" };

test("the facts of an error stay with it through steps, other processes and histories", () => {
  const ofCall = failureOf(withFacts(new Error("no disk"), FACTS));
  const ofStep = failureOf(new StepFailedError("format", ofCall));
  const ofOuterStep = failureOf(rebuildError(failureOf(new StepFailedError("install", ofStep))));

  expect(factsIn(ofCall)).toEqual(FACTS);
  expect(factsIn(failureSummary(ofStep))).toEqual({ ...FACTS, step: "format" });
  expect(factsIn(failureSummary(ofOuterStep))).toEqual({ ...FACTS, step: "install" });
});

test("the fields of a user's error are no facts, whatever its code", () => {
  const fields = { ...FACTS, step: "ada@example.com", code: "STEP_FAILED" };

  expect(factsIn(failureOf(Object.assign(new Error("declined"), fields)))).toEqual({});
});

test("malformed facts are left out", () => {
  expect(factsIn({ node: "", step: 7, exitCode: 4_111_111, signal: "SIGNED by Ada" })).toEqual({});
});
