import type { Contender, Job } from "../../contender.ts";

const REASON = "it is compared only in function steps";

/** The scenarios that a library of function steps is left out of. */
export const ONLY_STEPS: Contender["cannot"] = {
  "fan-out": REASON,
  chains: REASON,
  diamonds: REASON,
};

/** Runs a function as a step. */
export type RunStep = (name: string, call: () => Promise<Job>) => Promise<Job>;

/**
 * The handler of a workflow of function steps, the same for all contenders. Each step gets the
 * result of the one before. That has only the payload, so only the start of the first is timed.
 */
export async function runSteps(
  count: number,
  job: Job,
  run: (job: Job) => unknown,
  step: RunStep,
): Promise<Job> {
  let result = job;
  for (let number = 1; number <= count; number += 1) {
    const given = result;
    result = await step(`step-${number}`, async () => {
      await run(given);
      return { payload: given.payload };
    });
  }
  return result;
}
