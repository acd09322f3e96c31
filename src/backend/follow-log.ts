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
 * The lines of a task's log after line number `after` and then new ones, until the task has ended
 * or `signal` aborts. Lines that were dropped before they could be read are missing, which shows in
 * the numbers. After a failover or restore it goes on with the lines that replace the lost ones,
 * whose numbers may repeat.
 */
export async function* followLog(
  deps: LocateDeps<PlainStore> & { readonly waiters: Waiters },
  givenId: string,
  { after, signal }: { readonly after: number; readonly signal?: AbortSignal | undefined },
): AsyncGenerator<LogLine, void> {
  const { store, waiters } = deps;
  const wait = signal ?? new AbortController().signal;
  const found = await locateTask(deps, givenId, logRevision, wait).catch((error: unknown) => {
    if (error !== signal?.reason) throw error;
  });
  if (!found) return;
  const { id } = found;
  let from: Revision | undefined = found.value;
  let last: LogLine | undefined;
  let epoch = store.epochs?.current;
  const newLines = async function* (): AsyncGenerator<LogLine, void> {
    const isSameEpoch = !epoch?.ended.aborted;
    const current = store.epochs?.current;
    const page = await readLog(store, id, { after: isSameEpoch ? (last?.line ?? after) : after });
    if (current?.ended.aborted) return yield* newLines();
    epoch = current;
    const isSeen = ({ line, at }: LogLine) => last && line <= last.line && at <= last.at;
    const seen = page.lines.filter(isSeen);
    if (!isSameEpoch) last = seen.at(-1);
    for (const line of page.lines.slice(seen.length)) {
      last = line;
      yield line;
    }
  };
  const ended = new AbortController();
  const stop = new AbortController();
  const forget = signal && onAbort(signal, () => stop.abort());
  const end = waiters.wait(id, undefined, stop.signal, from).finally(() => ended.abort());
  // A failed wait also ends the loop, and its error is handled below.
  end.catch(() => {});
  try {
    while (!ended.signal.aborted) {
      from ??= await readAfterLoss(store, () => logRevision(store, id));
      const changes = changesOf(store, id, from, ended.signal);
      from = undefined;
      for await (const _change of changes) yield* newLines();
    }
    if (!signal?.aborted) await end;
    yield* newLines();
  } finally {
    forget?.();
    stop.abort();
  }
}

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
