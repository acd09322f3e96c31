/**
 * Recognizes the steps that `runAgent` requests for itself, so that a plan does not warn where they
 * are harmless. Tool calls are the user's work, and do not count. compat(data): only their names
 * identify these steps.
 */
import { turnStartOf } from "../../task/steps/step-names.ts";
import { type EndedRun, nameOfStep } from "./ended-run.ts";

const OWN_NAME = /^(.+):(?:start|partial|shown|save|(?:model|save):\d+)$/;

/** Whether a step is the empty one whose undo saves a partial answer. Nothing depends on it. */
export function isPartialAnswerStep(run: EndedRun, key: string): boolean {
  return turnStartOf(nameOfStep(run, key), "partial") !== undefined && isAgentStep(run, key);
}

/** Whether a step calls the model, or keeps the books of a turn. */
export function isAgentStep(run: EndedRun, key: string): boolean {
  const [, turn] = OWN_NAME.exec(nameOfStep(run, key)) ?? [];
  if (turn === undefined) return false;
  // A user's own step may be named `job:start` too, but only a turn has a second such step.
  const has = (name: string) =>
    [...run.records.keys()].some((each) => nameOfStep(run, each) === `${turn}:${name}`);
  return has("start") && (has("partial") || has("model:1"));
}
