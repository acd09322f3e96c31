import { expect, test } from "vitest";
import {
  DOWN_MISTAKES,
  DOWN_START,
  type DownMistake,
  downStepsFrom,
  isSettled,
} from "./down-node-model.ts";
import { searchModel } from "./search.ts";

function search(mistake?: DownMistake) {
  return searchModel({
    start: DOWN_START,
    stepsFrom: (now) => downStepsFrom(now, mistake),
    isDone: isSettled,
  });
}

test("down nodes: a node counts until it is back or forgotten, and reboots once", () => {
  const { states, wrong } = search();
  expect(wrong).toBeUndefined();
  expect(states).toBeGreaterThan(100);
});

test.each(DOWN_MISTAKES)("down nodes: the search finds it if %s", (mistake) => {
  expect(search(mistake).wrong).toBeDefined();
});
