/**
 * Changes a task from outside its attempts, as for a cancel or an edit, with optimistic locking:
 * read the task, decide, commit if the task is still as it was read, and otherwise start again.
 */

import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { commitWith, type Extras } from "../../store/extras.ts";
import { del, type Guard, keyUnchanged, type Part } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { TaskEndedError, TaskNotFoundError, TaskRunningError } from "../failure.ts";
import { taskKey } from "../keys/keyspace.ts";
import { unusedKey } from "../keys/step-keys.ts";
import { readTask, type StoredTask, type TaskRecords } from "../read/task-reader.ts";
import { currentState } from "../records/current.ts";
import type { WaitingState } from "../records/state-record.ts";
import { revisionOfAnyCopy } from "./earlier-copy.ts";
import { type IfRevision, requireUnchanged } from "./if-revision.ts";
import { LoopHold } from "./loop-hold.ts";

/** Holds while the task's state is as it was read. */
export function stateAsRead(task: Pick<StoredTask, "id" | "stateRevision">): Guard {
  return keyUnchanged(taskKey(task.id, "state"), task.stateRevision);
}

/**
 * Guards that hold while a task, or what exists of it, is as it was read. Every commit that moves
 * or takes a waiting task writes its state, so the task's entry in the ready or due index is where
 * spec and state say.
 */
export function taskAsRead(task: StoredTask | TaskRecords): Guard[] {
  return [keyUnchanged(taskKey(task.id, "spec"), task.specRevision), stateAsRead(task)];
}

/** The decision about a task as it was read: a part to commit, or none. */
export interface Decision<T> {
  readonly part?: Part;
  /** The entry for the audit trail; see `actions.ts`. */
  readonly record?: Extras;
  /** Further guards and writes of the operation's caller. */
  readonly extras?: Extras | undefined;
  /** If there is no part: check that the read was not stale before answering (`isCurrent`). */
  readonly confirm?: boolean | undefined;
  /** The answer, once the part has been applied. */
  readonly answer: T;
}

/** An answer, and the revision at which it was true. */
export interface Decided<T> {
  readonly answer: T;
  readonly revision: Revision;
}

/**
 * Reads a task, lets `decide` create a part for it and commits that. Repeats this if the task has
 * changed meanwhile.
 *
 * @throws TaskNotFoundError (`TASK_NOT_FOUND`), ChangedSinceError (`CHANGED_SINCE`) when it has
 *   changed since `ifRevision`, and what `decide` throws.
 * @throws TaskRunningError (`TASK_RUNNING`) when the task changed during each of 200 tries.
 */
export async function changeTask<T>(
  store: Store,
  id: string,
  decide: (task: StoredTask) => Decision<T> | Promise<Decision<T>>,
  ifRevision: IfRevision = {},
): Promise<Decided<T>> {
  await using hold = new LoopHold(store, id);
  const change = async () => {
    const task = await readTask(store, id);
    if (!task) throw new TaskNotFoundError(id);
    const changedAt = Math.max(task.specRevision, task.stateRevision);
    const { state } = currentState(task.spec, task.state);
    requireUnchanged(ifRevision, `Task ${id}`, changedAt, `it has been ${state}`);
    const { part, answer, record, extras, confirm } = await decide(task);
    if (!part && confirm && !(await isCurrent(store, task))) return AGAIN;
    if (!part) return { answer, revision: task.readRevision };
    const [result] = await commitWith(store, [part], record, extras);
    const doubt = { builtAt: task.readRevision, command: `etask tasks get ${id}` };
    const revision = await revisionOfAnyCopy(store, part, result, doubt);
    if (revision !== undefined) return { answer, revision };
    // If the task loops with `again()` and keeps winning this race, this pauses the loop.
    await hold.lost(task.spec);
    return AGAIN;
  };
  const busy = `Task ${id} kept changing during the operation. Try again later.`;
  return await untilHeld(change, () => new TaskRunningError(busy));
}

/**
 * Whether a read shows the task as it is. Where reads can be stale, they may lack another process's
 * change. Only a commit rules that out; this one changes nothing.
 */
async function isCurrent(store: Store, task: StoredTask): Promise<boolean> {
  // A store whose watches are lossless never gives a stale read either.
  if (store.hasLosslessWatches) return true;
  const writes = [del(unusedKey(task.id))];
  const [result] = await store.commit([{ guards: taskAsRead(task), writes }]);
  return result?.applied === true;
}

/**
 * The state of a task that waits.
 *
 * @throws TaskRunningError (`TASK_RUNNING`) or TaskEndedError (`TASK_ENDED`) when it does not.
 */
export function requireWaiting({ spec, state }: StoredTask): WaitingState {
  const current = currentState(spec, state);
  if (current.state === "running") {
    throw new TaskRunningError(
      `Task ${spec.id} is running; only a waiting task can be edited. Nothing was changed.`,
    );
  }
  if (current.state === "scheduled" || current.state === "pending") return current;
  throw new TaskEndedError(
    `Task ${spec.id} has already ended (${current.state}); only a waiting task can be edited. ` +
      "Nothing was changed.",
  );
}
