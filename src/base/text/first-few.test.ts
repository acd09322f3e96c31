import { expect, test } from "vitest";
import { firstFew } from "./first-few.ts";

test("first few: the number of omitted names is given", () => {
  expect(firstFew(["a", "b", "c"], 3)).toBe("a, b, c");
  expect(firstFew(["a", "b", "c"], 2)).toBe("a, b and 1 more");
  expect(firstFew([])).toBe("none");
});
