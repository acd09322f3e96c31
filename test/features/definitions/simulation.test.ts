import { test } from "vitest";
import { extent } from "../../support/extent.ts";
import { steps } from "../../support/schedules.ts";
import { simulateDeploys } from "./simulation.ts";

const FIRST = Number(process.env.ETASK_SEED ?? 0);

test.each(steps(extent(1, 15)))("definitions: random deploys follow the rules: %i", (seed) =>
  simulateDeploys(FIRST + seed, extent(30, 50)),
);
