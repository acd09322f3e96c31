/**
 * What a page follows over one connection. Its `Authorization` header lists subscriptions, each a
 * token and, after another dot, an optional query such as `id=…`, `list=1&limit=20` or
 * `stream=answer&after=…`. With `poll`, a subscription ends once it has sent what is stored now.
 * With `seen`, the page has already received something of the task, so the end of a task that has
 * been removed since is read from the store's history.
 *
 * An event names its subscription by position, `of`, beside `task`, `list`, `stream` or `refused`.
 * A poll that has nothing to report sends `of` alone, because an empty response means a failure.
 * A single token without a query gets bare tasks instead, and its refusal as the HTTP status.
 */

import type { App } from "../../app/app.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { publish } from "../../base/events/events.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { LiveSource } from "../live.ts";
import { type Grant, grantIn } from "./grant.ts";
import type { ListWatch } from "./list-watch.ts";
import { coveredStream, openTaskStates } from "./one-task.ts";
import { feedRefusalOf, invalidToken } from "./refusal.ts";
import { TagList } from "./tag-list.ts";

const SUBSCRIPTIONS_MAX = 100;

/** What all requests of a feed share. */
export interface FeedServices {
  readonly appOf: () => Promise<App>;
  readonly secret: string;
  readonly clock: Clock;
  readonly watch: ListWatch;
}

/** @throws FeedRefusal unless the token is valid now. */
export function requireGrant({ secret, clock }: FeedServices, token: string): Grant {
  const grant = grantIn(token, secret);
  if (!grant || grant.until <= clock.now()) throw invalidToken();
  return grant;
}

/** The source of a connection's events. */
export async function openSubscriptions(feed: FeedServices, bearer: string): Promise<LiveSource> {
  const all = bearer.split(" ", SUBSCRIPTIONS_MAX);
  if (all.length === 1 && queryIn(bearer) === undefined) return (await open(feed, bearer)).source;
  return async function* (signal) {
    const over = new AbortController();
    const until = AbortSignal.any([signal, over.signal]);
    try {
      yield* merged(all.map((each, of) => eventsOf(feed, each, of, until)));
    } catch (error) {
      if (!signal.aborted) publish("etask:loop:failed", { loop: "task feed", error });
      throw error;
    } finally {
      over.abort();
    }
  };
}

function queryIn(subscription: string): string | undefined {
  return /^[^.]*\.[^.]*\.(.*)$/.exec(subscription)?.[1];
}

async function open(feed: FeedServices, subscription: string) {
  const { clock, watch } = feed;
  const grant = requireGrant(feed, subscription);
  const query = new URLSearchParams(queryIn(subscription));
  const app = await feed.appOf();
  const kind = ["list", "stream"].find((each) => query.has(each)) ?? "task";
  let values: LiveSource<object>;
  if (kind === "task") values = await openTaskStates(app, grant, query);
  else if (kind === "stream") values = coveredStream(app, grant, query);
  else values = (signal) => new TagList(app, watch, grant, query).pages(clock, signal);
  return { kind, isPoll: query.has("poll"), source: distinct(whileValid(values, grant, clock)) };
}

/** Each new value as JSON. */
function distinct(values: LiveSource<object>): LiveSource {
  return async function* (signal) {
    let last: string | undefined;
    for await (const value of values(signal)) {
      const text = JSON.stringify(value);
      if (text !== last) yield text;
      last = text;
    }
  };
}

/** The same source, which throws once the token has expired. */
export function whileValid<Value>(
  values: LiveSource<Value>,
  { until }: Grant,
  clock: Clock,
): LiveSource<Value> {
  return async function* (signal) {
    const expired = new AbortController();
    const cancel = clock.after(Math.max(0, until - clock.now()), () => expired.abort());
    const own = AbortSignal.any([signal, expired.signal]);
    own.addEventListener("abort", cancel);
    try {
      yield* values(own);
    } finally {
      own.removeEventListener("abort", cancel);
      cancel();
    }
    if (expired.signal.aborted) throw invalidToken();
  };
}

/** The values of one subscription, and its refusal if there is one. */
async function* eventsOf(
  feed: FeedServices,
  subscription: string,
  of: number,
  signal: AbortSignal,
): AsyncGenerator<string, void> {
  try {
    const { kind, source, isPoll } = await open(feed, subscription);
    let isEmpty = true;
    for await (const value of source(signal)) {
      isEmpty = false;
      yield `{"of":${of},"${kind}":${value}}`;
    }
    if (isEmpty && isPoll) yield JSON.stringify({ of });
  } catch (error) {
    const refused = feedRefusalOf(error);
    if (!refused) throw error;
    yield JSON.stringify({ of, refused });
  }
}

/** Merges sources. `Promise.race` would leak every value for as long as one source is silent. */
async function* merged(all: readonly AsyncIterator<string>[]): AsyncGenerator<string, void> {
  const settled: [AsyncIterator<string>, Promise<IteratorResult<string>>][] = [];
  const wakeup = new Wakeup();
  const ask = (each: AsyncIterator<string>) => {
    const coming = each.next();
    const note = () => {
      settled.push([each, coming]);
      wakeup.wake();
    };
    coming.then(note, note);
  };
  for (const each of all) ask(each);
  for (let left = all.length; left > 0; ) {
    await wakeup.wait();
    for (const [each, coming] of settled.splice(0)) {
      const { done, value } = await coming;
      if (done) left -= 1;
      else {
        yield value;
        ask(each);
      }
    }
  }
}
