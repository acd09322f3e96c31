/**
 * Turns the inputs that a handler passes to `ctx.map` into one checked input per child task. With
 * the option `chunk`, that is a list of several inputs.
 *
 * `takeInput` copies an input as JSON and checks its size; the task's schema, if any, validates it
 * afterwards. An array without promises is copied at the call, so later changes to it have no
 * effect. Any other iterable (a source), such as a generator or a query, is read only when the
 * inputs are to be stored.
 */

import { onAbort } from "../../../base/async/aborted.ts";
import type { BytesMax } from "../../../base/values/payload.ts";
import { type TakenInput, takeChunk, takeInput } from "../../../task/define/taken-input.ts";
import type { RegisteredTask } from "../../../task/define/task.ts";

/** Iterates over the inputs from an index on. `signal` stops the reading of a source. */
export type GivenInputs = (first: number, signal?: AbortSignal) => AsyncGenerator<TakenInput, void>;

/** A copied input. If the task has a schema, it is a function that validates the copy. */
type Copy = ReturnType<typeof takeInput>;

/** Copies the input or chunk at an index. */
type Take = (input: never, index: number) => Copy;

/** Number of tasks for a list; `undefined` for other iterables. */
export function countOf(inputs: unknown, chunk = 1): number | undefined {
  return isList(inputs) ? Math.ceil(inputs.length / chunk) : undefined;
}

/** Takes an array's inputs now, or prepares to read a source. Returns an iterator factory. */
export function takeInputs(
  inputs: Iterable<unknown> | AsyncIterable<unknown>,
  task: RegisteredTask,
  chunk: number | undefined,
  bytesMax: BytesMax,
): GivenInputs {
  const takeOne = chunk === undefined ? takeInput : takeChunk;
  const take: Take = (input, index) => takeOne(task, input, bytesMax, `[${index}]`);
  if (isList(inputs)) {
    const all = chunk === undefined ? inputs : listsOf(inputs, chunk);
    const taken = Array.from(all, (input, index) => take(input as never, index));
    return (first) => validated(taken.slice(first));
  }
  return (first, signal) => {
    const read = untilAborted(inputs, signal as AbortSignal);
    return validated(takenLater(chunk === undefined ? read : chunksOf(read, chunk), take, first));
  };
}

/** A list that contains promises is read like a source, which awaits each of them. */
function isList(inputs: unknown): inputs is readonly unknown[] {
  return Array.isArray(inputs) && !inputs.some((input) => input instanceof Promise);
}

async function* validated(all: Iterable<Copy> | AsyncIterable<Copy>) {
  for await (const taken of all) yield typeof taken === "function" ? await taken() : taken;
}

/** Takes the values of a source as they come, skipping those before the index `first`. */
async function* takenLater(source: AsyncIterable<unknown>, take: Take, first: number) {
  let index = 0;
  for await (const input of source) {
    if (index >= first) yield take(input as never, index);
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
 * Yields the values of a source. When `signal` aborts, it throws at once, however long the next
 * value takes. The source is closed then, and when the caller stops iterating.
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
