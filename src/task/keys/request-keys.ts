/** The keys of requests from transactions; see `StoreRequests` in `store/inbox.ts`. */
import { REQUEST_PREFIX, REQUESTED_PREFIX } from "../../store/inbox.ts";
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** All waiting requests, in order. */
export const REQUESTS_RANGE: KeyRange = prefixRange(REQUEST_PREFIX);

/** Held by the process that carries out requests. */
export const REQUEST_LEADER_KEY: string = `${PREFIX.beat}requests`;

/** How far the work on old requests has got; see `broker/requests/progress.ts`. */
export const REQUEST_PROGRESS_KEY: string = `${PREFIX.beat}requests-progress`;

/** One key for each waiting request that would create the task with this id. */
export function requestedRange(id: string): KeyRange {
  return prefixRange(`${REQUESTED_PREFIX}${id}#`);
}

/** What the key of a request says; `marker` is its key in {@link requestedRange}. */
export function parseRequestKey(
  key: string,
): Record<"position" | "transaction" | "marker", string> {
  const [position = "", id = ""] = key.slice(REQUEST_PREFIX.length).split("#");
  return {
    position,
    transaction: position.split(".")[2] ?? "",
    marker: requestedRange(id).start + position,
  };
}

/** `joined/{id}`: the id of the task that the request with this id has joined. */
export function joinedKey(id: string): string {
  return `${PREFIX.joined}${id}`;
}
