import { expect, test } from "vitest";
import { runSeeds } from "../../../sim/seeds.ts";

test("sim: worlds with large values keep every invariant", async () => {
  expect((await runSeeds({ first: 1, count: 3, large: true })).failures).toEqual([]);
});
