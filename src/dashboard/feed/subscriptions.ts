/**
 * Multiplexes everything that a browser follows through the task feed over one connection.
 *
 * The `Authorization` header lists subscriptions, separated by spaces. Each is a token and, after
 * another dot, an optional query such as `id=…`, `list=1&limit=20` or `stream=answer&after=…`. With
 * `poll`, a subscription ends once it has sent what is stored now. With `seen`, the browser has
 * already received something of the task; if the task has been removed since, its end is read from
 * the store's history.
 *
 * Each event has the index of its subscription in `of`, and one of `task`, `list`, `stream` or
 * `refused`, as in `{"of":0,"task":{…}}`. A poll with nothing to report sends only `of`, because an
 * empty response means a failure. As a special case, a single token without a query gets tasks
 * without this envelope, and a refusal as the HTTP status.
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
    const finished = new AbortController();
    const until = AbortSignal.any([signal, finished.signal]);
    try {
      yield* merged(all.map((each, of) => eventsOf(feed, each, of, until)));
    } catch (error) {
      if (!signal.aborted) publish("etask:loop:failed", { loop: "task feed", error });
      throw error;
    } finally {
      finished.abort();
    }
  };
}

function queryIn(subscription: string): string | undefined {
  return /^[^.]*\.[^.]*\.(.*)$/.exec(subscription)?.[1];
}

/** Verifies one subscription's token, and opens the task, list or stream that its query names. */
async function open(feed: FeedServices, subscription: string) {
  const { clock, watch } = feed;
  const grant = requireGrant(feed, subscription);
  const query = new URLSearchParams(queryIn(subscription));
  const app = await feed.appOf();
  const kind = ["list", "stream"].find((each) => query.has(each)) ?? "task";
  let values: LiveSource<object>;
  if (kind === "task") values = await openTaskStates({ app, grant, query });
  else if (kind === "stream") values = coveredStream({ app, grant, query });
  else values = (signal) => new TagList(app, watch, grant, query).pages(clock, signal);
  return { kind, isPoll: query.has("poll"), source: distinct(whileValid(values, grant, clock)) };
}

/** Serializes each value as JSON, and drops consecutive duplicates. */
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

/** Wraps a source so that it stops and throws a 401 refusal when the token expires. */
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

/**
 * Yields the values of all iterators as they arrive. It avoids `Promise.race`, which would retain
 * every value for as long as one iterator stays silent.
 */
async function* merged(all: readonly AsyncIterator<string>[]): AsyncGenerator<string, void> {
  const settled: [AsyncIterator<string>, Promise<IteratorResult<string>>][] = [];
  const wakeup = new Wakeup();
  const pullNext = (each: AsyncIterator<string>) => {
    const nextResult = each.next();
    const note = () => {
      settled.push([each, nextResult]);
      wakeup.wake();
    };
    nextResult.then(note, note);
  };
  for (const each of all) pullNext(each);
  for (let left = all.length; left > 0;) {
    await wakeup.wait();
    for (const [each, nextResult] of settled.splice(0)) {
      const { done, value } = await nextResult;
      if (done) left -= 1;
      else {
        yield value;
        pullNext(each);
      }
    }
  }
}
