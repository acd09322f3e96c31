/**
 * Wakes a sleeping workflow although none of the events that it waits for has happened.
 *
 * A worker puts a workflow to sleep when its handler seems to wait only for steps. But the handler
 * may have a branch that is still doing I/O, and that requests a step later. The worker then calls
 * {@link wake}, so that the workflow is replayed and stays awake for longer. A stopping worker
 * cannot wait to see that, and calls {@link wakeAfter} (`worker/run/abandoned-handlers.ts`).
 */

import type { Clock } from "../../base/time/clock.ts";
import type { Store } from "../../store/store.ts";
import { changeTask, taskAsRead } from "../../task/changes/change.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { currentState, generationOf } from "../../task/records/current.ts";
import { amended } from "../../task/records/next-state.ts";
import { isFinal } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { wakeWrites } from "./parent-update.ts";

/** `later`: the task is not asleep now, so try again later. `over`: nothing is left to do. */
export type Woken = "woken" | "later" | "over";

/**
 * Wakes a sleeping task, and records that its handler is to stay awake for `awakeMs`. Does nothing
 * if the task has ended or has another `generation`, as after a manual retry.
 *
 * @throws TaskNotFoundError (`TASK_NOT_FOUND`) and what the store throws.
 */
export async function wake(
  store: Store,
  clock: Clock,
  id: string,
  { generation, awakeMs }: { readonly generation: number; readonly awakeMs: number },
): Promise<Woken> {
  const { answer } = await changeTask<Woken>(store, id, (task) => {
    const state = currentState(task.spec, task.state);
    const isRunOver = generationOf(state) !== generation || isFinal(state.state);
    // Another branch or attempt may have asked for at least as much time already.
    if (isRunOver || (state.awakeMs ?? 0) >= awakeMs) return { answer: "over" };
    if (!state.asleep) return { answer: "later" };
    const writes = wakeWrites(amended(state, { awakeMs }), state.asleep, clock.now());
    const part = { guards: taskAsRead(task), writes, witness: taskKey(id, "state") };
    return { part, answer: "woken" };
  });
  return answer;
}

/**
 * Wakes a task if it is still in the sleep that ended a particular attempt: the one that `worker`
 * took at `takenAt`. Throws like {@link wake}.
 */
export async function wakeAfter(
  store: Store,
  clock: Clock,
  id: string,
  { worker, takenAt }: { readonly [Field in "worker" | "takenAt"]: StateRecord[Field] },
): Promise<void> {
  await changeTask<void>(store, id, (task) => {
    const { state } = task;
    if (!state?.asleep || state.worker !== worker || state.takenAt !== takenAt) {
      return { answer: undefined };
    }
    const writes = wakeWrites(state, state.asleep, clock.now());
    const part = { guards: taskAsRead(task), writes, witness: taskKey(id, "state") };
    return { part, answer: undefined };
  });
}
