/**
 * Lets an enqueue find out whether the undo of a step has called it, even after an `await`. Such a
 * task is marked with `byUndo`, so that erasing its tag still lets it run.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { processWide } from "../../base/process/process-wide.ts";

const UNDO = processWide("in-undo", () => new AsyncLocalStorage<true>());

/** Calls an undo in an async context that {@link isInUndo} detects. */
export async function runAsUndo(undo: () => unknown): Promise<unknown> {
  return await UNDO.run(true, undo);
}

/** Whether the running code belongs to an undo. */
export function isInUndo(): boolean {
  return UNDO.getStore() === true;
}
