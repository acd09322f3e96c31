/**
 * Lets an enqueue find out whether the undo of a step has called it, even after an `await`. Such a
 * task is marked with `byUndo`, so that erasing its tag still lets it run.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { processWide } from "../../base/process/process-wide.ts";

const UNDO = processWide("in-undo", () => new AsyncLocalStorage<{ isRunning: boolean }>());

/** Calls an undo in an async context that {@link isInUndo} detects. */
export async function runAsUndo(undo: () => unknown): Promise<unknown> {
  // The context outlives the undo in whatever that has opened, such as a shared connection.
  const context = { isRunning: true };
  try {
    return await UNDO.run(context, undo);
  } finally {
    context.isRunning = false;
  }
}

/** Whether the running code belongs to an undo. */
export function isInUndo(): boolean {
  return UNDO.getStore()?.isRunning === true;
}
