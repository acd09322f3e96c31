/**
 * Lets your users' web pages show the progress of their tasks.
 *
 * Your server signs a token for one task, and serves this feed next to its own routes. Whoever has
 * the token can follow that task and nothing else until the token expires. A page sends the tokens
 * of all its tasks over one connection. All instances of a server share only a secret, so any of
 * them can answer.
 */

import { createHmac, timingSafeEqual } from "node:crypto";
import type { App } from "../app/app.ts";
import { undecidedTask } from "../backend/deposited.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { publish } from "../base/events/events.ts";
import { appOnUse } from "../base/process/require-app.ts";
import { bearerOf } from "../base/security/bearer.ts";
import { type Clock, systemClock } from "../base/time/clock.ts";
import { type Duration, durationMs } from "../base/time/duration.ts";
import { requireBoolean, requireKnownKeys, requireText } from "../base/values/options.ts";
import type { FollowedTask } from "../client/follow-task.ts";
import type { TaskView } from "../index.ts";
import { TaskNotFoundError } from "../task/failure.ts";
import { requireId } from "../task/keys/names.ts";
import { isFinal } from "../task/records/state.ts";
import { assetAnswer } from "./assets.ts";
import { eventStream, shortLived, streamHeaders } from "./live.ts";
import { type NodeRequest, type NodeResponse, serveNode } from "./node-adapter.ts";

/** Options of {@link createTaskFeed}. */
export interface TaskFeedOptions {
  /** A secret shared by all instances of your server; at least 32 characters. */
  readonly secret: string;
  readonly clock?: Clock;
}

/** Options of a token. */
export interface TokenOptions {
  /** Default 1 h. */
  readonly expiresIn?: Duration;
  /** Whether the token also reveals the task's result. Default: no. */
  readonly result?: boolean;
}

/** Signs tokens, and answers requests with them. */
export interface TaskFeed {
  /** Creates a token that permits following a task. */
  token(id: string, options?: TokenOptions): string;
  /** For Hono, Next and others that use `fetch` requests and responses. */
  readonly fetch: (request: Request) => Promise<Response>;
  /** For Express, Fastify, Koa and `node:http`. */
  readonly node: (request: NodeRequest, response: NodeResponse) => Promise<void>;
}

interface Grant {
  readonly id: string;
  /** Expiry in milliseconds since the epoch. */
  readonly until: number;
  readonly result: boolean;
}

const SECRET_LENGTH_MIN = 32;
const SECRET_LENGTH_MAX = 1_024;
const DAY_MS = 86_400_000;
const STREAMS_MAX = 10_000;
/** Most tasks in one stream. */
const TOKENS_MAX = 100;
/** The part of `etask/client` that a page needs, for pages without a bundler. */
const SCRIPT = "follow-task.js";

/**
 * `app` may be what `createApp` returns: the first request then opens it.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function createTaskFeed(app: App | Promise<App>, options: TaskFeedOptions): TaskFeed {
  const appOf = appOnUse("createTaskFeed", app);
  requireKnownKeys("createTaskFeed", options, ["secret", "clock"]);
  const { clock = systemClock } = options;
  const secret = requireText("secret", options.secret, SECRET_LENGTH_MAX);
  if (secret.length < SECRET_LENGTH_MIN) {
    throw new InvalidOptionsError(
      `secret must have at least ${SECRET_LENGTH_MIN} characters; got ${secret.length}.`,
    );
  }
  let streams = 0;
  const answerTo = async (request: Request, isWatched: boolean): Promise<Response> => {
    if (new URL(request.url).pathname.endsWith(`/${SCRIPT}`)) return script(request);
    const [token = "", ...others] = bearerOf(request.headers).split(" ", TOKENS_MAX);
    const grant = grantIn(token, secret);
    const refusal = others.length === 0 && (await refusalOf(appOf, grant, clock));
    if (refusal) return refused(refusal);
    if (streams >= STREAMS_MAX) {
      return refused({ status: 503, message: "Too many task streams are open. Try again later." });
    }
    streams += 1;
    const ended = () => {
      streams -= 1;
    };
    const source = (signal: AbortSignal) => {
      const follow = (each: Grant) => changesOf(appOf, each, clock, signal);
      if (grant && others.length === 0) return follow(grant);
      const check = (each: Grant | undefined) => refusalOf(appOf, each, clock);
      const all = [token, ...others].map((each) => grantIn(each, secret));
      return merged(all.map((each, of) => partOf(each, of, follow, check)));
    };
    const body = eventStream(isWatched ? source : shortLived(source, clock), clock, ended);
    return new Response(body, { headers: streamHeaders(isWatched) });
  };
  const answer = (request: Request, _own: unknown, isWatched: boolean) =>
    answerTo(request, isWatched).catch((error: unknown) => {
      publish("etask:loop:failed", { loop: "task feed", error });
      return refused({ status: 503, message: "The tasks cannot be read now. Try again later." });
    });
  return {
    token: (id, given = {}) => {
      requireKnownKeys("token", given, ["expiresIn", "result"]);
      const ms = durationMs("expiresIn", given.expiresIn ?? "1h", 1_000, 30 * DAY_MS);
      const result = requireBoolean("result", given.result ?? false);
      return signed({ id: requireId(id), until: clock.now() + ms, result }, secret);
    },
    fetch: (request) => answer(request, undefined, false),
    node: (message, response) => serveNode(answer, message, response),
  };
}

interface Refusal {
  readonly status: number;
  readonly message: string;
}

async function refusalOf(
  appOf: () => Promise<App>,
  grant: Grant | undefined,
  clock: Clock,
): Promise<Refusal | undefined> {
  if (!grant || grant.until <= clock.now()) {
    return { status: 401, message: "The token is invalid or has expired." };
  }
  const app = await appOf();
  if ((await undecidedTask(app.store, grant.id)) ?? (await app.tasks.get(grant.id)))
    return undefined;
  return { status: 404, message: "The task no longer exists." };
}

/** One of several tasks in a stream: its states, and at the end why there are no more. */
async function* partOf(
  grant: Grant | undefined,
  of: number,
  follow: (grant: Grant) => AsyncIterable<string>,
  check: (grant: Grant | undefined) => Promise<Refusal | undefined>,
): AsyncGenerator<string, void> {
  if (grant && !(await check(grant))) {
    for await (const task of follow(grant)) yield `{"of":${of},"task":${task}}`;
  }
  const refusal = await check(grant);
  if (refusal) yield JSON.stringify({ of, refused: refusal });
}

/** The values of all, as they come. */
async function* merged(all: readonly AsyncGenerator<string, void>[]): AsyncGenerator<string, void> {
  const nextOf = (each: AsyncGenerator<string, void>) => {
    const coming = each.next().then((next) => ({ each, next }));
    // It may fail while the reader is busy, and is only awaited afterwards.
    coming.catch(() => {});
    return coming;
  };
  const waiting = new Map(all.map((each) => [each, nextOf(each)]));
  while (waiting.size > 0) {
    const { each, next } = await Promise.race(waiting.values());
    if (next.done) waiting.delete(each);
    else {
      waiting.set(each, nextOf(each));
      yield next.value;
    }
  }
}

/** The state of the task whenever it changes, until the task ends or the token expires. */
async function* changesOf(
  appOf: () => Promise<App>,
  { id, until, result }: Grant,
  clock: Clock,
  signal: AbortSignal,
): AsyncGenerator<string, void> {
  const app = await appOf();
  const over = new AbortController();
  const cancel = clock.after(Math.max(0, until - clock.now()), () => over.abort());
  try {
    const changes = app.tasks.handle(id).watch({ signal: AbortSignal.any([signal, over.signal]) });
    for await (const task of changes) {
      yield JSON.stringify(shownOf(task, result));
      if (isFinal(task.state)) return;
    }
  } catch (error) {
    // The task was removed, which the next request will report.
    if (!(error instanceof TaskNotFoundError)) throw error;
  } finally {
    cancel();
  }
}

function shownOf({ state, progress, result }: TaskView, withResult: boolean): FollowedTask {
  return {
    state,
    ended: isFinal(state),
    percent: progress?.percent ?? 0,
    detail: progress?.detail,
    result: withResult ? result : undefined,
  };
}

function signed(grant: Grant, secret: string): string {
  const text = Buffer.from(JSON.stringify(grant)).toString("base64url");
  return `${text}.${signatureOf(text, secret).toString("base64url")}`;
}

function grantIn(token: string, secret: string): Grant | undefined {
  const [text = "", signature = ""] = token.split(".", 2);
  const [given, own] = [Buffer.from(signature, "base64url"), signatureOf(text, secret)];
  if (given.length !== own.length || !timingSafeEqual(given, own)) return undefined;
  return JSON.parse(Buffer.from(text, "base64url").toString()) as Grant;
}

function signatureOf(text: string, secret: string): Buffer {
  return createHmac("sha256", secret).update(`etask task feed\n${text}`).digest();
}

function refused({ status, message }: Refusal): Response {
  return Response.json({ message }, { status, headers: { "cache-control": "no-store" } });
}

async function script({ headers }: Request): Promise<Response> {
  // Its name has no hash, so browsers must not keep it.
  const found = await assetAnswer(SCRIPT, headers, { "cache-control": "no-cache" });
  return found ?? refused({ status: 404, message: "There is no such script." });
}
