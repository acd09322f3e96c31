/** Carries out all advice that changes something; see `src/broker/why/changes.ts`. */
import { expect, test } from "vitest";
import { CHANGES } from "../../../src/broker/why/changes.ts";
import type { Cases } from "./cases.ts";
import { ENDED } from "./ended-cases.ts";
import { OPERATING } from "./operating-cases.ts";
import { Stage } from "./stage.ts";
import { WAITING } from "./waiting-cases.ts";

// A change without a case does not compile.
const CASES: Cases = { ...ENDED, ...WAITING, ...OPERATING };

for (const name of Object.keys(CHANGES) as (keyof Cases)[]) {
  const incidents = Object.entries(CASES[name]);
  if (incidents.length === 0) throw new Error(`The change ${name} has no case.`);
  test.each(incidents)(`advice: ${name}: %s`, async (_, carryOut) => {
    await using stage = new Stage();
    await carryOut(stage, CHANGES[name] as never);
    expect(stage.followed).not.toEqual([]);
  });
}
