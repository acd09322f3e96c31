import { expect, test } from "vitest";
import { isDone, KINDS, MISTAKES, type Mistake, start, stepsFrom } from "./call-model.ts";
import { searchModel } from "./search.ts";

function search(first: (typeof KINDS)[number], mistake?: Mistake) {
  const model = { start: start(first, "records"), isDone };
  return searchModel({ ...model, stepsFrom: (now) => stepsFrom(now, mistake) });
}

test.each(KINDS)("calls: a task that moves from an agent which %s never begins twice", (kind) => {
  const { states, wrong } = search(kind);
  expect(wrong).toBeUndefined();
  expect(states).toBeGreaterThan(100);
});

test.each(MISTAKES)("calls: the search finds it if %s", (mistake) => {
  const found = KINDS.map((kind) => search(kind, mistake).wrong);
  expect(found).toContainEqual(expect.stringMatching(/^the method runs on both nodes/));
});
