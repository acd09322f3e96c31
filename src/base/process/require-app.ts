import { InvalidOptionsError } from "../errors.ts";
import { shown } from "../values/options.ts";

/**
 * Checks an `app` argument by duck typing, for entry points that do not import the app.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) unless it is an app, of any copy of etask.
 */
export function requireApp(what: string, app: unknown): void {
  if (typeof Object(app).registry?.find === "function") return;
  if (isPromise(app)) {
    throw new InvalidOptionsError(
      `${what} needs an open app, not a promise: await createApp() first.`,
    );
  }
  throw new InvalidOptionsError(
    `${what} needs the app from createApp() as its first argument; got ${shown(app)}.`,
  );
}

/**
 * For entry points that accept an app or the promise of one. Returns a function that awaits the app
 * and checks it. The promise of `createApp()` opens the app when it is awaited, and tries again
 * after a failure. `what` names the entry point in errors.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `app` is an app or a promise.
 */
export function appOnUse<App>(what: string, app: App | Promise<App>): () => Promise<App> {
  if (!isPromise(app)) requireApp(what, app);
  return async () => {
    const open = await app;
    requireApp(what, open);
    return open;
  };
}

function isPromise(value: unknown): boolean {
  return typeof Object(value).then === "function";
}
