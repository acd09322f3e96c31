/**
 * The writer that `ctx.stream` returns. It validates each chunk, encodes it as JSON and passes it
 * to a {@link ChunkSink}. Workers use it, and so do runners, the threads and processes that run
 * isolated tasks.
 *
 * Handlers often do not await `write()`, so a rejected write (a refusal) must never crash the
 * process. Its promise is either tracked by `Refusals`, which fails the step or attempt if the
 * handler ignores it, or wrapped by `ignorable`, so that it matters only if it is awaited.
 */

import { onAbort } from "../../base/async/aborted.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { checkGetters } from "../../base/events/lost-getters.ts";
import { stringifyStored } from "../../base/non-finite.ts";
import { requireNoOptions, shown } from "../../base/values/options.ts";
import { NotJsonError, outputOf } from "../../base/values/payload.ts";
import type { StreamWriter } from "../../task/define/stream.ts";
import { AttemptStaleError } from "../../task/failure.ts";
import { ignorable, type Refusals } from "./refusals.ts";

const CHUNK_BYTES_MAX = 262_144;

/** Takes the chunks of one stream. */
export interface ChunkSink {
  /** Takes a chunk as JSON. Returns a promise if the writer must wait. */
  add(json: string): Promise<void> | undefined;
  /** Called when a pipe begins. Returns the signal that ends it. */
  beginPipe(): AbortSignal;
  /** The tracker of the step or handler that is writing; `undefined` if that has ended. */
  refusalTracker?(): Refusals | undefined;
}

/** Creates the writer of a stream. */
export function createStreamWriter<Value>(name: string, sink: ChunkSink): StreamWriter<Value> {
  const rules = { what: "chunk", of: `the stream ${name}`, bytesMax: CHUNK_BYTES_MAX };
  const encodeAndAdd = (value: unknown) => {
    if (value !== undefined) return sink.add(stringifyStored(outputOf(value, rules, checkGetters)));
    throw new NotJsonError(`A chunk of the stream ${name} is undefined. Skip it, or use null.`);
  };
  const write = (value: unknown) => {
    try {
      // The wait for the buffer rejects only if the step or attempt has ended or has lost its task.
      // Then nothing is left to fail.
      const writable = encodeAndAdd(value);
      return writable && ignorable(writable);
    } catch (error) {
      const refused = Promise.reject(error);
      const tracker = sink.refusalTracker?.();
      return tracker ? tracker.trackRefusal(refused) : ignorable(refused);
    }
  };
  return {
    write: (value) => write(value) ?? Promise.resolve(),
    pipe: async (source, ...extra: []) => {
      requireNoOptions("pipe", extra);
      const signal = sink.beginPipe();
      return drain(iteratorOf(source), write, signal);
    },
  };
}

/** Rejects a write that comes after its step or attempt has ended. */
export function refuseLateWrite(name: string, signal?: AbortSignal): Promise<never> {
  const text = `The stream ${name} was written after its step or attempt had ended.`;
  return Promise.reject(signal?.reason ?? new AttemptStaleError(text));
}

/** An iterator over the source of a pipe, whose `return` stops the source even during a read. */
function iteratorOf<Value>(value: unknown): AsyncIterator<Value> {
  const source = Object(value);
  // The iterator of a ReadableStream cannot cancel it while a read is pending.
  if (typeof source.getReader === "function") {
    const reader = source.getReader();
    return { next: () => reader.read(), return: (reason) => reader.cancel(reason) };
  }
  if (typeof source[Symbol.asyncIterator] !== "function") {
    const got = value instanceof Promise ? "a promise. Await it first" : shown(value);
    throw new InvalidOptionsError(`pipe takes an async iterable or a ReadableStream; got ${got}.`);
  }
  const iterator = source[Symbol.asyncIterator]();
  const stop = () => {
    // The iterator of a Node.js stream cannot stop it during a read either, so destroy it.
    if (typeof source.pipe === "function") source.destroy?.();
    return iterator.return?.();
  };
  return { next: () => iterator.next(), return: stop };
}

/** Writes all values of `source` and returns them. An abort or an error stops the source. */
async function drain<Value>(
  source: AsyncIterator<Value>,
  write: (value: Value) => Promise<void> | undefined,
  signal: AbortSignal,
): Promise<Value[]> {
  const copy = async () => {
    const values: Value[] = [];
    while (!signal.aborted) {
      const next = await source.next();
      if (next.done || signal.aborted) break;
      values.push(next.value);
      await write(next.value);
    }
    return values;
  };
  let removeListener = () => {};
  try {
    return await new Promise((resolve, reject) => {
      removeListener = onAbort(signal, (reason) => {
        // This registers `reason`, so that a pipe which nobody awaits does not crash the process.
        void ignorable(Promise.reject(reason));
        reject(reason);
      });
      copy().then(resolve, reject);
    });
  } catch (error) {
    // Not awaited: a generator's `return` waits for its pending `next`, which may never end.
    (async () => source.return?.(error))().catch(() => {});
    throw error;
  } finally {
    removeListener();
  }
}
