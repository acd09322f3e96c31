/** Counts the steps of a round against their limit, and warns before it is reached. */
import { publish } from "../../../base/events/events.ts";
import { CANVAS } from "../../../base/values/canvas-names.ts";
import type { StepMisusedError } from "../../../task/define/steps.ts";
import { isRaceKey } from "../../../task/keys/step-keys.ts";
import { turnStartOf } from "../../../task/steps/step-names.ts";
import { STEPS_MAX } from "../../../task/steps/step-record.ts";
import { type StepName, tooMany } from "./misuse.ts";
import type { Engine } from "./step.ts";

/** The number of the step whose first request causes the warning. */
const WARNING_STEP = 750;

/** The error if the step that the handler requests is one too many. */
export function checkStepLimit(
  flow: Engine,
  { name, key }: StepName,
): StepMisusedError | undefined {
  const { steps, history, host } = flow;
  const mayBeNear = steps.size + history.records.size + 1 >= WARNING_STEP;
  if (!mayBeNear || history.records.has(key)) return undefined;
  // Steps that the handler no longer asks for count as well, or it could go on forever.
  const unrequested = unrequestedNames(flow);
  if (steps.size + unrequested.length + 1 < WARNING_STEP) return undefined;
  const requested = Array.from(steps.values(), (step) => step.name);
  const counts = countsAmong(new Set([...requested, ...unrequested]));
  if (!counts(name)) return undefined;
  const unrequestedCount = unrequested.filter(counts).length;
  const count = requested.filter(counts).length + unrequestedCount + 1;
  if (count > STEPS_MAX) return tooMany(name, unrequestedCount);
  // A canvas has a fixed number of steps, and no handler that could return again().
  if (count === WARNING_STEP && !flow.isClosed && host.spec.name !== CANVAS) {
    const task = { id: host.attempt.id, name: host.spec.name };
    publish("etask:task:many-steps", { ...task, steps: count, limit: STEPS_MAX });
  }
  return undefined;
}

/** The names of the recorded steps that this call of the handler has not requested. */
function unrequestedNames({ steps, history }: Engine): string[] {
  return [...history.records.keys()]
    .filter((key) => !steps.has(key) && !isRaceKey(key))
    .map((key) => history.records.get(key)?.record.name ?? key);
}

/** Which steps count. The step that stores a chat turn's stream counts as one with its start. */
function countsAmong(names: ReadonlySet<string>): (name: string) => boolean {
  return (name) => {
    const start = turnStartOf(name);
    return start === undefined || !names.has(start);
  };
}
