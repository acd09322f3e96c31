import { expect, test } from "vitest";
import { isDone, MISTAKES, type Mistake, start, stepsFrom } from "./held-call-model.ts";
import { searchModel } from "./search.ts";

function search(faults: number, mistake?: Mistake) {
  return searchModel({ start: start(faults), stepsFrom: (now) => stepsFrom(now, mistake), isDone });
}

test("held calls: no order of steps and faults breaks a rule, and every task can end", () => {
  const { states, wrong } = search(2);
  expect(wrong).toBeUndefined();
  expect(states).toBeGreaterThan(1_000);
});

test.each([...MISTAKES])("held calls: the search finds it if %s", (mistake) => {
  expect(search(1, mistake).wrong ?? search(2, mistake).wrong).toBeDefined();
});
