/**
 * Tells which task's handler the running code belongs to, from the async context that
 * `worker/run/unhandled-errors.ts` sets.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { processWide } from "../../base/process/process-wide.ts";
import { hookAtOrAbove } from "../keys/hook-names.ts";
import type { Attempt } from "./attempt.ts";

/** What the async context of a handler holds. */
export interface HandlerHere {
  /** `undefined` in a dry replay. */
  readonly attempt: Attempt | undefined;
}

/** The async context of handlers. */
export const handlers: AsyncLocalStorage<HandlerHere | undefined> = new AsyncLocalStorage();

/** In an isolated thread or process, which runs one task at a time: that task. */
export const isolatedTask: { id?: string } = processWide("isolated-task", () => ({}));

/** The id of the task to which the running code belongs, if that is known. It may have ended. */
export function callingTask(): string | undefined {
  return handlers.getStore()?.attempt?.id ?? isolatedTask.id;
}

/** The id of the hook to which the running code belongs, also through a child task of the hook. */
export function hookHere(): string | undefined {
  const id = callingTask();
  return id && hookAtOrAbove(id);
}
