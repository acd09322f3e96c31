/**
 * Finds out whether the undo of a step has anything to do. It is due if the step has succeeded, and
 * waits while the step runs. After a failure it is `needless`, and after an interruption `cut-off`,
 * unless it has `undoIfUnsure`.
 */

import { UndoFailedError } from "../../../task/define/steps.ts";
import { hasBegun, isUndoing, UNDO } from "../../../task/records/current.ts";
import { isFinal } from "../../../task/records/state.ts";
import type { StateRecord } from "../../../task/records/state-record.ts";
import { attachedKey } from "../../../task/steps/forgotten-steps.ts";
import type { StoredStep } from "../../../task/steps/step-record.ts";
import { undosIn } from "../../../task/steps/undo.ts";
import type { Engine, StepWork } from "../engine/step.ts";
import { FunctionWork } from "./function.ts";

/** The undo must run. Without a result, nobody knows what its step has done. */
export type UndoDue = { readonly is: "due"; readonly hasResult: boolean; readonly value?: unknown };

/** `needless` and `cut-off` become the result of the undo, whose function is not called. */
type UndoNeed = UndoDue | { readonly is: "needless" | "cut-off" | "not known yet" };

/** The records of the undos that have not run yet or have failed, by the keys of their steps. */
export function unfinishedUndos(journal: Engine["journal"]): [string, StoredStep][] {
  const undos = [...undosIn(journal.recordsOf(""))];
  return undos.filter(([, { record }]) => !record.done || record.error);
}

/**
 * Decides for the step `key`. `work` is absent if the replay has not got to that step.
 *
 * @throws UndoFailedError (`UNDO_FAILED`) if the step is a child workflow whose own undo failed.
 */
export async function findUndoNeed(flow: Engine, key: string, work?: StepWork): Promise<UndoNeed> {
  const { host, journal } = flow;
  const record = journal.get(key)?.record;
  const isUnsure = journal.get(attachedKey(key, "undo"))?.record.unsure === 1;
  if (record?.done && !record.error) return { is: "due", hasResult: true, value: record.result };
  if ((record ?? work)?.kind === "task") {
    const wasCreated = record && !record.error;
    if (!wasCreated) return { is: "needless" };
    const { state } = await journal.readTask(key);
    return needOfChild(`${host.attempt.id}/${key}`, state, isUnsure);
  }
  if (work instanceof FunctionWork && work.running) return { is: "not known yet" };
  // For `ctx.transaction`, the database knows whether the step has committed.
  if (work instanceof FunctionWork && work.effectRunner) {
    const settled = await work.effectRunner.effect.settle();
    if (typeof settled === "object") return { is: "due", hasResult: true, value: settled.value };
    return { is: settled === "none" ? "needless" : "not known yet" };
  }
  if (isUnsure) return { is: "due", hasResult: false };
  return { is: record?.error ? "needless" : "cut-off" };
}

function needOfChild(id: string, child: StateRecord | undefined, isUnsure: boolean): UndoNeed {
  if (!child || !isFinal(child.state)) return { is: "not known yet" };
  if (isUndoing(child) && child.error)
    throw new UndoFailedError(id, "its steps", child.error.cause);
  if (child.state === "succeeded") return { is: "due", hasResult: true, value: child.result };
  // The child never began, or has returned after its cancel and then undone its own steps.
  if (!hasBegun(child) || child.cancel?.returned) return { is: "needless" };
  if (isUnsure) return { is: "due", hasResult: false };
  return { is: child.state === "cancelled" && child.undo !== UNDO.done ? "cut-off" : "needless" };
}
