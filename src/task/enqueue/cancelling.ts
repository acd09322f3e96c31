/**
 * Decides whether an enqueue may *join* an existing task. A call whose id is already taken normally
 * creates nothing, and gets the handle of the existing task. But if that task is being cancelled,
 * is undoing its steps, or is being removed, the caller's new work would be lost with it. Such a
 * call is refused with a {@link TaskCancellingError}.
 *
 * A call that only repeats the original one, with the same input, still joins, unless the task is
 * being removed. Below, `call` is the spec that the call would have stored.
 */

import { isDeepStrictEqual } from "node:util";
import { EtaskError } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import type { Entry, Store } from "../../store/store.ts";
import { removingKey } from "../keys/step-keys.ts";
import { isBeingRemoved, readOr, readTask, type StoredTask } from "../read/task-reader.ts";
import { isUndoing, loopRound } from "../records/current.ts";
import { decodeSpec } from "../records/decode.ts";
import type { SpecRecord } from "../records/records.ts";
import { isFinal } from "../records/state.ts";
import { warnOfOtherInput, warnsOfDuplicate } from "./call-warnings.ts";

/** The request would have joined a task that is being cancelled or undone. Nothing was written. */
export class TaskCancellingError extends EtaskError {
  readonly code = "TASK_CANCELLING";
  /** The id of that task. */
  readonly holder: string;

  constructor(holder: string, message: string) {
    super(message);
    this.holder = holder;
  }
}

/**
 * What a refused enqueue has read: the spec that has its id, and then other entries. Those include
 * `removing/{id}` if the task is being removed.
 */
type EnqueueReads = readonly (Entry | undefined)[];

/** @throws TaskCancellingError unless a call whose id is taken may join that task. */
export async function requireJoinableById(
  store: Store,
  call: SpecRecord,
  reads: EnqueueReads,
): Promise<void> {
  if (!mayRefuseJoin(call, reads)) return;
  const task = await readTask(store, call.id);
  if (task) checkJoinWithOtherInput(store, call, task);
  else if (showsRemoval(call, reads)) throw beingRemovedError(call.id);
}

/** Whether the join might be refused, so that the whole task must be read. */
export function mayRefuseJoin(call: SpecRecord, reads: EnqueueReads): boolean {
  return showsRemoval(call, reads) || hasOtherInput(call, reads);
}

function showsRemoval({ id }: SpecRecord, reads: EnqueueReads): boolean {
  const [specEntry] = reads;
  return specEntry !== undefined && reads.some((entry) => entry?.key === removingKey(id));
}

function hasOtherInput(call: SpecRecord, [specEntry]: EnqueueReads): boolean {
  const stored = specEntry && readOr(specEntry, decodeSpec);
  // Another name is refused elsewhere. An equal `sequence` means that this call created the task.
  if (!stored || stored.name !== call.name || stored.sequence === call.sequence) return false;
  // A task that has looped with `again()` no longer has its first input, so it cannot be compared.
  return loopRound(stored) === 1 && !isDeepStrictEqual(stored.input, call.input);
}

/** For a call with another input than the task: refuses it, or warns that its input is unused. */
export function checkJoinWithOtherInput(
  store: Store,
  call: SpecRecord,
  task: StoredTask | undefined,
): void {
  requireNotCancelling(task, "Enqueue the new input with another id.");
  if (!task || !warnsOfDuplicate(call)) return;
  if (task.state?.state !== "cancelled") warnOfOtherInput(store, call, task.spec);
  else publish("etask:task:joined-cancelled", { id: task.id, name: task.spec.name });
}

/** @throws TaskCancellingError if the task is being removed, cancelled or undone. */
export function requireNotCancelling(task: StoredTask | undefined, advice: string): void {
  if (task && isBeingRemoved(task)) throw beingRemovedError(task.id);
  if (!task?.state || isFinal(task.state.state)) return;
  const { id, state, cancel } = task;
  if (!cancel && !isUndoing(state)) return;
  const what = isUndoing(state) ? "undoing its steps" : "being cancelled";
  throw new TaskCancellingError(id, `Task ${id} is ${what}, and accepts no request. ${advice}`);
}

/** The error for a call whose id belongs to a task that is being removed. */
export function beingRemovedError(id: string): TaskCancellingError {
  return new TaskCancellingError(id, `Task ${id} is being removed. Try again in a moment.`);
}
