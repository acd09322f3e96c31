/**
 * The dashboard's router. It looks only at the end of the path, so the dashboard can be mounted
 * anywhere. `api/NOUN.VERB` runs an operation of the HTTP API, `api/act` an action of the web UI,
 * and `api/NAME` reads a view (the data of one screen). `api/follow` and `api/stream` send
 * server-sent events. `assets/FILE` is a static file, and any other path gets the HTML page.
 *
 * Every request first passes the application's `authorize`, which yields the `visitor`: a user and
 * their rights.
 */
import type { App } from "../app/app.ts";
import { fieldsOf, onlyReads } from "../app/operations/operation.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { publish } from "../base/events/events.ts";
import { systemClock as clock } from "../base/time/clock.ts";
import { requireInteger } from "../base/values/options.ts";
import { VERSION } from "../base/version.ts";
import { type Acted, type DashboardSession, RIGHTS } from "../client/contract.ts";
import { TaskNotFoundError } from "../task/failure.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { locateTask, notFound } from "../task/read/locate-task.ts";
import { readTask } from "../task/read/task-reader.ts";
import { viewOf } from "../task/read/view.ts";
import { type Authorize, requireRight, type Visitor, visitorOf } from "./access.ts";
import { parseAct, performAct } from "./acts/act.ts";
import { assetAnswer, readPage } from "./assets.ts";
import { PAGE_COOKIE, requireSameOrigin } from "./csrf.ts";
import { followViews } from "./followed-views.ts";
import { EventConnections, type LiveSource, shortLived, streamLifetimeMs } from "./live.ts";
import { openApiDocument } from "./openapi.ts";
import { operationNamed, type Requester, requireQueueKnown, runOperation } from "./operate.ts";
import { chunkCheck } from "./redaction.ts";
import { Forbidden, NotFound, refusedWith } from "./refusal.ts";
import { readBody } from "./request-body.ts";
import { cursorIn, openFrames, streamFrames } from "./stream-frames.ts";
import type { ViewCache, ViewRequest } from "./view-cache.ts";
import { VIEWS } from "./views/views.ts";

const STREAMS_MAX = 200;
const FOLLOWED_VIEWS_MAX = 10;
/** Most operations in progress. It is high because many of them only wait for a task. */
const OPERATIONS_MAX = 10_000;
const IDS_PUBLISHED = 20;

type Receipt = { readonly id: string; readonly enqueued?: string };

/** Answers all requests to a dashboard. */
export class Responder {
  readonly #app: App;
  readonly #views: ViewCache;
  readonly #authorize: Authorize<unknown>;
  readonly #label: string | undefined;
  readonly #connections = new EventConnections(STREAMS_MAX, clock, () =>
    tooMany("live connections. Close some of its tabs, or reload later."),
  );
  #operations = 0;

  constructor(
    app: App,
    viewer: ViewCache,
    authorize: Authorize<unknown>,
    label: string | undefined,
  ) {
    this.#app = app;
    this.#views = viewer;
    this.#authorize = authorize;
    this.#label = label;
  }

  /**
   * Answers one request, and never rejects. `serverRequest` is the framework's, for `authorize`.
   * With `isCutOnClose`, event streams are cut when the server closes, and so may stay open longer.
   */
  async answer(request: Request, serverRequest: unknown, isCutOnClose: boolean): Promise<Response> {
    try {
      const granted = await this.#authorize(request, serverRequest);
      if (granted instanceof Response) return granted;
      return await this.#route(request, visitorOf(granted), isCutOnClose);
    } catch (error) {
      // The client has gone, which is no fault of the server.
      if (request.signal.aborted && error === request.signal.reason) return json("{}", 499);
      return failedAnswer(error);
    }
  }

  async #route(request: Request, visitor: Visitor, isCutOnClose: boolean): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    const [, folder, name = ""] = /\/(api|assets)\/([^/]+)$/.exec(pathname) ?? [];
    if (folder === "assets") return asset(name, request);
    if (folder !== "api") return page();
    if (name === "act") return json(JSON.stringify(await this.#act(request, visitor)));
    if (name === "openapi.json") return json(JSON.stringify(openApiDocument()));
    if (name.includes(".")) return this.#operate(name, request, visitor);
    if (name === "session") return json(JSON.stringify(await this.#session(visitor)));
    if (name === "stream") return this.#stream(request, visitor, isCutOnClose);
    if (name === "follow") return this.#follow(searchParams, visitor, isCutOnClose);
    const view = viewRequestOf(name, searchParams, visitor);
    return json((await this.#views.read(view, request.signal)).text);
  }

  /**
   * Streams all views that a browser tab shows over one connection, because browsers allow few
   * connections per server. Each `look` parameter is a view's name with its query.
   */
  #follow(params: URLSearchParams, visitor: Visitor, isCutOnClose: boolean): Promise<Response> {
    const views = params.getAll("look");
    if (views.length === 0 || views.length > FOLLOWED_VIEWS_MAX) {
      throw new InvalidOptionsError(
        `look must be given 1 to ${FOLLOWED_VIEWS_MAX} times, such as look=overview; got ${views.length}.`,
      );
    }
    const maxAgeMs = Number(params.get("maxAgeMs") ?? Number.MAX_SAFE_INTEGER);
    const readAfter =
      clock.monotonic() - requireInteger("maxAgeMs", maxAgeMs, 0, Number.MAX_SAFE_INTEGER);
    const read = (name: string, query: URLSearchParams, signal: AbortSignal) =>
      this.#views.follow(viewRequestOf(name, query, visitor), signal, readAfter);
    const ms = params.has("poll") ? 0 : streamLifetimeMs(isCutOnClose);
    const options = { clock, ms, sendsAges: params.has("ages") };
    const source: LiveSource = (signal) => followViews(views, read, { ...options, signal });
    return this.#connections.serve(async () => source, isCutOnClose);
  }

  async #stream(request: Request, visitor: Visitor, isCutOnClose: boolean): Promise<Response> {
    requireRight(visitor, "payloads");
    const query = new URL(request.url).searchParams;
    const found = await locateTask(this.#app.services, query.get("id") ?? "", readTask);
    const { id, value: task } = found;
    if (!task) throw notFound(found);
    const frames = streamFrames(this.#app, {
      id,
      name: query.get("name") ?? "",
      after: cursorIn(request),
      follow: !query.has("poll"),
      checkTask: ({ value: { createRevision } }) => {
        if (createRevision !== task.createRevision) throw new TaskNotFoundError(id);
      },
      checkChunk: chunkCheck(this.#views.redactionFor(visitor), viewOf(task), (child) =>
        this.#app.tasks.get(child),
      ),
    });
    const source = shortLived(frames, clock, streamLifetimeMs(isCutOnClose));
    return this.#connections.serve(() => openFrames(source, request, reportError), isCutOnClose);
  }

  async #session(visitor: Visitor): Promise<DashboardSession> {
    requireRight(visitor, "read");
    const { rights, user } = visitor;
    const app = this.#app;
    return {
      user,
      label: this.#label,
      version: VERSION,
      rights: RIGHTS.filter((right) => rights.has(right)),
      store: (app.store.url?.split(":")[0]?.replace("etcds", "etcd") ?? "memory") as "etcd",
      tasks: app.registry.names,
      revision: await currentRevision(app.checkedStore),
      now: new Date(clock.now()).toISOString(),
    };
  }

  async #act(request: Request, visitor: Visitor): Promise<Acted> {
    requireSameOrigin(request, { needsEtaskHeader: true });
    if (visitor.rights.size === 0) throw new Forbidden("You have read-only access.");
    const { payloadBytesMax } = this.#app.services;
    const act = parseAct(await readBody(request, ["dryRun", "revision"], payloadBytesMax));
    const acted = await performAct(this.#requester(visitor), act);
    if ("dryRun" in act && act.dryRun === true) return acted;
    const { done: count, ids } = acted;
    publish("etask:dashboard:acted", { user: visitor.user, action: act.action, count, ids });
    return acted;
  }

  async #operate(name: string, request: Request, visitor: Visitor): Promise<Response> {
    const operation = operationNamed(name);
    requireSameOrigin(request);
    requireRight(visitor, operation.right);
    if (this.#operations >= OPERATIONS_MAX) return tooMany("requests under way. Try again later.");
    this.#operations += 1;
    try {
      const { payloadBytesMax } = this.#app.services;
      const input = await readBody(request, Object.keys(fieldsOf(operation)), payloadBytesMax);
      const given = Object(input);
      if (operation.right === "enqueue") await requireQueueKnown(this.#app, given);
      const requester = { ...this.#requester(visitor), signal: request.signal };
      const result = Object(await runOperation(requester, name, input));
      if (!onlyReads(operation) && !given.dryRun) {
        const ids = changedIdsOf(result, given);
        const done = { count: ids.length, ids: ids.slice(0, IDS_PUBLISHED) };
        publish("etask:dashboard:acted", { user: visitor.user, action: name, ...done });
      }
      return json(JSON.stringify(result));
    } finally {
      this.#operations -= 1;
    }
  }

  #requester(visitor: Visitor): Requester {
    return { app: this.#app, visitor, ...this.#views.redactionFor(visitor) };
  }
}

/**
 * What an operation has changed, for the event. A bulk change returns `ids`, a bulk enqueue
 * `items`, and a change of one task its `id`. Anything else, such as a queue, is named in the
 * input. An enqueue that has joined a task has changed nothing.
 */
function changedIdsOf(
  result: { ids?: string[]; items?: Receipt[] } & Partial<Receipt>,
  input: { name?: string; queue: string },
): string[] {
  if (result.enqueued === "joined") return [];
  const itemIds = result.items?.filter(({ enqueued }) => enqueued !== "joined").map(({ id }) => id);
  return result.ids ?? itemIds ?? [result.id ?? input.name ?? input.queue];
}

/** The answer to a request that failed. */
export function failedAnswer(error: unknown): Response {
  const { status, ...body } = reportError(error);
  return json(JSON.stringify(body), status);
}

/** Logs an unexpected error, and returns what the client is told. */
function reportError(error: unknown) {
  const { status, body } = refusedWith(error);
  if (status === 500) publish("etask:loop:failed", { loop: "dashboard", error });
  return { status, ...body };
}

function viewRequestOf(name: string, query: URLSearchParams, visitor: Visitor): ViewRequest {
  const view = Object.hasOwn(VIEWS, name) ? VIEWS[name] : undefined;
  if (!view) throw new NotFound(`There is no api/${name}.`);
  requireRight(visitor, view.right);
  return { name, view, query, visitor };
}

function tooMany(what: string): Response {
  const message = `This dashboard has too many ${what}`;
  return json(JSON.stringify({ code: "TOO_MANY", message }), 429);
}

async function page(): Promise<Response> {
  const { body, policy } = await readPage();
  return new Response(body, {
    headers: {
      "content-type": "text/html; charset=utf-8",
      "content-security-policy": policy,
      "referrer-policy": "no-referrer",
      "cache-control": "no-cache",
      "set-cookie": `${PAGE_COOKIE}; SameSite=Strict; HttpOnly`,
      ...NO_SNIFF,
    },
  });
}

async function asset(name: string, request: Request): Promise<Response> {
  // The names of assets contain a hash of their content.
  const headers = { "cache-control": "max-age=31536000, immutable", ...NO_SNIFF };
  const found = await assetAnswer(name, request.headers, headers);
  if (!found) throw new NotFound(`There is no assets/${name}.`);
  return found;
}

function json(body: string, status = 200): Response {
  const headers = { "content-type": "application/json", "cache-control": "no-store", ...NO_SNIFF };
  return new Response(body, { status, headers });
}

const NO_SNIFF: Readonly<Record<string, string>> = { "x-content-type-options": "nosniff" };
