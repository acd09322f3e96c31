/** The promise that `createApp` returns. */

/** The promise of an app, which can be closed without awaiting it first. */
export interface AppPromise<App> extends Promise<App> {
  /** Closes the app like `app.close()`. An app that was never used is not opened for that. */
  close(): Promise<void>;
}

/**
 * The promise of an app that is opened by whoever needs it first: by `await`, or by a task of the
 * app. A failure is told to all who waited, and is then forgotten, so the next one tries again.
 */
export function promiseOnFirstUse<App>(
  open: () => Promise<App>,
  close: () => Promise<void>,
): AppPromise<App> {
  // Not a native promise, because `await` would then bypass our `then`.
  // biome-ignore lint/suspicious/noThenProperty: calling `then` opens the app.
  const members = { open: { value: open }, then: { value: openThen }, close: { value: close } };
  return Object.create(Promise.prototype, members);
}

/** Not a closure, because Terser 5 under webpack mixes up the variables of inlined closures. */
function openThen<App>(
  this: { open(): Promise<App> },
  ...given: Parameters<Promise<App>["then"]>
): Promise<unknown> {
  return this.open().then(...given);
}

/** Caches the promise of `open`. After a failure, the next call tries again. */
export function onceOpen<T>(open: () => Promise<T>): () => Promise<T> {
  let opening: Promise<T> | undefined;
  return () => {
    opening ??= open().catch((error: unknown) => {
      opening = undefined;
      throw error;
    });
    return opening;
  };
}
