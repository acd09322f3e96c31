/** Carries out all advice in words about tasks; see `src/broker/why/task-steps.ts`. */
import { expect, test } from "vitest";
import { TASK_STEPS } from "../../../src/broker/why/task-steps.ts";
import { ENDED_STEPS } from "./ended-step-cases.ts";
import { PAUSED_STEPS } from "./paused-step-cases.ts";
import { Stage } from "./stage.ts";
import type { TaskStepCases } from "./task-step-cases.ts";
import { WAITING_STEPS } from "./waiting-step-cases.ts";

// A step without a case does not compile.
const CASES: TaskStepCases = { ...PAUSED_STEPS, ...WAITING_STEPS, ...ENDED_STEPS };

test.each(Object.keys(TASK_STEPS) as (keyof TaskStepCases)[])("next step: %s", async (name) => {
  await using stage = new Stage();
  const { hint, caution } = await CASES[name](stage, TASK_STEPS[name] as never);
  const shown = stage.seen.map((each) => [each.hint, each.caution]);
  expect(shown).toContainEqual([`${hint}.`, caution && `${caution}.`]);
  expect(await stage.stateOf("healthy")).toBe("running");
});
