/**
 * Refuses the option `chunk` of `ctx.map` for a task that has an `onFailed` hook, because a chunk
 * runs no hook when an input fails.
 *
 * Usually the workflow has the task's definition, and `childTemplate` checks that. This file covers
 * a workflow that has only a declaration, which lacks the handler and the hook.
 */

import { untilAnswered } from "../../../coordination/until-answered.ts";
import { IS_DECLARATION } from "../../../task/define/internal-members.ts";
import { StepMisusedError } from "../../../task/define/steps.ts";
import type { RegisteredTask } from "../../../task/define/task.ts";
import { readPublished } from "../../../task/enqueue/published-definition.ts";
import { FinalError } from "../../../task/failure.ts";
import type { StepsDeps } from "../engine/host.ts";

/**
 * Called in the workflow before the map starts a task. For a declaration, reads the options that
 * the task's workers have published in the store.
 *
 * @throws StepMisusedError (`STEP_MISUSED`) if these include a hook.
 */
export async function requireNoPublishedHook(
  { store, runtime, giveUp }: StepsDeps,
  { name, [IS_DECLARATION]: isDeclaration }: RegisteredTask,
): Promise<void> {
  if (!isDeclaration) return;
  const published = await untilAnswered(() => readPublished(store, name), runtime, giveUp);
  if (published?.onFailed) throw new StepMisusedError(refusal(name));
}

/**
 * Called in the worker before a chunk runs, since its map may have begun before the hook was added.
 *
 * @throws FinalError if the task has a hook.
 */
export function requireNoHook({ name, onFailed }: RegisteredTask): void {
  if (onFailed) throw new FinalError(refusal(name));
}

function refusal(name: string): string {
  return `Task ${name} has onFailed, so each input needs its own task. Remove the chunk option.`;
}
