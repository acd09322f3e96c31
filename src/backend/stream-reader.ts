/**
 * Implements the `for await` loop over one stream of a task. It validates the arguments, finds the
 * task, and runs a `StreamPass`, which does the reading.
 *
 * After a failover or restore that lost writes, it starts a new pass from the last yielded cursor,
 * as any other process would, and that pass checks the cursor against the store.
 */
import { onAbort } from "../base/async/aborted.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { requireBoolean, requireKnownKeys, shown } from "../base/values/options.ts";
import type { Revision } from "../store/store.ts";
import { requireStreamName, type StreamOptions, type StreamReader } from "../task/define/stream.ts";
import { TaskNotFoundError } from "../task/failure.ts";
import { streamsPrefix } from "../task/keys/stream-keys.ts";
import { type LocateDeps, type Located, locateTask, notFound } from "../task/read/locate-task.ts";
import { readTask, type StoredTask } from "../task/read/task-reader.ts";
import type { FinalState } from "../task/records/state.ts";
import { ShownTask } from "../task/steps/shown-tasks.ts";
import { readStreamHead } from "../task/steps/stream-records.ts";
import { StreamCursor, startOverError } from "./stream-cursor.ts";
import { retryRead, type StreamEvents, StreamPass, type StreamReaderDeps } from "./stream-pass.ts";

/** A stale read can make a valid cursor look lost, so the check is tried this often. */
const CURSOR_CHECKS_MAX = 3;

/**
 * Wraps `read` as the public `StreamReader`. Each loop over it validates the arguments and calls
 * `read` anew. An abort ends the loop without an error.
 */
export function readerOfEvents<Value>(
  stream: unknown,
  options: StreamOptions,
  read: (name: string) => StreamEvents,
): StreamReader<Value> {
  const reader = {
    ended: undefined as FinalState | undefined,
    async *[Symbol.asyncIterator]() {
      requireKnownKeys("stream", options, ["after", "follow", "signal"]);
      const { signal, follow = true } = options;
      requireBoolean("follow", follow);
      if (signal !== undefined && typeof Object(signal).addEventListener !== "function") {
        throw new InvalidOptionsError(`signal must be an AbortSignal; got ${shown(signal)}.`);
      }
      const name = requireStreamName(stream);
      reader.ended = undefined;
      try {
        reader.ended = yield* read(name);
      } catch (error) {
        if (!signal?.aborted) throw error;
      }
    },
  };
  return reader as StreamReader<Value>;
}

/**
 * Yields a stream's events; the arguments must be validated already. Throws when `signal` aborts.
 * `onOpen` gets the task before the first event, and may refuse the read by throwing.
 */
export async function* streamEvents(
  deps: StreamReaderDeps,
  id: string,
  name: string,
  { after, signal, follow = true }: StreamOptions,
  onOpen?: (found: Located<StoredTask>) => void,
): StreamEvents {
  const { store, runtime } = deps.streams;
  const resume = { cursor: after };
  let createRevision: Revision | undefined;
  // This repeats only if the store loses writes, or to check again a cursor that seems lost.
  for (let cursorChecks = 1; ;) {
    let cursor: StreamCursor | undefined;
    const epochEnd = store.epochs?.current.ended;
    const stop = new AbortController();
    const listeners = [signal, epochEnd].map((each) => each && onAbort(each, () => stop.abort()));
    try {
      const find = () => locateTask({ store, clock: runtime.clock }, id, readTask, stop.signal);
      const found = await retryRead(deps, stop.signal, find);
      const task = found.value;
      if (!task) throw new TaskNotFoundError(id);
      const isRecreated = createRevision !== undefined && createRevision !== task.createRevision;
      if (isRecreated && resume.cursor !== undefined) {
        throw startOverError(`Task ${id} was lost in a failover or restore, and created again.`);
      }
      createRevision = task.createRevision;
      cursor = new StreamCursor(task, name, resume.cursor);
      const pass = new StreamPass(deps, task, name, cursor, stop.signal);
      await pass.begin(cursor.newestOffset);
      onOpen?.({ ...found, value: task });
      const finalState = yield* pass.events(follow, resume);
      epochEnd?.throwIfAborted();
      return finalState;
    } catch (error) {
      const mayCheckAgain = cursor?.isLost && cursorChecks < CURSOR_CHECKS_MAX;
      if (signal?.aborted || !(epochEnd?.aborted || mayCheckAgain)) throw error;
      cursorChecks = epochEnd?.aborted ? 1 : cursorChecks + 1;
    } finally {
      for (const removeListener of listeners) removeListener?.();
      stop.abort();
    }
  }
}

/** The names of a task's streams, also those of included children. @throws TaskNotFoundError */
export async function readStreamNames(deps: LocateDeps, id: string): Promise<string[]> {
  const found = await locateTask(deps, id, readTask);
  if (!found.value) throw notFound(found);
  const prefix = streamsPrefix(found.id, found.value.createRevision);
  const head = await readStreamHead(deps.store, prefix);
  if (!head?.shows) return Object.keys(head?.floors ?? {}).sort();
  const task = new ShownTask(found.id, found.value);
  await task.refresh((read) => read(deps.store));
  return task.names.sort();
}
