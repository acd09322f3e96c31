/**
 * Decides whether an enqueue may *join* an existing task. A call whose id is already taken normally
 * creates nothing, and gets the handle of the existing task. But if that task is being cancelled,
 * is undoing its steps, or is being removed, the caller's new work would be lost with it. Such a
 * call is refused with a {@link TaskCancellingError}.
 *
 * A call that only repeats the original one, with the same input, still joins, unless the task is
 * being removed. Calls and tasks are compared by their *specs*, the records of what was enqueued.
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
import { warnOfOtherInput } from "./call-warnings.ts";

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
 * Refuses a task that is being removed, cancelled or undone.
 *
 * @throws TaskCancellingError (`TASK_CANCELLING`), whose message ends with `advice`.
 */
export function requireNotCancelling(task: StoredTask | undefined, advice: string): void {
  if (task && isBeingRemoved(task)) throw beingRemoved(task.id);
  if (!task?.state || isFinal(task.state.state)) return;
  const { id, state, cancel } = task;
  if (!cancel && !isUndoing(state)) return;
  const what = isUndoing(state) ? "undoing its steps" : "being cancelled";
  throw new TaskCancellingError(id, `Task ${id} is ${what}, and accepts no request. ${advice}`);
}

/**
 * Checks the task that a call with a different input would join by its id. Throws if the task is
 * being cancelled, undone or removed, and otherwise warns that the call's input will not be used.
 */
export function requireOtherJoinable(
  store: Store,
  call: SpecRecord,
  task: StoredTask | undefined,
): void {
  requireNotCancelling(task, ID_ADVICE);
  if (!task) return;
  if (task.state?.state !== "cancelled") warnOfOtherInput(store, call, task.spec);
  else publish("etask:task:joined-cancelled", { id: task.id, name: task.spec.name });
}

const ID_ADVICE = "Enqueue the new input with another id.";

/**
 * Whether a call has another input than the stored task with its id. A different name is refused
 * elsewhere, and an equal `sequence` means that this very call has created the task.
 */
function isOtherRequest(spec: SpecRecord, existing: Entry | undefined): boolean {
  const stored = existing && readOr(existing, decodeSpec);
  if (!stored || stored.name !== spec.name || stored.sequence === spec.sequence) return false;
  // A task that has looped with `again()` no longer has its first input, so it cannot be compared.
  return loopRound(stored) === 1 && !isDeepStrictEqual(stored.input, spec.input);
}

/**
 * A quick test of whether the join might be refused, so that the whole task must be read. `reads`
 * are the entries that the enqueue has found: first the existing spec, and among the others the key
 * `removing/{id}`, if the task is being removed.
 */
export function mayRefuseJoin(spec: SpecRecord, reads: readonly (Entry | undefined)[]): boolean {
  return isRemoving(spec, reads) || isOtherRequest(spec, reads[0]);
}

function isRemoving({ id }: SpecRecord, reads: readonly (Entry | undefined)[]): boolean {
  return reads[0] !== undefined && reads.some((entry) => entry?.key === removingKey(id));
}

/** The error for a request whose id belongs to a task that is being removed. */
export function beingRemoved(id: string): TaskCancellingError {
  return new TaskCancellingError(id, `Task ${id} is being removed. Try again in a moment.`);
}

/**
 * Checks that a call whose id is taken may join that task. `reads` is as in {@link mayRefuseJoin}.
 *
 * @throws TaskCancellingError
 */
export async function requireJoinableById(
  store: Store,
  spec: SpecRecord,
  reads: readonly (Entry | undefined)[],
): Promise<void> {
  if (!mayRefuseJoin(spec, reads)) return;
  const task = await readTask(store, spec.id);
  if (task) requireOtherJoinable(store, spec, task);
  else if (isRemoving(spec, reads)) throw beingRemoved(spec.id);
}
