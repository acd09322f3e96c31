/** What `ctx.stream` returns, the same in a worker and in a runner. */
import { onAbort } from "../../base/async/aborted.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { checkGetters } from "../../base/events/lost-getters.ts";
import { requireNoOptions, shown } from "../../base/values/options.ts";
import { NotJsonError, outputOf } from "../../base/values/payload.ts";
import type { StreamWriter } from "../../task/define/stream.ts";
import { AttemptStaleError } from "../../task/failure.ts";
import { harmless, type Refusals } from "./refusals.ts";

const CHUNK_BYTES_MAX = 262_144;

/** Takes the chunks of one stream. */
export interface ChunkSink {
  /** Takes a chunk as JSON. Returns a promise if the writer must wait. */
  add(json: string): Promise<void> | undefined;
  /** Called when a pipe begins. Returns the signal that ends it. */
  pipes(): AbortSignal;
  /** The refusals of the work that is writing; `undefined` if that has ended. */
  refusals?(): Refusals | undefined;
}

/** Creates the writer of a stream. */
export function createStreamWriter<Value>(name: string, sink: ChunkSink): StreamWriter<Value> {
  const rules = { what: "chunk", of: `the stream ${name}`, bytesMax: CHUNK_BYTES_MAX };
  const add = (value: unknown) => {
    if (value !== undefined) return sink.add(JSON.stringify(outputOf(value, rules, checkGetters)));
    throw new NotJsonError(`A chunk of the stream ${name} is undefined. Skip it, or use null.`);
  };
  const write = (value: unknown) => {
    try {
      // A wait fails only if the work has ended, or has lost its task.
      const writable = add(value);
      return writable && harmless(writable);
    } catch (error) {
      const refused = Promise.reject(error);
      return sink.refusals?.()?.follow(refused) ?? harmless(refused);
    }
  };
  return {
    write: (value) => write(value) ?? Promise.resolve(),
    pipe: async (source, ...extra: []) => {
      requireNoOptions("pipe", extra);
      const signal = sink.pipes();
      return drain(iteratorOf(source), write, signal);
    },
  };
}

/** Rejects a write whose work has ended. */
export function refuseLateWrite(name: string, signal?: AbortSignal): Promise<never> {
  const text = `The stream ${name} was written after its step or attempt had ended.`;
  return Promise.reject(signal?.reason ?? new AttemptStaleError(text));
}

function iteratorOf<Value>(given: unknown): AsyncIterator<Value> {
  const source = Object(given);
  // The iterator of a ReadableStream cannot cancel it while a read is pending.
  if (typeof source.getReader === "function") {
    const reader = source.getReader();
    return { next: () => reader.read(), return: (reason) => reader.cancel(reason) };
  }
  if (typeof source[Symbol.asyncIterator] !== "function") {
    const got = given instanceof Promise ? "a promise. Await it first" : shown(given);
    throw new InvalidOptionsError(`pipe takes an async iterable or a ReadableStream; got ${got}.`);
  }
  const iterator = source[Symbol.asyncIterator]();
  const stop = () => {
    // The same holds for a stream of Node.js.
    if (typeof source.pipe === "function") source.destroy?.();
    return iterator.return?.();
  };
  return { next: () => iterator.next(), return: stop };
}

async function drain<Value>(
  source: AsyncIterator<Value>,
  add: (value: Value) => Promise<void> | undefined,
  signal: AbortSignal,
): Promise<Value[]> {
  const copy = async () => {
    const values: Value[] = [];
    while (!signal.aborted) {
      const next = await source.next();
      if (next.done || signal.aborted) break;
      values.push(next.value);
      await add(next.value);
    }
    return values;
  };
  let forget = () => {};
  try {
    return await new Promise((resolve, reject) => {
      forget = onAbort(signal, (reason) => {
        // As with a late write, this error has no effect unless the pipe is awaited.
        void harmless(Promise.reject(reason));
        reject(reason);
      });
      copy().then(resolve, reject);
    });
  } catch (error) {
    // Not awaited: a generator returns only after its pending step.
    (async () => source.return?.(error))().catch(() => {});
    throw error;
  } finally {
    forget();
  }
}
