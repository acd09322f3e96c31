import type { AdvisedStep } from "../../../src/broker/why/advised-step.ts";
import type { TASK_STEPS } from "../../../src/broker/why/task-steps.ts";
import type { Stage } from "./stage.ts";

type Steps = typeof TASK_STEPS;

/** For each step, an incident in which it is followed. Returns the step that was shown. */
export type TaskStepCases<Name extends keyof Steps = keyof Steps> = {
  readonly [Each in Name]: (stage: Stage, step: Steps[Each]) => Promise<AdvisedStep>;
};
