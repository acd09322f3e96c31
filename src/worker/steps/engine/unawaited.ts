/**
 * Deals with steps that a workflow's handler has requested but is not done with when it returns.
 *
 * A step that nothing has ever awaited is usually a forgotten `await`. It fails the workflow,
 * unless the step has succeeded anyway. A function, child task or map that some branch is still
 * awaiting only causes a warning, because the end of the workflow stops it.
 */
import { publish } from "../../../base/events/events.ts";
import { hasSucceeded } from "../../../task/steps/manual-retry.ts";
import { isWork } from "./divergence-records.ts";
import { notAwaited } from "./misuse.ts";
import type { Engine, Step } from "./step.ts";

/**
 * The steps whose promises no code has ever awaited. Exempt are the inputs of other steps, optional
 * steps such as callbacks, and the steps of a branch that has lost its race.
 */
export function neverAwaited({ steps }: Engine): Step[] {
  return [...steps.values()].filter(
    ({ interest, isInput, isOptional, scope }) =>
      interest === "not yet" && !isInput && !isOptional && !scope.closed,
  );
}

/** @throws StepMisusedError (`STEP_MISUSED`) unless all of these steps have succeeded. */
export async function requireSucceeded({ journal }: Engine, steps: readonly Step[]): Promise<void> {
  // A result may be on its way to the store.
  if (journal.queue.state === "writing") await journal.flush();
  for (const { key, name, kind, state, hasResult } of steps) {
    if (hasResult) continue;
    const isUnread = kind === "task" && state.is === "open";
    const task = isUnread ? await journal.readTask(key) : undefined;
    const stored = journal.get(key);
    if (!stored || !hasSucceeded(stored, task)) throw notAwaited(name);
  }
}

/**
 * Warns of the first function, child task or map among `steps` that has not ended. The end of the
 * workflow stops that step, or never starts it.
 */
export function reportDropped({ host }: Engine, steps: Iterable<Step>): void {
  const dropped = [...steps].find(
    (step) => step.kind !== "race" && isWork(step.fields) && !step.isLost && !step.hasEnded,
  );
  if (!dropped || host.cancel) return;
  const task = { id: host.attempt.id, name: host.spec.name };
  publish("etask:task:step-dropped", { ...task, step: dropped.name });
}
