/** Tells which task's handler the running code belongs to, also after an `await`. */
import { AsyncLocalStorage } from "node:async_hooks";
import { processWide } from "../../base/process/process-wide.ts";
import type { Attempt } from "./attempt.ts";

/** The attempt of the running handler. `worker/run/strays.ts` sets it, and explains for which. */
export const HANDLERS: AsyncLocalStorage<Attempt | undefined> = processWide(
  "handlers",
  () => new AsyncLocalStorage<Attempt | undefined>(),
);

/** In a runner, which has one task at a time: that task. */
export const isolatedTask: { id?: string } = processWide("isolated-task", () => ({}));

/** The id of the task to which the running code belongs, if that is known. It may have ended. */
export function callingTask(): string | undefined {
  return HANDLERS.getStore()?.id ?? isolatedTask.id;
}
