/** What has arrived at the near end, and what comes after it. */
interface Arrival<T> {
  readonly result: Promise<IteratorResult<T>>;
  readonly next: () => Promise<Arrival<T>>;
}

/**
 * What `source` yields, each piece after its own `travel`: pieces are under way at the same time,
 * as on a connection, and arrive in order when all travel for the same time.
 */
export async function* onTheWay<T>(
  source: AsyncIterable<T>,
  travel: () => Promise<void>,
): AsyncGenerator<T, void> {
  const pieces = source[Symbol.asyncIterator]();
  const pull = async (): Promise<Arrival<T>> => {
    const piece = pieces.next();
    const ended = await piece.then(
      ({ done }) => done === true,
      () => true,
    );
    const result = travel().then(() => piece);
    // Whoever reads meets the error; until then nobody does.
    result.catch(() => {});
    const next = ended ? undefined : pull();
    return { result, next: () => next ?? Promise.reject(new Error("The source has ended.")) };
  };
  try {
    for (let arrival = await pull(); ; arrival = await arrival.next()) {
      const { done, value } = await arrival.result;
      if (done === true) return;
      yield value;
    }
  } finally {
    await pieces.return?.();
  }
}
