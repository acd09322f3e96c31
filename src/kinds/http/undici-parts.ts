/**
 * Assembles the parts of the HTTP library undici that etask needs from the package's internal
 * files.
 *
 * undici's main file must never be loaded, for two reasons. It installs a global dispatcher that
 * cannot be removed, and that the application's own `fetch` would then use. And Bun replaces the
 * module "undici" with its own, which ignores dispatchers. A minor release of undici may move its
 * internal files, so package.json accepts only patch releases.
 */
import type * as Package from "undici";

type Classes = Pick<typeof Package, "Agent" | "EnvHttpProxyAgent" | "buildConnector" | "errors">;

type RequestOptions = Omit<Package.Dispatcher.RequestOptions, "origin" | "path"> & {
  readonly dispatcher: Package.Dispatcher;
};

/** Keeps undici from offering HTTP/2. Which failures are retried is decided for HTTP/1.1. */
export const HTTP_1 = { allowH2: false } as const;

/** The exports of undici that etask uses. Every request names its dispatcher. */
export interface Undici extends Classes {
  request(url: URL | string, options: RequestOptions): Promise<Package.Dispatcher.ResponseData>;
}

interface Parts extends Classes {
  readonly Dispatcher: typeof Package.Dispatcher;
  /** The methods of dispatchers, such as `request` and `connect`. */
  readonly api: object;
}

/** Joins the parts as undici's main file does. */
export function joinUndici({ Dispatcher, api, ...classes }: Parts): Undici {
  // Adds the methods only if they are missing: the application may have loaded and wrapped them.
  if (!Object.hasOwn(Dispatcher.prototype, "request")) Object.assign(Dispatcher.prototype, api);
  return {
    ...classes,
    request(url, { dispatcher, ...options }) {
      const { origin, pathname, search } = new URL(url);
      return dispatcher.request({ ...options, origin, path: pathname + search });
    },
  };
}

/** The same as `undici.ts`, from the installed package instead of a bundle's copy. */
export function requireUndici(load: NodeJS.Require): Undici {
  return joinUndici({
    api: load("undici/lib/api/index.js"),
    buildConnector: load("undici/lib/core/connect.js"),
    errors: load("undici/lib/core/errors.js"),
    Agent: load("undici/lib/dispatcher/agent.js"),
    Dispatcher: load("undici/lib/dispatcher/dispatcher.js"),
    EnvHttpProxyAgent: load("undici/lib/dispatcher/env-http-proxy-agent.js"),
  });
}
