/** Carries out all advice in words about operations; see `src/broker/why/operating-steps.ts`. */
import { expect, test } from "vitest";
import { OPERATING_STEPS } from "../../../src/broker/why/operating-steps.ts";
import { textOf } from "../../repo/tidy/files.ts";
import { DEFINITION_STEPS } from "./definition-steps.ts";
import { NODE_STEPS } from "./node-steps.ts";
import type { OperatingCases } from "./operating-step-kit.ts";
import { RELEASE_STEPS } from "./release-steps.ts";
import { SERVER_STEPS } from "./server-steps.ts";
import { Stage } from "./stage.ts";
import { WORKER_STEPS } from "./worker-steps.ts";

// A step without a case does not compile.
const CASES: OperatingCases = {
  ...RELEASE_STEPS,
  ...WORKER_STEPS,
  ...DEFINITION_STEPS,
  ...NODE_STEPS,
  ...SERVER_STEPS,
};

for (const name of Object.keys(OPERATING_STEPS) as (keyof OperatingCases)[]) {
  const incidents = Object.entries(CASES[name]);
  if (incidents.length === 0) throw new Error(`The step ${name} has no case.`);
  test.each(incidents)(`next step: ${name}: %s`, async (_, carryOut) => {
    if (typeof carryOut !== "function") {
      expect(textOf(carryOut.file)).toContain(`test("${carryOut.title}"`);
      return;
    }
    await using stage = new Stage();
    await carryOut(stage, OPERATING_STEPS[name] as never);
  });
}
