/**
 * An enqueue whose id is taken normally joins the existing task. That is refused while the task is
 * being cancelled, undone or removed, because the new request would be lost with it.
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

/** @throws TaskCancellingError (`TASK_CANCELLING`), which ends with `advice`. */
export function requireNotCancelling(task: StoredTask | undefined, advice: string): void {
  if (task && isBeingRemoved(task)) throw beingRemoved(task.id);
  if (!task?.state || isFinal(task.state.state)) return;
  const { id, state, cancel } = task;
  if (!cancel && !isUndoing(state)) return;
  const what = isUndoing(state) ? "undoing its steps" : "being cancelled";
  throw new TaskCancellingError(id, `Task ${id} is ${what}, and accepts no request. ${advice}`);
}

/** Checks the task that a request with another input would join by its id. */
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

/** Whether a request differs from the stored spec with its id, and so is no mere repetition. */
function isOtherRequest(spec: SpecRecord, existing: Entry | undefined): boolean {
  const stored = existing && readOr(existing, decodeSpec);
  if (!stored || stored.name !== spec.name || stored.sequence === spec.sequence) return false;
  // A loop no longer has the input with which it was enqueued.
  return loopRound(stored) === 1 && !isDeepStrictEqual(stored.input, spec.input);
}

/** Whether the task with a request's id must be read before the request joins it. */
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

/** Checks a request whose enqueue was refused with these reads. @throws TaskCancellingError */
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
