/**
 * The known bugs without a plan. They need a process of their own, because a world with a killed
 * process stays in memory.
 */
import { expect, test } from "vitest";
import { MUTATIONS } from "../../../sim/mutations/all-mutations.ts";
import { isScripted, SEARCHED_SEEDS, searchMutation } from "../../../sim/mutations/run-mutation.ts";
import { runSeeds } from "../../../sim/seeds.ts";

const SEARCHED = MUTATIONS.filter((mutation) => !isScripted(mutation));

test("mutations: the seeds that search for known bugs find nothing where there is none", async () => {
  expect((await runSeeds(SEARCHED_SEEDS)).failures).toEqual([]);
});

test.each(SEARCHED.map((mutation) => [mutation.name, mutation] as const))(
  "mutations: aimed faults find the known bug without a plan: %s",
  async (_name, mutation) => {
    expect(await searchMutation(mutation)).toBeDefined();
  },
);
