/** Makes an event's cancel or signal for one page of tasks. Repeating it changes nothing. */
import { isEtaskError } from "../../base/errors.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { IdSource } from "../../base/time/ids.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import type { Store } from "../../store/store.ts";
import type { TagCall } from "../../task/define/checked-send.ts";
import { type FoundTask, isSameRun } from "../../task/query/tagged-tasks.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { cancelTask } from "../moves/cancel.ts";
import { sendSignal } from "../moves/signal.ts";

/** Concurrent changes share commits. */
const CHANGES_AT_ONCE = 64;

/** One call of a send. */
export interface Reach {
  readonly store: Store;
  readonly clock: Clock;
  readonly nextSequence: IdSource;
  readonly event: string;
  readonly call: TagCall;
  /** Is the same in each try of the send, and in no other send that has this call's `key`. */
  readonly sendId: string;
}

/** Calls `onReached` for each task that had not ended. */
export async function reachTasks(
  reach: Reach,
  tasks: readonly FoundTask[],
  onReached: (id: string) => void,
): Promise<void> {
  const act = async (task: FoundTask, store: Store) => {
    if (await reachTask({ ...reach, store }, task).catch(falseIfGone)) onReached(task.id);
  };
  // A workflow comes before its children, so that it cannot react to their change.
  const byDepth = Map.groupBy(tasks, ({ id }) => id.split("/").length);
  for (const [, group] of [...byDepth].sort(([one], [other]) => one - other)) {
    await readBounded(reach.store, group, act, CHANGES_AT_ONCE);
  }
}

async function reachTask(reach: Reach, found: FoundTask): Promise<boolean> {
  const { store, clock, nextSequence, event, call, sendId } = reach;
  const isMeant = (task: StoredTask) => isSameRun(found, task);
  if (call.op === "cancel") {
    const options = { reason: `Event ${event}` };
    return (await cancelTask(store, { clock }, found.id, options, isMeant)).outcome !== "ended";
  }
  const id = `${sendId}/${call.key}`;
  const signal = { name: call.signal, value: call.value, id, byEvent: true } as const;
  await sendSignal(store, clock, nextSequence, found.id, signal, { isMeant });
  return true;
}

function falseIfGone(error: unknown): false {
  const code = isEtaskError(error) && error.code;
  if (code === "TASK_NOT_FOUND" || code === "TASK_ENDED") return false;
  throw error;
}
