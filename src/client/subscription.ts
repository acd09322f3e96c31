/**
 * Follows one task, list of tasks or stream of the server's task feed, as an async iterator.
 * `followTask`, `followTasks` and `followStream` are built on it.
 *
 * `joinStream` delivers updates by callback, over a connection that all subscriptions share.
 * `valuesOf` buffers these updates for the reader, and `subscribe` fetches a new token and joins
 * again when the server reports that the token has expired. Because the connection is shared, a
 * subscription's parameters are appended to its token, as in `TOKEN.stream=answer&after=CURSOR`.
 */

import type { FollowOptions } from "./events.ts";
import type { NotFollowed } from "./feed-answers.ts";
import { currentToken, type FeedToken, FollowError } from "./feed-token.ts";
import { joinStream } from "./task-streams.ts";

/** The most updates that are buffered for a slow reader. */
const UPDATES_MAX = 10_000;

/** What a token is used for; empty for the token's own task. */
type Query = Readonly<Record<string, string | number | undefined>>;

/**
 * Yields each new value until `signal` aborts. A new token continues with the current value, or
 * after the last cursor, so the caller does not notice a renewal.
 */
export async function* subscribe<Value>(
  url: string,
  token: FeedToken,
  query: Query,
  options: FollowOptions,
): AsyncGenerator<Value, void> {
  const params = new URLSearchParams();
  for (const [key, value] of Object.entries(query)) {
    if (value !== undefined) params.set(key, String(value));
  }
  const renews = typeof token === "function";
  // A renewable token always gets a query, even an empty one, because the server then reports its
  // expiry at once.
  const suffix = () => (renews || `${params}` ? `.${params}` : "");
  let last: string | undefined;
  let refusals = 0;
  while (!options.signal?.aborted) {
    const current = await currentToken(token);
    try {
      for await (const value of valuesOf(url, () => current + suffix(), params, options)) {
        refusals = 0;
        const text = JSON.stringify(value);
        if (text !== last) yield value as Value;
        last = text;
      }
    } catch (error) {
      // A new token may expire unused during an outage, so two are tried before giving up.
      refusals += 1;
      if (!renews || (error as FollowError).status !== 401 || refusals > 2) throw error;
    }
  }
}

/**
 * Yields the updates for one token, and records the last cursor in `params`, so that the next
 * connection resumes there. For a list, only the newest update is kept. If the buffer fills up, the
 * generator unsubscribes, yields the rest and returns, and the caller subscribes again.
 */
async function* valuesOf(
  url: string,
  tokenOf: () => string,
  params: URLSearchParams,
  { signal, onLost }: FollowOptions,
): AsyncGenerator<object, void> {
  const updates: object[] = [];
  let refusal: NotFollowed | undefined;
  let isFull = false;
  let wake = () => {};
  const leave = joinStream(url, {
    get token() {
      return tokenOf();
    },
    onUpdate: (value) => {
      if (params.has("list")) updates.length = 0;
      else {
        params.set("seen", "1");
        if ("cursor" in value) params.set("after", String(value.cursor));
      }
      isFull = updates.push(value) >= UPDATES_MAX;
      if (isFull) leave();
      wake();
    },
    refused: (why) => {
      refusal = why;
      wake();
    },
    lost: (why) => onLost?.(why),
  });
  const end = () => wake();
  signal?.addEventListener("abort", end);
  try {
    while (!signal?.aborted) {
      const value = updates.shift();
      if (value) yield value;
      else if (refusal) throw new FollowError(refusal.status, refusal.message);
      else if (isFull) return;
      else {
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      }
    }
  } finally {
    signal?.removeEventListener("abort", end);
    leave();
  }
}
