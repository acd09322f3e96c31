/**
 * Turns the inputs that a handler passes to `ctx.map` into one checked input per child task.
 *
 * To "take" an input is to copy it as JSON and check its size; the task's schema, if any, validates
 * it afterwards. An array without promises is taken at the call, so later changes to it have no
 * effect. Any other iterable (a "source"), such as a generator or a query, is read only when the
 * inputs are to be stored. With the option `chunk`, several inputs are grouped into one list per
 * task.
 */

import { onAbort } from "../../../base/async/aborted.ts";
import type { BytesMax } from "../../../base/values/payload.ts";
import { type TakenInput, takeChunk, takeInput } from "../../../task/define/taken-input.ts";
import type { RegisteredTask } from "../../../task/define/task.ts";

/** The settings for taking a map's inputs. */
export interface Taking {
  readonly task: RegisteredTask;
  /** The number of inputs that each task gets as a list; `undefined` if each gets a single one. */
  readonly chunk: number | undefined;
  readonly bytesMax: BytesMax;
}

/** Iterates over the inputs from an index on. `signal` stops the reading of a source. */
export type GivenInputs = (first: number, signal?: AbortSignal) => AsyncGenerator<TakenInput, void>;

/** Takes the input or chunk at an index. */
type Take = (given: never, index: number) => ReturnType<typeof takeInput>;

/** Number of tasks for a list; `undefined` for other iterables. */
export function countOf(inputs: unknown, chunk = 1): number | undefined {
  return isList(inputs) ? Math.ceil(inputs.length / chunk) : undefined;
}

/** Takes an array's inputs now, or prepares to read a source. Returns an iterator factory. */
export function takeInputs(
  inputs: Iterable<unknown> | AsyncIterable<unknown>,
  { task, chunk, bytesMax }: Taking,
): GivenInputs {
  const take: Take =
    chunk === undefined
      ? (given, index) => takeInput(task, given, bytesMax, `[${index}]`)
      : (given, index) => takeChunk(task, given, bytesMax, `[${index}]`);
  if (isList(inputs)) {
    const all = chunk === undefined ? inputs : listsOf(inputs, chunk);
    const taken = Array.from(all, (given, index) => take(given as never, index));
    return (first) => checked(taken.slice(first));
  }
  return (first, signal) => {
    const read = untilAborted(inputs, signal as AbortSignal);
    return checked(takenLater(chunk === undefined ? read : chunksOf(read, chunk), take, first));
  };
}

/** A list that contains promises is read like a source, which awaits each of them. */
function isList(inputs: unknown): inputs is readonly unknown[] {
  return Array.isArray(inputs) && !inputs.some((input) => input instanceof Promise);
}

/** Yields the taken inputs. One that has a schema comes as a function, which validates it. */
async function* checked(
  all: Iterable<ReturnType<typeof takeInput>> | AsyncIterable<ReturnType<typeof takeInput>>,
): AsyncGenerator<TakenInput, void> {
  for await (const taken of all) yield typeof taken === "function" ? await taken() : taken;
}

/** Takes the values of a source as they come, skipping those before the index `first`. */
async function* takenLater(source: AsyncIterable<unknown>, take: Take, first: number) {
  let index = 0;
  for await (const given of source) {
    if (index >= first) yield take(given as never, index);
    index += 1;
  }
}

function* listsOf(inputs: readonly unknown[], size: number): Generator<readonly unknown[], void> {
  for (let from = 0; from < inputs.length; from += size) yield inputs.slice(from, from + size);
}

async function* chunksOf(inputs: AsyncIterable<unknown>, size: number) {
  let chunk: unknown[] = [];
  for await (const input of inputs) {
    if (chunk.push(input) < size) continue;
    yield chunk;
    chunk = [];
  }
  if (chunk.length > 0) yield chunk;
}

/**
 * Yields the values of a source until `signal` aborts. Then it throws the reason immediately,
 * however long the next value takes. The source is closed on an abort, and when the caller stops
 * iterating.
 */
async function* untilAborted<T>(
  source: Iterable<T> | AsyncIterable<T>,
  signal: AbortSignal,
): AsyncGenerator<T, void> {
  const iterator =
    Symbol.asyncIterator in source ? source[Symbol.asyncIterator]() : awaited(source);
  let isOpen = true;
  let rejectPending = (_reason: unknown) => {};
  const close = async () => {
    if (!isOpen) return;
    isOpen = false;
    try {
      await iterator.return?.();
    } catch {
      // The reason for closing matters more than this error.
    }
  };
  const removeListener = onAbort(signal, (reason) => {
    rejectPending(reason);
    close();
  });
  try {
    for (;;) {
      signal.throwIfAborted();
      const next = await new Promise<IteratorResult<T, void>>((resolve, reject) => {
        rejectPending = reject;
        iterator.next().then(resolve, (error) => {
          isOpen = false;
          reject(error);
        });
      });
      isOpen &&= next.done !== true;
      if (next.done) return;
      yield next.value;
    }
  } finally {
    removeListener();
    await close();
  }
}

async function* awaited<T>(source: Iterable<T>): AsyncGenerator<T, void> {
  yield* source;
}
