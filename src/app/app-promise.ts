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
  // It has everything from `Promise` but the inside, or `await` would not ask its `then`.
  // biome-ignore lint/suspicious/noThenProperty: that it is called opens the app.
  const members = { open: { value: open }, then: { value: openThen }, close: { value: close } };
  return Object.create(Promise.prototype, members);
}

/** Not a closure: Terser 5 confuses the variables of those that it inlines, as webpack lets it. */
function openThen<App>(
  this: { open(): Promise<App> },
  ...given: Parameters<Promise<App>["then"]>
): Promise<unknown> {
  return this.open().then(...given);
}

/** Calls `open` once, until it has failed. */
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
