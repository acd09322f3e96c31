/**
 * Answers for Kubernetes, Prometheus and KEDA: `/livez`, `/readyz`, `/metrics`, `/scale?queue=`.
 *
 * ```ts
 * import { serveProbe } from "etask/probe";
 *
 * await using probe = await serveProbe(app, { port: 9464 });
 * ```
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import type { App } from "../app/app.ts";
import { requireApp } from "../base/process/require-app.ts";
import { systemClock } from "../base/time/clock.ts";
import { requireNoOptions } from "../base/values/options.ts";
import { Answers } from "./answers.ts";
import { headersFor, refusal } from "./http.ts";

export { type ProbeAddress, type ProbeServer, serveProbe } from "./serve-probe.ts";

/** Answers within your own server, under any path. Counts until it is disposed of. */
export interface Probe extends Disposable {
  /** For `node:http`, Express and others: `createServer(probe.node)`. */
  readonly node: (request: IncomingMessage, response: ServerResponse) => Promise<void>;
  /** For Hono, Next and others that use `fetch` requests and responses. */
  readonly fetch: (request: Request) => Promise<Response>;
}

/**
 * Answers within your own server. It cannot answer while a handler blocks this thread; {@link
 * serveProbe} can.
 */
export function createProbe(app: App, ...extra: []): Probe {
  requireNoOptions("createProbe", extra);
  requireApp("createProbe", app);
  const answers = new Answers(app, systemClock);
  return {
    node: async ({ method, url = "/" }, response) => {
      const { status, type, body } = refusal(method) ?? (await answers.to(url));
      response.writeHead(status, headersFor(type)).end(body);
    },
    fetch: async ({ method, url }) => {
      const { status, type, body } = refusal(method) ?? (await answers.to(url));
      return new Response(method === "HEAD" ? null : body, { status, headers: headersFor(type) });
    },
    [Symbol.dispose]: () => answers[Symbol.dispose](),
  };
}
