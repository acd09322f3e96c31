import { expect, test } from "vitest";
import { type Mistake, type Setup, visitAll } from "./model.ts";

const SETUPS: readonly Setup[] = [
  { tasks: 2, running: 1, starts: 1, crashes: 2, copies: 2 },
  { tasks: 2, running: 1, starts: 2, crashes: 1, copies: 1 },
  { tasks: 3, running: 1, starts: 1, crashes: 0, copies: 1 },
  { tasks: 2, running: 1, starts: 2, crashes: 1, copies: 2, lends: true },
  { tasks: 3, running: 2, starts: 1, crashes: 0, copies: 1, lends: true },
];

test.each(SETUPS)("permits: nothing goes wrong in any state of %j", (setup) => {
  const { states, wrong } = visitAll(setup);
  expect(wrong).toBeUndefined();
  expect(states).toBeGreaterThan(500);
});

test.each<[Mistake, string]>([
  ["unguarded", "at once"],
  ["not-void", "nobody knows"],
  ["not-looked", "nobody knows"],
  ["freed-early", "at once"],
  ["left-behind", "stuck"],
  ["lent-early", "at once"],
])("permits: the mistake %s is found", (mistake, wrong) => {
  const isFound = (setup: Setup) => visitAll({ ...setup, mistake }).wrong?.includes(wrong);
  expect(SETUPS.some(isFound)).toBe(true);
});
