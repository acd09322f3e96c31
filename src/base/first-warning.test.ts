import { expect, test } from "vitest";
import { isFirstWarning, WARNINGS_REMEMBERED_MAX } from "./first-warning.ts";

test("a warning is new once for each owner", () => {
  const [one, other] = [{}, {}];
  const owners = [one, one, other];
  expect(owners.map((owner) => isFirstWarning("test", owner))).toEqual([true, false, true]);
});

test("beyond the bound, a new warning is still given, and the oldest is forgotten", () => {
  const owner = {};
  const keys = Array.from({ length: WARNINGS_REMEMBERED_MAX + 1 }, (_, index) => `test ${index}`);
  expect(keys.every((key) => isFirstWarning(key, owner))).toBe(true);
  expect([isFirstWarning("test 1", owner), isFirstWarning("test 0", owner)]).toEqual([false, true]);
});
