/** Follows the records of one task. */

import { isDeepStrictEqual } from "node:util";
import { ignoreLostHistory } from "../coordination/until-keys.ts";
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
  openAt(): Revision | undefined;
}

/** How far a task has been followed. A revision means nothing once its epoch has `ended`. */
interface Position {
  revision?: Revision | undefined;
  ended?: AbortSignal | undefined;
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
  position: Position,
): AsyncGenerator<StoredTask, void> {
  const range = taskRange(id);
  const ended = store.epochs?.current.ended;
  const read = () => store.range(range, { limit: TASK_KEYS_MAX });
  const { entries, revision: after } = await readAfterLoss(store, read);
  // The store has gone back in time.
  if (position.ended?.aborted || after < (position.revision ?? 0)) position.revision = undefined;
  position.ended = ended;
  function* taskAt(revision: Revision, records: readonly Entry[]): Generator<StoredTask> {
    ended?.throwIfAborted();
    position.revision = revision;
    const task = joinTask(records, after);
    const isGone = !task || isBeingRemoved(task);
    const hasEnded = isGone || (task.state && isFinal(task.state.state));
    // `openAt` may be another process's. The watch then delivers the creation or the retry.
    if (hasEnded && revision < (openAt() ?? 0)) return;
    if (isGone) throw new TaskNotFoundError(id);
    yield task;
  }
  for (const revision of await missedRevisions(store, range, entries, position.revision)) {
    const options = { limit: TASK_KEYS_MAX, revision };
    const past = await store.range(range, options).catch(ignoreLostHistory);
    if (past) yield* taskAt(revision, past.entries);
  }
  yield* taskAt(after, entries);
  ended?.throwIfAborted();
  const known = new Map<string, Entry>(entries.map((entry) => [entry.key, entry]));
  for await (const { events } of store.watch(range, { after, signal })) {
    for (const [index, event] of events.entries()) {
      if (event.type === "put") known.set(event.key, event.entry);
      else known.delete(event.key);
      const isLast = events[index + 1]?.modRevision !== event.modRevision;
      if (isLast) yield* taskAt(event.modRevision, [...known.values()]);
      ended?.throwIfAborted();
    }
  }
}

/** The revisions after `since` that wrote in a range before its `present` entries, oldest first. */
async function missedRevisions(
  store: Store,
  range: KeyRange,
  present: readonly Entry[],
  since: Revision | undefined,
): Promise<Revision[]> {
  if (since === undefined) return [];
  const written: Revision[] = [];
  for (let at = lastWriteOf(present); at > since; ) {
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
