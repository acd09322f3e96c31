/**
 * Lets your users' web pages show the progress of their tasks.
 *
 * Your server signs a token for one task or one tag, and serves this feed next to its own routes.
 * Whoever has the token can follow those tasks and nothing else until the token expires. All
 * instances of a server share only a secret, so any of them can answer.
 *
 * A request either follows tasks as server-sent events, cancels or approves (`?action=`), completes
 * a callback (`?callback=`), or fetches the browser script. A grant is the content of a signed
 * token: which tasks its holder may access, and how.
 */

import type { App } from "../app/app.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { publish } from "../base/events/events.ts";
import { appOnUse } from "../base/process/require-app.ts";
import { bearerOf } from "../base/security/bearer.ts";
import { type Clock, systemClock } from "../base/time/clock.ts";
import { type Duration, durationMs } from "../base/time/duration.ts";
import { requireBoolean, requireKnownKeys, requireText, shown } from "../base/values/options.ts";
import type { NotFollowed } from "../client/feed-answers.ts";
import { requireStreamName } from "../task/define/stream.ts";
import { requireId } from "../task/keys/names.ts";
import { requireTag } from "../task/tags.ts";
import { assetAnswer } from "./assets.ts";
import { type ApprovalOutcome, answerApproval, type ToolApproval } from "./feed/approval.ts";
import { callbackRoute } from "./feed/callback.ts";
import { requireOrigins, withCors } from "./feed/cors.ts";
import { type Grant, signGrant } from "./feed/grant.ts";
import { ListWatch } from "./feed/list-watch.ts";
import { approveCovered, cancelCovered, coveredStream } from "./feed/one-task.ts";
import { feedRefusalOf } from "./feed/refusal.ts";
import {
  type FeedServices,
  openSubscriptions,
  requireGrant,
  whileValid,
} from "./feed/subscriptions.ts";
import { EventConnections, type LiveSource, shortLived } from "./live.ts";
import { type AnswerTo, type NodeRequest, type NodeResponse, serveNode } from "./node-adapter.ts";
import { cursorIn, openFrames } from "./stream-frames.ts";

/** Options of {@link createTaskFeed}. */
export interface TaskFeedOptions {
  /** A secret shared by all instances of your server; at least 32 characters. */
  readonly secret: string;
  /**
   * The other origins whose pages may use the feed, such as `"https://app.example.com"`. Default:
   * none. Callbacks are open to every origin.
   */
  readonly origins?: readonly string[] | undefined;
  readonly clock?: Clock | undefined;
}

/** Options of a token. */
export interface TokenOptions {
  /** Default 1 h. */
  readonly expiresIn?: Duration | undefined;
  /** Whether the token also reveals results. Default: no. */
  readonly result?: boolean | undefined;
  /** Whether the token also permits cancelling. Default: no. */
  readonly cancel?: boolean | undefined;
  /** Whether the token also permits answering the approvals of tools. Default: no. */
  readonly approve?: boolean | undefined;
  /** The streams that the token opens, or their names. Default: none. */
  readonly streams?: readonly (string | { readonly name: string })[] | undefined;
}

/** The tasks of a token: the one with an id, those with a tag, or the one that has both. */
type TokenScope = string | { readonly id?: string; readonly tag: string };

/** Signs tokens, and answers requests with them. */
export interface TaskFeed {
  /**
   * Creates a token that permits following the task that has this id now, or listing and following
   * the top-level tasks of a tag. With `id` and `tag`, it opens that one task if it has the tag.
   * A task that has tags and an id of its caller's choice needs that form.
   */
  token(tasks: TokenScope, options?: TokenOptions): string;
  /** Answers the approval of a tool from your own code. An approval takes only its first answer. */
  readonly approve: (taskId: string, approval: ToolApproval) => Promise<ApprovalOutcome>;
  /** For Hono, Next and others that use `fetch` requests and responses. */
  readonly fetch: (request: Request) => Promise<Response>;
  /** For Express, Fastify, Koa and `node:http`. `body` is as for the dashboard. */
  readonly node: (request: NodeRequest, response: NodeResponse, body?: unknown) => Promise<void>;
}

const SECRET_LENGTH_MIN = 32;
const SECRET_LENGTH_MAX = 1_024;
const DAY_MS = 86_400_000;
const STREAMS_MAX = 10_000;
const NAMES_MAX = 16;
const UNAVAILABLE = { status: 503, message: "The tasks cannot be read now. Try again later." };
/** The part of `etask/client` that a page needs, for pages without a bundler. */
const SCRIPT = "follow-task.js";

/**
 * `app` may be what `createApp` returns: the first request then opens it.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function createTaskFeed(app: App | Promise<App>, options: TaskFeedOptions): TaskFeed {
  return openTaskFeed(app, options).feed;
}

/** Creates a feed, and also returns its request handler, to which the chat handler delegates. */
export function openTaskFeed(
  app: App | Promise<App>,
  options: TaskFeedOptions,
): { readonly feed: TaskFeed; readonly answer: AnswerTo } {
  const open = appOnUse("createTaskFeed", app);
  // An invalid app option is the server's fault. Wrap it, so that it is not sent as a 400.
  const appOf = () =>
    open().catch((error: unknown) => {
      if (!feedRefusalOf(error)) throw error;
      throw new Error(`The app could not be opened: ${error}`, { cause: error });
    });
  requireKnownKeys("createTaskFeed", options, ["secret", "origins", "clock"]);
  const origins = requireOrigins(options.origins ?? []);
  const { clock = systemClock } = options;
  const secret = requireText("secret", options.secret, SECRET_LENGTH_MAX);
  if (secret.length < SECRET_LENGTH_MIN) {
    throw new InvalidOptionsError(
      `secret must have at least ${SECRET_LENGTH_MIN} characters; got ${secret.length}.`,
    );
  }
  const feed: FeedServices = { appOf, secret, clock, watch: new ListWatch() };
  const connections = new EventConnections(STREAMS_MAX, clock, () =>
    json(503, { message: "Too many task streams are open. Try again later." }),
  );
  const complete = callbackRoute(appOf, reportError);
  const answerTo = async (request: Request, isCutOnClose: boolean): Promise<Response> => {
    const { pathname, searchParams } = new URL(request.url);
    if (pathname.endsWith(`/${SCRIPT}`)) return script(request);
    const action = searchParams.get("action");
    if (action === "cancel" || action === "approve") return act(action, feed, request);
    return connections.serve(() => openEvents(feed, request, isCutOnClose), isCutOnClose);
  };
  const answer: AnswerTo = (request, _own, isCutOnClose) => {
    const callback = new URL(request.url).searchParams.get("callback");
    const isAllowed = (origin: string) => callback !== null || origins.has(origin);
    return withCors(request, isAllowed, () =>
      callback === null
        ? answerTo(request, isCutOnClose).catch(failed)
        : complete(callback, request),
    );
  };
  const made: TaskFeed = {
    token: (tasks, given = {}) => {
      // Tasks are dated by the app's clock, which differs from the feed's in tests.
      const now = ("then" in app ? clock : app.services.clock).now();
      return signGrant({ ...grantScopeOf(tasks, now), ...rightsOf(given, clock) }, secret);
    },
    approve: async (taskId, approval) => answerApproval(await open(), taskId, approval),
    fetch: (request) => answer(request, undefined, false),
    node: (message, response, body) => serveNode(answer, message, response, body),
  };
  return { feed: made, answer };
}

/** Logs a fault of the server, and returns what the sender is told. */
function reportError(error: unknown): NotFollowed {
  const refusal = feedRefusalOf(error);
  if (!refusal) publish("etask:loop:failed", { loop: "task feed", error });
  return refusal ?? UNAVAILABLE;
}

function failed(error: unknown): Response {
  const { status, message } = reportError(error);
  return json(status, { message });
}

/** The one stream that the URL names, or else the subscriptions in the header. */
async function openEvents(feed: FeedServices, request: Request, isCutOnClose: boolean) {
  const query = new URL(request.url).searchParams;
  const bearer = bearerOf(request.headers);
  const bounded = <Value>(source: LiveSource<Value>) =>
    isCutOnClose ? source : shortLived(source, feed.clock);
  if (!query.has("stream")) return bounded(await openSubscriptions(feed, bearer));
  const grant = requireGrant(feed, bearer);
  query.set("after", cursorIn(request) ?? "");
  const stream = coveredStream({ app: await feed.appOf(), grant, query });
  const frames = whileValid(stream, grant, feed.clock);
  return openFrames(bounded(frames), request, reportError);
}

function grantScopeOf(tasks: TokenScope, now: number): Partial<Grant> {
  if (typeof tasks !== "object" || tasks === null) return { id: requireId(tasks), at: now };
  requireKnownKeys("token", tasks, ["id", "tag"]);
  const tag = requireTag(tasks.tag);
  // An id that is `undefined` by mistake must not open the whole tag.
  return "id" in tasks ? { id: requireId(tasks.id), at: now, having: tag } : { tag };
}

function rightsOf(given: TokenOptions, clock: Clock): Grant {
  requireKnownKeys("token", given, ["expiresIn", "result", "cancel", "approve", "streams"]);
  return {
    until: clock.now() + durationMs("expiresIn", given.expiresIn ?? "1h", 1_000, 30 * DAY_MS),
    result: requireBoolean("result", given.result ?? false),
    ...(requireBoolean("cancel", given.cancel ?? false) && { cancel: true }),
    ...(requireBoolean("approve", given.approve ?? false) && { approve: true }),
    ...(given.streams !== undefined && { streams: requireStreamNames(given.streams) }),
  };
}

function requireStreamNames(streams: TokenOptions["streams"]): string[] {
  if (!Array.isArray(streams) || streams.length > NAMES_MAX) {
    throw new InvalidOptionsError(
      `streams must be a list of at most ${NAMES_MAX} streams or names, such as ["answer"]; ` +
        `got ${shown(streams)}.`,
    );
  }
  return streams.map(requireStreamName);
}

async function act(action: "cancel" | "approve", feed: FeedServices, request: Request) {
  if (request.method !== "POST") {
    return json(405, { message: `Use POST to ${action} a task.` }, { allow: "POST" });
  }
  const grant = requireGrant(feed, bearerOf(request.headers));
  const covered = { app: await feed.appOf(), grant, query: new URL(request.url).searchParams };
  if (action === "cancel") return json(200, await cancelCovered(covered));
  return json(200, { outcome: await approveCovered(covered, request) });
}

/** An answer that no cache keeps. */
export function json(status: number, body: object, headers: Record<string, string> = {}): Response {
  return Response.json(body, { status, headers: { ...headers, "cache-control": "no-store" } });
}

async function script({ headers }: Request): Promise<Response> {
  // The file name has no content hash, so browsers must revalidate it each time.
  const found = await assetAnswer(SCRIPT, headers, { "cache-control": "no-cache" });
  return found ?? json(404, { message: "There is no such script." });
}
