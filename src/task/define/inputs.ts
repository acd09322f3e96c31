/**
 * Helpers for `delayMany`, which takes its inputs as an array or as any other iterable. An array is
 * validated completely before anything is written. Any other iterable, called a {@link Source}, is
 * enqueued while it is read, so that it need not fit into memory.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { DEFAULT_QUEUE } from "../keys/names.ts";
import type { DelayOptions } from "./enqueue-options.ts";
import type { EnqueuedKind } from "./enqueuer.ts";

/** The options of all tasks of a `delayMany`, or a function that returns those of each. */
export type OptionsOfEach<In> = DelayOptions | ((input: In, index: number) => DelayOptions);

/** An iterable whose inputs are read one by one. The type of `length` excludes arrays. */
export type Source<In> = (Iterable<In> | AsyncIterable<In>) & { readonly length?: undefined };

/** Whether the inputs are an iterable. A string does not count. */
export function isSource(inputs: unknown): boolean {
  if (typeof inputs !== "object" || inputs === null) return false;
  return Symbol.iterator in inputs || Symbol.asyncIterator in inputs;
}

/** The name and queue to report for a `delayMany` before any of its inputs has been read. */
export function nameAndQueueOf(
  { name, queue = DEFAULT_QUEUE }: { readonly name: string; readonly queue?: string | undefined },
  options: OptionsOfEach<never> | undefined,
): EnqueuedKind {
  const queueOfCall = typeof options === "function" ? undefined : options?.queue;
  return { name, queue: queueOfCall ?? queue };
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) when a task of an iterable has a transaction. */
export function refuseTransaction(given: { readonly tx?: unknown } | undefined): void {
  if (given?.tx === undefined) return;
  throw new InvalidOptionsError("tx cannot be used with an iterable. Pass an array of inputs.");
}

/** Maps a list lazily. */
export function* mapLazily<In, To>(
  inputs: readonly In[],
  convert: (input: In, index: number) => To,
): Generator<To, void> {
  for (let index = 0; index < inputs.length; index += 1) yield convert(inputs[index] as In, index);
}

/** Maps a synchronous or asynchronous iterable lazily. */
export async function* mapAsyncLazily<In, To>(
  inputs: Iterable<In> | AsyncIterable<In>,
  convert: (input: In, index: number) => To | Promise<To>,
): AsyncGenerator<To, void> {
  let index = 0;
  for await (const input of inputs) {
    yield convert(input, index);
    index += 1;
  }
}
