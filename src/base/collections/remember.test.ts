import { expect, test } from "vitest";
import { remember } from "./remember.ts";

test("remember: a full map drops what was set longest ago", () => {
  const map = new Map<string, number>();
  for (const key of ["a", "b", "a", "c"]) remember(map, key, map.size, 2);
  expect([...map.keys()]).toEqual(["a", "c"]);
});
