import { test } from "vitest";
import { steps } from "../../support/schedules.ts";
import { simulateDeploys } from "./simulation.ts";

const FIRST = Number(process.env.ETASK_SEED ?? 0);

test.each(steps(8))("definitions: random deploys follow the rules: %i", (seed) =>
  simulateDeploys(FIRST + seed, 50),
);
