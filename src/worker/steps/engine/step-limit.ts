/**
 * Enforces the limit on a workflow's number of steps, and publishes a warning before it is reached.
 * The count starts anew after `again()`. It includes recorded steps that the handler no longer
 * requests. Races do not count.
 */
import { publish } from "../../../base/events/events.ts";
import { CANVAS } from "../../../base/values/canvas-names.ts";
import type { StepMisusedError } from "../../../task/define/steps.ts";
import { isNonStepKey } from "../../../task/keys/step-keys.ts";
import { turnStartOf } from "../../../task/steps/step-names.ts";
import { STEPS_MAX } from "../../../task/steps/step-record.ts";
import { type StepName, tooMany } from "./misuse.ts";
import type { Engine } from "./step.ts";

/** The number of the step whose first request causes the warning. */
const WARNING_STEP = 750;

/** Called for each requested step. Returns an error if the step is new and exceeds the limit. */
export function checkStepLimit(engine: Engine, step: StepName): StepMisusedError | undefined {
  const { steps, history, host } = engine;
  // A cheap upper bound, which spares most workflows the exact count.
  const mayBeNear = steps.size + history.records.size + 1 >= WARNING_STEP;
  if (!mayBeNear || history.records.has(step.key)) return undefined;
  // Unrequested records count, or a handler with ever-changing step names could go on forever.
  const unrequested = [...history.records]
    .filter(([key]) => !steps.has(key) && !isNonStepKey(key))
    .map(([key, { record }]) => record.name ?? key);
  if (steps.size + unrequested.length + 1 < WARNING_STEP) return undefined;
  const requested = Array.from(steps.values(), ({ name }) => name);
  const counts = countsAmong(new Set([...requested, ...unrequested]));
  if (!counts(step.name)) return undefined;
  const unrequestedCount = unrequested.filter(counts).length;
  const count = requested.filter(counts).length + unrequestedCount + 1;
  if (count > STEPS_MAX) return tooMany(step.name, unrequestedCount);
  // A canvas (a chain or group of tasks) gets no warning: its number of steps is fixed, and it has
  // no handler that could return again().
  if (count === WARNING_STEP && !engine.isClosed && host.spec.name !== CANVAS) {
    const task = { id: host.attempt.id, name: host.spec.name };
    publish("etask:task:many-steps", { ...task, steps: count, limit: STEPS_MAX });
  }
  return undefined;
}

/**
 * Returns a test for whether a step counts. All do, with one exception: `runAgent` stores a chat
 * turn's stream in a step `…:shown`, which is free if the turn's step `…:start` is among `names`.
 */
function countsAmong(names: ReadonlySet<string>): (name: string) => boolean {
  return (name) => {
    const start = turnStartOf(name);
    return start === undefined || !names.has(start);
  };
}
