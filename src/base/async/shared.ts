/**
 * Lets callers share runs of `act`, one run at a time. Each caller gets a run that begins after its
 * call, so the result is as fresh as that of a run of its own.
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
