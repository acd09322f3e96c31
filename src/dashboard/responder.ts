/**
 * The dashboard's router. It looks only at the end of the path, so the dashboard can be mounted
 * anywhere. `api/NOUN.VERB` runs an operation of the HTTP API, `api/act` an action of the web UI,
 * and `api/NAME` reads a view (the data of one screen). `api/follow` and `api/stream` send
 * server-sent events. `assets/FILE` is a static file, and any other path gets the HTML page.
 *
 * Every request first passes the application's `authorize`, which yields the `visitor`: a user and
 * their rights. Changes are accepted only from the dashboard's own page or from programs. Other
 * sites cannot send such requests, so neither a session nor a CSRF token is needed.
 */
import type { App } from "../app/app.ts";
import { fieldsOf, onlyReads } from "../app/operations/operation.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { publish } from "../base/events/events.ts";
import { systemClock as clock } from "../base/time/clock.ts";
import { VERSION } from "../base/version.ts";
import { type Acted, type DashboardSession, RIGHTS } from "../client/contract.ts";
import { TaskNotFoundError } from "../task/failure.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { locateTask, notFound } from "../task/read/locate-task.ts";
import { readTask } from "../task/read/task-reader.ts";
import { viewOf } from "../task/read/view.ts";
import { type Authorize, requireRight, type Visitor, visitorOf } from "./access.ts";
import { actIn, performAct } from "./acts/act.ts";
import { assetAnswer, readPage } from "./assets.ts";
import { EventConnections, type LiveSource, lifeMs, liveAnswers, shortLived } from "./live.ts";
import { openApiDocument } from "./openapi.ts";
import { operate, operationNamed, type Requester, requireQueueKnown } from "./operate.ts";
import { chunkCheck } from "./redaction.ts";
import { Forbidden, NotFound, refusedWith } from "./refusal.ts";
import { readBody } from "./request-body.ts";
import { cursorIn, openFrames, streamFrames } from "./stream-frames.ts";
import type { Viewed, Viewer, ViewRequest } from "./viewer.ts";
import { VIEWS } from "./views/views.ts";

const STREAMS_MAX = 200;
const FOLLOWED_VIEWS_MAX = 10;
/** Most operations in progress. It is high because many of them only wait for a task. */
const OPERATIONS_MAX = 10_000;
const IDS_PUBLISHED = 20;

/** Answers all requests to a dashboard. */
export class Responder {
  readonly #app: App;
  readonly #viewer: Viewer;
  readonly #authorize: Authorize<unknown>;
  readonly #label: string | undefined;
  readonly #connections = new EventConnections(STREAMS_MAX, clock, () =>
    tooMany("live connections. Close some of its tabs, or reload later."),
  );
  #operations = 0;

  constructor(app: App, viewer: Viewer, authorize: Authorize<unknown>, label: string | undefined) {
    this.#app = app;
    this.#viewer = viewer;
    this.#authorize = authorize;
    this.#label = label;
  }

  /**
   * Answers one request, and never rejects. `own` is the framework's request, for `authorize`.
   * `isWatched` is true if event streams are cut when the server closes, so that they may stay open
   * longer.
   */
  async answer(request: Request, own: unknown, isWatched: boolean): Promise<Response> {
    try {
      const granted = await this.#authorize(request, own);
      if (granted instanceof Response) return granted;
      return await this.#route(request, visitorOf(granted), isWatched);
    } catch (error) {
      // The client has gone, which is no fault of the server.
      if (request.signal.aborted && error === request.signal.reason) return json("{}", 499);
      return failedAnswer(error);
    }
  }

  async #route(request: Request, visitor: Visitor, isWatched: boolean): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    const [, folder, name = ""] = /\/(api|assets)\/([^/]+)$/.exec(pathname) ?? [];
    if (folder === "assets") return asset(name, request);
    if (folder !== "api") return page();
    if (name === "act") return json(JSON.stringify(await this.#act(request, visitor)));
    if (name === "openapi.json") return json(JSON.stringify(openApiDocument()));
    if (name.includes(".")) return this.#operate(name, request, visitor);
    if (name === "session") return json(JSON.stringify(await this.#session(visitor)));
    if (name === "stream") return this.#stream(request, visitor, isWatched);
    if (name === "follow") return this.#follow(searchParams, visitor, isWatched);
    const viewed = await this.#viewer.look(queryOf(name, searchParams, visitor), request.signal);
    return json(viewed.text);
  }

  /**
   * Streams all views that a browser tab shows over one connection, because browsers allow few
   * connections per server. Each `look` parameter is a view's name with its query.
   */
  #follow(params: URLSearchParams, visitor: Visitor, isWatched: boolean): Promise<Response> {
    const asked = params.getAll("look");
    if (asked.length === 0 || asked.length > FOLLOWED_VIEWS_MAX) {
      throw new InvalidOptionsError(
        `look must be given 1 to ${FOLLOWED_VIEWS_MAX} times, such as look=overview; got ${asked.length}.`,
      );
    }
    const looks = asked.map((text) => {
      const [name = "", query] = text.split(/\?(.*)/s, 2);
      const given = new URLSearchParams(query);
      let past: Viewed | undefined;
      return async (signal: AbortSignal) => {
        if (past) return past;
        const viewed = await this.#viewer.follow(queryOf(name, given, visitor), signal);
        // A view of the past (`at`) is read once. A log moves its cursor on (`after`).
        if (given.has("at")) past = viewed;
        for (const [key, value] of Object.entries(viewed.after ?? {})) given.set(key, `${value}`);
        return viewed;
      };
    });
    const ms = params.has("poll") ? 0 : lifeMs(isWatched);
    const source: LiveSource = (signal) => liveAnswers(looks, clock, signal, ms);
    return this.#connections.serve(async () => source, isWatched);
  }

  /** Sends one of a task's streams as server-sent events. */
  async #stream(request: Request, visitor: Visitor, isWatched: boolean): Promise<Response> {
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
      admit: ({ value: { createRevision } }) => {
        if (createRevision !== task.createRevision) throw new TaskNotFoundError(id);
      },
      admitChunk: chunkCheck(this.#viewer.redactionFor(visitor), viewOf(task), (child) =>
        this.#app.tasks.get(child),
      ),
    });
    const source = shortLived(frames, clock, lifeMs(isWatched));
    return this.#connections.serve(() => openFrames(source, request, reported), isWatched);
  }

  /** Describes the user and the installation, for the web UI. */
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
    requireOwnPage(request, true);
    if (visitor.rights.size === 0) throw new Forbidden("You have read-only access.");
    const { payloadBytesMax } = this.#app.services;
    const act = actIn(await readBody(request, ["dryRun", "revision"], payloadBytesMax));
    const acted = await performAct(this.#requester(visitor), act);
    if ("dryRun" in act && act.dryRun === true) return acted;
    this.#viewer.forget();
    const { done: count, ids } = acted;
    publish("etask:dashboard:acted", { user: visitor.user, action: act.action, count, ids });
    return acted;
  }

  async #operate(name: string, request: Request, visitor: Visitor): Promise<Response> {
    const operation = operationNamed(name);
    requireOwnPage(request);
    requireRight(visitor, operation.right);
    if (this.#operations >= OPERATIONS_MAX) return tooMany("requests under way. Try again later.");
    this.#operations += 1;
    try {
      const { payloadBytesMax } = this.#app.services;
      const input = await readBody(request, Object.keys(fieldsOf(operation)), payloadBytesMax);
      const given = Object(input);
      if (operation.right === "enqueue") requireQueueKnown(this.#app, given);
      const requester = { ...this.#requester(visitor), signal: request.signal };
      const result = Object(await operate(requester, name, input));
      if (!onlyReads(operation) && !given.dryRun) {
        const items = result.items?.map(({ id }: { id: string }) => id);
        const ids = result.ids ?? items ?? [result.id ?? given.name ?? given.queue];
        const done = { count: ids.length, ids: ids.slice(0, IDS_PUBLISHED) };
        publish("etask:dashboard:acted", { user: visitor.user, action: name, ...done });
      }
      return json(JSON.stringify(result));
    } finally {
      this.#operations -= 1;
    }
  }

  #requester(visitor: Visitor): Requester {
    return { app: this.#app, visitor, ...this.#viewer.redactionFor(visitor) };
  }
}

/** The answer to a request that failed. */
export function failedAnswer(error: unknown): Response {
  const { status, ...body } = reported(error);
  return json(JSON.stringify(body), status);
}

/** What the client is told of an error. An unexpected one is logged. */
function reported(error: unknown) {
  const { status, body } = refusedWith(error);
  if (status === 500) publish("etask:loop:failed", { loop: "dashboard", error });
  return { status, ...body };
}

/** @throws NotFound, Forbidden */
function queryOf(name: string, query: URLSearchParams, visitor: Visitor): ViewRequest {
  const view = Object.hasOwn(VIEWS, name) ? VIEWS[name] : undefined;
  if (!view) throw new NotFound(`There is no api/${name}.`);
  requireRight(visitor, view.right);
  return { name, view, query, visitor };
}

function tooMany(what: string): Response {
  const message = `This dashboard has too many ${what}`;
  return json(JSON.stringify({ code: "TOO_MANY", message }), 429);
}

/**
 * CSRF protection: accepts only a JSON POST from the dashboard's own page or from a program.
 * Another site cannot set the required headers, and browsers report where a request comes from.
 */
function requireOwnPage({ method, headers, url }: Request, isAct = false): void {
  const site = headers.get("sec-fetch-site");
  const origin = headers.get("origin");
  const isOwn = site
    ? site === "same-origin" || site === "none"
    : sameHost(origin, url, headers) || hasOwnCookie(headers);
  if (method !== "POST") throw new Forbidden("Use POST for this route.");
  const isJson = headers.get("content-type")?.startsWith("application/json");
  if (!isJson || (isAct && !headers.has("x-etask"))) {
    const json = "Content-Type: application/json";
    throw new Forbidden(`Send the ${isAct ? `headers ${json} and X-Etask: 1` : `header ${json}`}.`);
  }
  if (isOwn) return;
  throw new Forbidden(
    "Cross-site request refused. If the dashboard is behind a proxy, allow its cookie or " +
      "make the proxy forward the Host header.",
  );
}

/**
 * Browsers send this cookie only with same-site requests. It identifies the page's own requests if
 * a proxy has replaced the host and there is no `Sec-Fetch-Site`, as over plain HTTP.
 */
const OWN_COOKIE = "etask-page=own";

function hasOwnCookie(headers: Headers): boolean {
  return (headers.get("cookie") ?? "").split(/; */).includes(OWN_COOKIE);
}

/** Many proxies pass the browser's `Host` header on, even if the address is another one. */
function sameHost(origin: string | null, url: string, headers: Headers): boolean {
  if (origin === null) return true;
  const hosts = [new URL(url).host, headers.get("host"), headers.get("x-forwarded-host")];
  return URL.canParse(origin) && hosts.includes(new URL(origin).host);
}

async function page(): Promise<Response> {
  const { body, policy } = await readPage();
  return new Response(body, {
    headers: {
      "content-type": "text/html; charset=utf-8",
      "content-security-policy": policy,
      "referrer-policy": "no-referrer",
      "cache-control": "no-cache",
      "set-cookie": `${OWN_COOKIE}; SameSite=Strict; HttpOnly`,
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
