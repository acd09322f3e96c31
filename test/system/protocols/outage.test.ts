import { expect, test } from "vitest";
import { isDone, MISTAKES, type Mistake, start, stepsFrom } from "./outage-model.ts";
import { searchModel } from "./search.ts";

function search(mistake?: Mistake) {
  return searchModel({ start: start(3), stepsFrom: (now) => stepsFrom(now, mistake), isDone });
}

test("outage: no order of steps and faults breaks a rule, and the attempt can always end", () => {
  const { states, wrong } = search();
  expect(wrong).toBeUndefined();
  expect(states).toBeGreaterThan(500);
});

test.each(Object.entries(MISTAKES))("outage: the search finds it if %s", (mistake, finding) => {
  expect(search(mistake as Mistake).wrong).toContain(finding);
});
