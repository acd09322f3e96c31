import { onAbort } from "../../../base/aborted.ts";

/**
 * Yields the values of a source until `signal` aborts. Then it throws the reason immediately,
 * however long the next value takes. Closes the source then, and when the caller wants no more
 * values.
 */
export async function* untilAborted<T>(
  source: Iterable<T> | AsyncIterable<T>,
  signal: AbortSignal,
): AsyncGenerator<T, void> {
  const all = Symbol.asyncIterator in source ? source[Symbol.asyncIterator]() : awaited(source);
  let isOpen = true;
  let stop = (_reason: unknown) => {};
  const close = async () => {
    if (!isOpen) return;
    isOpen = false;
    try {
      await all.return?.();
    } catch {
      // The reason for closing matters more than this error.
    }
  };
  const forget = onAbort(signal, (reason) => {
    stop(reason);
    close();
  });
  try {
    for (;;) {
      signal.throwIfAborted();
      const next = await new Promise<IteratorResult<T, void>>((resolve, reject) => {
        stop = reject;
        all.next().then(resolve, (error) => {
          isOpen = false;
          reject(error);
        });
      });
      isOpen &&= next.done !== true;
      if (next.done) return;
      yield next.value;
    }
  } finally {
    forget();
    await close();
  }
}

async function* awaited<T>(source: Iterable<T>): AsyncGenerator<T, void> {
  yield* source;
}
