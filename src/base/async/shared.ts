/**
 * Wraps `act` so that concurrent callers share its runs, and only one run is active at a time.
 *
 * A caller never joins a run that has already begun, because its result could be stale. All callers
 * that arrive during a run share the next one, which starts when the current one has settled. So a
 * hundred calls during one slow read cause just one more read.
 */
export function shared<T>(act: () => Promise<T>): () => Promise<T> {
  let last: Promise<unknown> = Promise.resolve();
  let next: Promise<T> | undefined;
  return () => {
    if (next) return next;
    next = last.then(() => {
      next = undefined;
      return act();
    });
    last = next.catch(() => {});
    return next;
  };
}
