/**
 * Follows one task for a task handle, and yields the whole task after each change.
 *
 * A task is stored as several keys. They are read once, kept up to date from a watch, and joined
 * into a task after each revision. If the watch loses its history, everything starts again, and the
 * changes in between are recovered by reads at past revisions.
 */

import { isDeepStrictEqual } from "node:util";
import { ignoreLostHistory } from "../coordination/until-keys.ts";
import type { Epoch } from "../store/epochs.ts";
import { readAfterLoss } from "../store/fresh-reads.ts";
import type { KeyRange } from "../store/range.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { TaskNotFoundError } from "../task/failure.ts";
import { TASK_KEYS_MAX, taskRange } from "../task/keys/keyspace.ts";
import { isBeingRemoved, joinTask, type StoredTask } from "../task/read/task-reader.ts";
import { isFinal } from "../task/records/state.ts";

interface WatchTaskOptions {
  readonly signal: AbortSignal | undefined;
  /** A revision at which the task is known to exist and not to have ended. */
  unfinishedAt(): Revision | undefined;
}

/** How far a task has been followed. The revision is void once lost writes end its epoch. */
interface Position {
  revision?: Revision | undefined;
  epoch?: Epoch | undefined;
}

/**
 * A task as it is now, and after each revision that changed it. Ends when `signal` aborts. If the
 * store's watch gives up, the missed changes are read, as far as the store still has them.
 *
 * @throws TaskNotFoundError (`TASK_NOT_FOUND`) when it does not exist or is removed meanwhile.
 */
export async function* watchTask(
  store: Store,
  id: string,
  options: WatchTaskOptions,
): AsyncGenerator<StoredTask, void> {
  let last: StoredTask | undefined;
  const position: Position = {};
  while (!options.signal?.aborted) {
    try {
      for await (const task of watchOnce(store, id, options, position)) {
        if (!task) continue;
        if (!last || !isUnchanged(last, task)) yield task;
        last = task;
      }
      return;
    } catch (error) {
      if (!(error instanceof HistoryLostError)) throw error;
    }
  }
}

/**
 * Whether a task is the same as the one yielded before. Equal revisions do not prove that: deleting
 * a key does not raise the task's revision, and a restored store may reuse revisions.
 */
function isUnchanged(before: StoredTask, now: StoredTask): boolean {
  if (before.revision !== now.revision) return false;
  return isDeepStrictEqual({ ...before, readRevision: 0 }, { ...now, readRevision: 0 });
}

/**
 * Yields the changes missed since `position`, the current task, and then each change from one
 * watch. An outdated state is yielded as `undefined`. Throws `HistoryLostError` when it must be
 * called again.
 */
async function* watchOnce(
  store: Store,
  id: string,
  { signal = new AbortController().signal, unfinishedAt }: WatchTaskOptions,
  position: Position,
): AsyncGenerator<StoredTask | undefined, void> {
  const range = taskRange(id);
  const epoch = store.epochs?.current;
  const throwIfHistoryLost = () => epoch?.ended.throwIfAborted();
  const read = () => store.range(range, { limit: TASK_KEYS_MAX });
  const { entries, revision: readRevision } = await readAfterLoss(store, read);
  const hasStoreGoneBack = position.epoch?.ended.aborted || readRevision < (position.revision ?? 0);
  if (hasStoreGoneBack) position.revision = undefined;
  position.epoch = epoch;
  const advanceTo = (revision: Revision, records: readonly Entry[]) => {
    throwIfHistoryLost();
    position.revision = revision;
    return taskToReport(id, joinTask(records, readRevision), revision < (unfinishedAt() ?? 0));
  };
  for (const revision of await missedRevisions(store, range, entries, position.revision)) {
    const options = { limit: TASK_KEYS_MAX, revision };
    const past = await store.range(range, options).catch(ignoreLostHistory);
    if (past) yield advanceTo(revision, past.entries);
  }
  yield advanceTo(readRevision, entries);
  throwIfHistoryLost();
  const records = new Map<string, Entry>(entries.map((entry) => [entry.key, entry]));
  for await (const { events } of store.watch(range, { after: readRevision, signal })) {
    for (const [index, event] of events.entries()) {
      if (event.type === "put") records.set(event.key, event.entry);
      else records.delete(event.key);
      const endsRevision = events[index + 1]?.modRevision !== event.modRevision;
      if (endsRevision) yield advanceTo(event.modRevision, [...records.values()]);
      throwIfHistoryLost();
    }
  }
}

/**
 * Throws if the task is gone. But the caller may know from another process that the task is
 * unfinished at a later revision. Then "gone" or "ended" is outdated, and the watch will deliver
 * its creation or retry.
 */
function taskToReport(id: string, task: StoredTask | undefined, isUnfinishedLater: boolean) {
  const isGone = !task || isBeingRemoved(task);
  const hasEnded = isGone || (task.state && isFinal(task.state.state));
  if (hasEnded && isUnfinishedLater) return undefined;
  if (isGone) throw new TaskNotFoundError(id);
  return task;
}

/**
 * Returns the revisions after `since` that wrote to the range, oldest first, except the newest,
 * which `present` already shows. It walks backwards, reading the range just before each write.
 */
async function missedRevisions(
  store: Store,
  range: KeyRange,
  present: readonly Entry[],
  since: Revision | undefined,
): Promise<Revision[]> {
  if (since === undefined) return [];
  const written: Revision[] = [];
  for (let at = lastWriteOf(present); at > since;) {
    written.push(at);
    const options = { limit: TASK_KEYS_MAX, revision: at - 1, keysOnly: true };
    const before = await store.range(range, options).catch(ignoreLostHistory);
    at = lastWriteOf(before?.entries ?? []);
  }
  return written.slice(1).reverse();
}

function lastWriteOf(entries: readonly Entry[]): Revision {
  return Math.max(0, ...entries.map(({ modRevision }) => modRevision));
}
