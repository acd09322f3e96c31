/**
 * Implements `app.tasks.followLog`, which follows a task's log like `tail -f`.
 *
 * It reads the stored lines, watches the log's keys, and reads the new lines after each change.
 * When the task ends, it reads once more and stops.
 *
 * An *epoch* is a period in which the store has lost no writes; a restore or a lossy failover ends
 * it. Lines that were already yielded may then be gone, and their numbers reused. So in a new epoch
 * the log is read again from the start, and lines are recognized by number and time.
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
  const found = await locateTask(deps, givenId, logRevision, locateSignal).catch(
    (error: unknown) => {
      if (error !== signal?.reason) throw error;
    },
  );
  if (!found) return;
  const { id } = found;
  let watchAfter: Revision | undefined = found.value;
  let last: LogLine | undefined;
  let epoch = store.epochs?.current;
  const newLines = async function* (): AsyncGenerator<LogLine, void> {
    const isSameEpoch = !epoch?.ended.aborted;
    const current = store.epochs?.current;
    const page = await readLog(store, id, { after: isSameEpoch ? (last?.line ?? after) : after });
    // The store lost writes during the read, so the result cannot be trusted.
    if (current?.ended.aborted) return yield* newLines();
    epoch = current;
    const isSeen = ({ line, at }: LogLine) => last && line <= last.line && at <= last.at;
    const seen = page.lines.filter(isSeen);
    // Continue after the last yielded line that has survived the loss.
    if (!isSameEpoch) last = seen.at(-1);
    for (const line of page.lines.slice(seen.length)) {
      last = line;
      yield line;
    }
  };
  const ended = new AbortController();
  const stop = new AbortController();
  const removeAbortListener = signal && onAbort(signal, () => stop.abort());
  const taskEnd = waiters.wait(id, undefined, stop.signal, watchAfter).finally(() => ended.abort());
  // A failed wait also ends the loop, and its error is handled below.
  taskEnd.catch(() => {});
  try {
    while (!ended.signal.aborted) {
      // The loop repeats only if the watch lost its history; then it needs a new start revision.
      watchAfter ??= await readAfterLoss(store, () => logRevision(store, id));
      const changes = changesOf(store, id, watchAfter, ended.signal);
      watchAfter = undefined;
      for await (const _change of changes) yield* newLines();
    }
    if (!signal?.aborted) await taskEnd;
    yield* newLines();
  } finally {
    removeAbortListener?.();
    stop.abort();
  }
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
  const ended = store.epochs?.current.ended;
  yield;
  if (ended?.aborted) return;
  try {
    for await (const _batch of watchChanges(store, logRange(id), { after, signal })) yield;
  } catch (error) {
    if (!(error instanceof HistoryLostError)) throw error;
  }
}
