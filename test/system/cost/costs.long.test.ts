import { expect, test } from "vitest";
import { grown } from "./bounds.ts";
import { measureCosts } from "./measure-costs.ts";

/** The figures do not depend on how busy the machine is; how soon they are there does. */
const LONG_WAIT = { timeout: 180_000 };

test(
  "costs: no step of a task costs the store more than its row in bounds.ts allows",
  LONG_WAIT,
  async () => {
    expect(grown(await measureCosts())).toEqual([]);
  },
);
