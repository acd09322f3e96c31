/**
 * Implements `app.tasks.followLog`, which follows a task's log like `tail -f`. It reads the stored
 * lines, watches the log's keys, and reads the new lines after each change. When the task ends, it
 * reads once more and stops.
 */

import { onAbort } from "../base/async/aborted.ts";
import { watchChanges } from "../coordination/heartbeats.ts";
import { readAfterLoss } from "../store/fresh-reads.ts";
import type { Revision, Store } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import type { PlainStore } from "../store/views.ts";
import { type LogLine, readLog } from "../task/attempts/log.ts";
import { logRange } from "../task/keys/log-keys.ts";
import { type LocateDeps, locateTask } from "../task/read/locate-task.ts";
import type { Waiters } from "./waiters.ts";

/**
 * Yields the lines of a task's log after line number `after`, and then each new line, until the
 * task has ended or `signal` aborts. Lines that were dropped before they could be read show as a
 * gap in the numbers. After a failover or restore, line numbers may repeat.
 */
export async function* followLog(
  deps: LocateDeps<PlainStore> & { readonly waiters: Waiters },
  givenId: string,
  { after, signal }: { readonly after: number; readonly signal?: AbortSignal | undefined },
): AsyncGenerator<LogLine, void> {
  const { store, waiters } = deps;
  const locateSignal = signal ?? new AbortController().signal;
  const ignoreAbort = (error: unknown) => {
    if (error !== signal?.reason) throw error;
  };
  const found = await locateTask(deps, givenId, logRevision, locateSignal).catch(ignoreAbort);
  if (!found) return;
  const { id } = found;
  const newLines = createLineReader(store, id, after);
  const waitIsOver = new AbortController();
  const stopWaiting = new AbortController();
  const removeAbortListener = signal && onAbort(signal, () => stopWaiting.abort());
  const taskEnd = waiters
    .wait(id, undefined, stopWaiting.signal, found.value)
    .finally(() => waitIsOver.abort());
  // A failed wait also ends the loop, and its error is thrown below.
  taskEnd.catch(() => {});
  try {
    // The loop repeats only if the watch has lost its history, and needs a new start revision.
    for (let isFirst = true; !waitIsOver.signal.aborted; isFirst = false) {
      const start = isFirst
        ? found.value
        : await readAfterLoss(store, () => logRevision(store, id));
      for await (const _change of changesOf(store, id, start, waitIsOver.signal)) yield* newLines();
    }
    if (!signal?.aborted) await taskEnd;
    yield* newLines();
  } finally {
    removeAbortListener?.();
    stopWaiting.abort();
  }
}

/**
 * Returns a function that yields the lines which its earlier calls have not yielded.
 *
 * A restore or a lossy failover ends the store's epoch. Lines that were yielded may then be gone,
 * and their numbers reused. So the log is read again from `after`, and lines are recognized by
 * number and time.
 */
function createLineReader(store: PlainStore, id: string, after: number) {
  let last: LogLine | undefined;
  let epochOfLast = store.epochs?.current;
  const wasYielded = ({ line, at }: LogLine) => last && line <= last.line && at <= last.at;
  return async function* newLines(): AsyncGenerator<LogLine, void> {
    const isAfterLoss = epochOfLast?.ended.aborted;
    const epochOfRead = store.epochs?.current;
    const page = await readLog(store, id, { after: isAfterLoss ? after : (last?.line ?? after) });
    // The store lost writes during the read, so the result cannot be trusted.
    if (epochOfRead?.ended.aborted) return yield* newLines();
    epochOfLast = epochOfRead;
    const oldLines = page.lines.filter(wasYielded);
    if (isAfterLoss) last = oldLines.at(-1);
    for (const line of page.lines.slice(oldLines.length)) {
      last = line;
      yield line;
    }
  };
}

/** Returns the store's current revision, by the cheapest possible read of the log. */
async function logRevision(store: Store, id: string): Promise<Revision> {
  return (await store.range(logRange(id), { limit: 1, keysOnly: true })).revision;
}

/** Yields at once and after each change of the log, until `signal` aborts or history is lost. */
async function* changesOf(
  store: Store,
  id: string,
  after: Revision,
  signal: AbortSignal,
): AsyncGenerator<void> {
  const epoch = store.epochs?.current;
  yield;
  if (epoch?.ended.aborted) return;
  try {
    for await (const _batch of watchChanges(store, logRange(id), { after, signal })) yield;
  } catch (error) {
    if (!(error instanceof HistoryLostError)) throw error;
  }
}
