import { expect, test } from "vitest";
import {
  addSkipped,
  countAccepted,
  type SkippedGroup,
  skippedTask,
  summarizeSkipped,
  warningKey,
} from "./skipped.ts";

function groupsOf(plans: readonly (readonly string[])[]): SkippedGroup[] {
  const tasks = plans.map((warnings, index) => skippedTask(`t${index}`, { warnings }, false));
  return tasks.reduce<SkippedGroup[]>(addSkipped, []);
}

test("skipped: ids and times make no other warning, but the name of a step does", () => {
  const node = (ids: string) => `The node of ${ids} was forgotten, as a rule.`;
  expect(warningKey("a", node("a/scan.1"))).toBe(warningKey("x.7", node("x.7/scan.2, x.7/scan.3")));
  const keeps = (step: string) => warningKey("o-1", `The retry keeps "${step}".`);
  expect(keeps("mail 2030-01-31T09:00:00.000Z")).toBe(keeps("mail 2030-02-01T10:00:00.000Z"));
  expect(keeps("mail")).not.toBe(keeps("refund"));
  expect(keeps("o-12")).not.toBe(keeps("o-1"));
});

test("skipped: a warning is listed once, and a task needs all of its warnings accepted", () => {
  const groups = groupsOf([["A"], ["A", "B"], ["A"]]);
  expect(summarizeSkipped(groups).warned).toMatchObject({
    count: 3,
    warnings: [
      { text: "A", count: 3, example: "t0" },
      { text: "B", count: 1, example: "t1" },
    ],
  });
  expect([["A"], ["B"], ["A", "B"]].map((keys) => countAccepted(groups, keys))).toEqual([2, 0, 3]);
});

test("skipped: the lists are bounded, and every task is counted", () => {
  const groups = groupsOf(Array.from({ length: 500 }, (_, index) => [`Warning ${index}`]));
  expect([groups.length, countAccepted(groups, [])]).toEqual([101, 0]);
  const { warned } = summarizeSkipped(groups);
  expect(warned).toMatchObject({ count: 500, warnings: { length: 20 }, unlisted: 480 });
});
