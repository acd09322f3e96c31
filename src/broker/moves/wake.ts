import type { Clock } from "../../base/time/clock.ts";
import type { Store } from "../../store/store.ts";
import { changeTask, taskAsRead } from "../../task/changes/change.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { currentState, generationOf } from "../../task/records/current.ts";
import { amended } from "../../task/records/next-state.ts";
import { isFinal } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { wakeWrites } from "./parent-update.ts";

/** What became of a {@link wake}. `later`: the task is awake now, and may sleep again. */
export type Woken = "woken" | "later" | "over";

/**
 * Wakes a task that sleeps on its steps, for a handler that then stays awake for `awakeMs`. Does
 * nothing if the task has another generation by now.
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
    const isOther = generationOf(state) !== generation || isFinal(state.state);
    // Another branch, or another attempt, has asked for more.
    if (isOther || (state.awakeMs ?? 0) >= awakeMs) return { answer: "over" };
    if (!state.asleep) return { answer: "later" };
    const writes = wakeWrites(amended(state, { awakeMs }), state.asleep, clock.now());
    const part = { guards: taskAsRead(task), writes, witness: taskKey(id, "state") };
    return { part, answer: "woken" };
  });
  return answer;
}

/** Wakes a task if it is still in the sleep with which that attempt ended. Throws like `wake`. */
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
