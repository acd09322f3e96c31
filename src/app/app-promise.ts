/**
 * The lazy promise that `createApp` returns. Unless the app has schedules, its store is opened only
 * when the promise is first awaited, or one of the app's tasks is used. So a module can export an
 * app without needing a store when it is loaded.
 */

/** The promise of an app, which can be closed without awaiting it first. */
export interface AppPromise<App> extends Promise<App> {
  /** Closes the app like `app.close()`. An app that was never used is not opened for that. */
  close(): Promise<void>;
}

/**
 * Creates a promise that calls `open` each time it is awaited. The caller wraps the opening in
 * {@link onceOpen}, so all who wait share one try, and after a failure the next `await` tries
 * again.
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

/**
 * The `then` of the lazy promise. It is not a closure, because Terser 5 under webpack mixes up the
 * variables of inlined closures.
 */
function openThen<App>(
  this: { open(): Promise<App> },
  ...args: Parameters<Promise<App>["then"]>
): Promise<unknown> {
  return this.open().then(...args);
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
