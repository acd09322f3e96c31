/** Maps the items of `source`. Unlike a generator's, its `return` waits for no pending `next`. */
export function mapIterable<In, Out>(
  source: AsyncIterable<In>,
  map: (item: In) => Out,
): AsyncIterable<Out> {
  return {
    [Symbol.asyncIterator]() {
      const iterator = source[Symbol.asyncIterator]();
      const step = (result: IteratorResult<In>): IteratorResult<Out> =>
        result.done ? { done: true, value: undefined } : { done: false, value: map(result.value) };
      return {
        next: async () => step(await iterator.next()),
        return: async () => {
          await iterator.return?.();
          return { done: true, value: undefined };
        },
      };
    },
  };
}
