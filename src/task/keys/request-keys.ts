/**
 * Builds and parses the keys of requests. A request is a call, such as a cancel, that a user has
 * made inside a PostgreSQL transaction. After the commit it waits at `request/{position}#{id}`
 * until a process carries it out. The position is `{revision}.{number}.{transaction}`, which keeps
 * requests in order. See `StoreRequests` in `store/inbox.ts`.
 */
import { REQUEST_PREFIX, REQUESTED_PREFIX } from "../../store/inbox.ts";
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** All waiting requests, in order. */
export const REQUESTS_RANGE: KeyRange = prefixRange(REQUEST_PREFIX);

/** Names the one process that currently carries out requests. It is on that process's lease. */
export const REQUEST_LEADER_KEY: string = `${PREFIX.beat}requests`;

/** How far the work on old requests has got; see `broker/requests/progress.ts`. */
export const REQUEST_PROGRESS_KEY: string = `${PREFIX.beat}requests-progress`;

/** An index by task id, with one key for each waiting request that would create this task. */
export function requestedRange(id: string): KeyRange {
  return prefixRange(`${REQUESTED_PREFIX}${id}#`);
}

/** Parses the key of a request. `marker` is the request's key in {@link requestedRange}. */
export function parseRequestKey(
  key: string,
): Record<"position" | "transaction" | "marker", string> & { readonly number: number } {
  const [position = "", id = ""] = key.slice(REQUEST_PREFIX.length).split("#");
  const [, number, transaction = ""] = position.split(".");
  return {
    position,
    number: Number(number),
    transaction,
    marker: requestedRange(id).start + position,
  };
}

/**
 * `joined/{id}`: the request that would have created task `id` found an existing task to share, as
 * with `unique`. The value has the id of that task.
 */
export function joinedKey(id: string): string {
  return `${PREFIX.joined}${id}`;
}
