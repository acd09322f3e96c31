/**
 * Lets an enqueue find out whether the undo of a step has called it, even after an `await`. Such a
 * task is marked with `byUndo`, so that erasing its tag still lets it run.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { processWide } from "../../base/process/process-wide.ts";

const UNDOS = processWide("undos", () => ({ context: new AsyncLocalStorage<true>(), running: 0 }));

/**
 * Calls an undo in an async context that {@link isInUndo} detects. Such a context slows down all
 * promises on Node 20, so it is disabled whenever no undo is running.
 */
export async function runAsUndo(undo: () => unknown): Promise<unknown> {
  UNDOS.running += 1;
  try {
    return await UNDOS.context.run(true, undo);
  } finally {
    UNDOS.running -= 1;
    if (UNDOS.running === 0) UNDOS.context.disable();
  }
}

/** Whether the running code belongs to an undo. */
export function isInUndo(): boolean {
  return UNDOS.running > 0 && UNDOS.context.getStore() === true;
}
