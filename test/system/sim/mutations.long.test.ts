import { isDeepStrictEqual } from "node:util";
import { beforeAll, expect, test } from "vitest";
import { MUTATIONS } from "../../../sim/mutations/all-mutations.ts";
import type { AnyReport, runAnyPlan } from "../../../sim/mutations/run-any-plan.ts";
import {
  builtWith,
  isCaught,
  isScripted,
  runMutation,
} from "../../../sim/mutations/run-mutation.ts";
import { findingText } from "../../../sim/oracle/finding.ts";

/** They decide latencies and the order of events. */
const SEEDS = [1, 2, 3, 4, 5];

function found({ findings }: AnyReport): string {
  return findings[0] ? findingText(findings[0]) : "nothing";
}

const SCRIPTED = MUTATIONS.filter(isScripted);

/** Some bugs have the same plan, which needs only one run without a bug. */
const CONTROLS = SCRIPTED.filter(
  (mutation) => mutation === SCRIPTED.find(({ plan }) => isDeepStrictEqual(plan, mutation.plan)),
);

let runUnchanged: typeof runAnyPlan;

beforeAll(async () => {
  const built = await builtWith({ name: "no bug", edits: [] }, "sim/mutations/run-any-plan.ts");
  runUnchanged = built.runAnyPlan as typeof runAnyPlan;
});

test.each(CONTROLS.map(({ name, plan }) => [name, plan] as const))(
  "mutations: what finds a known bug finds nothing where there is none: %s",
  async (_name, plan) => {
    for (const seed of SEEDS) {
      expect(found(await runUnchanged({ ...plan, seed })), `seed ${seed}`).toBe("nothing");
    }
  },
);

test.each(SCRIPTED.map((mutation) => [mutation.name, mutation] as const))(
  "mutations: the simulation finds the known bug at once: %s",
  async (_name, mutation) => {
    const reports = await runMutation(mutation, SEEDS);
    expect(reports.filter((report) => !isCaught(mutation, report)).map(found)).toEqual([]);
  },
);
