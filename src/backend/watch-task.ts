/** Follows the records of one task. */
import { isDeepStrictEqual } from "node:util";
import type { Entry, Revision, Store } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { TaskNotFoundError } from "../task/failure.ts";
import { TASK_KEYS_MAX, taskRange } from "../task/keys/keyspace.ts";
import { isBeingRemoved, joinTask, type StoredTask } from "../task/read/task-reader.ts";
import { isFinal } from "../task/records/state.ts";

interface WatchTaskOptions {
  readonly signal: AbortSignal | undefined;
  /** A revision at which the task is known to exist and not to have ended. */
  openAt(): Revision | undefined;
}

/**
 * A task as it is now, and after each revision that changed it. Ends when `signal` aborts. If
 * history is lost, it continues with the task as it is then, if that differs.
 *
 * @throws TaskNotFoundError (`TASK_NOT_FOUND`) when it does not exist or is removed meanwhile.
 */
export async function* watchTask(
  store: Store,
  id: string,
  options: WatchTaskOptions,
): AsyncGenerator<StoredTask, void> {
  let last: StoredTask | undefined;
  while (!options.signal?.aborted) {
    try {
      for await (const task of watchOnce(store, id, options)) {
        if (!last || !isUnchanged(last, task)) yield task;
        last = task;
      }
      return;
    } catch (error) {
      if (!(error instanceof HistoryLostError)) throw error;
    }
  }
}

/** A deleted record leaves no revision, and a restore may use one again. */
function isUnchanged(before: StoredTask, now: StoredTask): boolean {
  if (before.revision !== now.revision) return false;
  return isDeepStrictEqual({ ...before, readRevision: 0 }, { ...now, readRevision: 0 });
}

async function* watchOnce(
  store: Store,
  id: string,
  { signal = new AbortController().signal, openAt }: WatchTaskOptions,
): AsyncGenerator<StoredTask, void> {
  const range = taskRange(id);
  const ended = store.epochs?.current.ended;
  const { entries, revision: after } = await store.range(range, { limit: TASK_KEYS_MAX });
  const known = new Map<string, Entry>(entries.map((entry) => [entry.key, entry]));
  function* taskAt(revision: Revision): Generator<StoredTask> {
    const task = joinTask([...known.values()], after);
    const isGone = !task || isBeingRemoved(task);
    const isOver = isGone || (task.state && isFinal(task.state.state));
    // After a stale read, the watch delivers the creation or the retry.
    if (isOver && revision < (openAt() ?? 0)) return;
    if (isGone) throw new TaskNotFoundError(id);
    yield task;
  }
  yield* taskAt(after);
  ended?.throwIfAborted();
  for await (const { events } of store.watch(range, { after, signal })) {
    for (const [index, event] of events.entries()) {
      if (event.type === "put") known.set(event.key, event.entry);
      else known.delete(event.key);
      if (events[index + 1]?.modRevision !== event.modRevision) yield* taskAt(event.modRevision);
      ended?.throwIfAborted();
    }
  }
}
