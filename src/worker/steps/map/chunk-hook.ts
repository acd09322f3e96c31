/**
 * A chunk runs no `onFailed` hook, so a task that has one cannot be chunked. `childDraft` checks
 * the task's definition. This file covers tasks whose definition the workflow does not have.
 */
import { untilAnswered } from "../../../coordination/until-answered.ts";
import { StepMisusedError } from "../../../task/define/steps.ts";
import type { RegisteredTask } from "../../../task/define/task.ts";
import { readPublished } from "../../../task/enqueue/published-definition.ts";
import { FinalError } from "../../../task/failure.ts";
import type { StepsDeps } from "../engine/host.ts";

/**
 * Checks a declaration before its map starts a task.
 *
 * @throws StepMisusedError (`STEP_MISUSED`) if the workers of the task have published a hook.
 */
export async function requireNoPublishedHook(
  { store, runtime, giveUp }: StepsDeps,
  { name, isDeclaration }: RegisteredTask,
): Promise<void> {
  if (!isDeclaration) return;
  const published = await untilAnswered(() => readPublished(store, name), runtime, giveUp);
  if (published?.onFailed) throw new StepMisusedError(refusal(name));
}

/**
 * Checks the definition before a chunk runs: its map may have begun before any worker had the hook.
 *
 * @throws FinalError if it has a hook.
 */
export function requireNoHook({ name, onFailed }: RegisteredTask): void {
  if (onFailed) throw new FinalError(refusal(name));
}

function refusal(name: string): string {
  return `Task ${name} has onFailed, so each input needs its own task. Remove the chunk option.`;
}
