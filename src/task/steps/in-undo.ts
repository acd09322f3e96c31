/** Tells an enqueue that it comes from the undo of a step, also after an `await`. */
import { AsyncLocalStorage } from "node:async_hooks";
import { processWide } from "../../base/process/process-wide.ts";

const UNDOS = processWide("undos", () => ({ context: new AsyncLocalStorage<true>(), running: 0 }));

/** Calls an undo. The context slows down promises on Node 20, so it ends with the last undo. */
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
