/**
 * The dashboard's list of errors: failed tasks, and tasks that are being retried, each grouped by
 * task type and error. A `letter` is a dead letter, the index entry of a failed task.
 *
 * A `View` is one read-only route of the dashboard: `right` is the permission that it needs,
 * `fresh` is how many milliseconds its response may be cached, and `momentOf` adds the revision and
 * time of the data.
 */

import { requireOneOf } from "../../base/values/options.ts";
import { readFailures } from "../../broker/queues/dead-letters.ts";
import type { ErrorGroup, ErrorList } from "../../client/contract.ts";
import { type Retrying, readRetrying } from "../../diagnosis/retries.ts";
import type { DeadLetter } from "../../index.ts";
import {
  type FailureGroup,
  failureTest,
  GROUPS_SHOWN_MAX,
  groupFailures,
  groupMessage,
} from "../failure-groups.ts";
import { rangeIn, resolveRange } from "../time-range.ts";
import { momentOf, type View } from "./view.ts";

const HISTOGRAM_BUCKETS = 12;

/** `GET api/errors?text=&since=&until=&sort=` */
export const ERRORS: View = {
  right: "payloads",
  fresh: 2_000,
  read: async (deps) => {
    const { query, clock } = deps;
    const sort = requireOneOf("sort", query.get("sort") || "newest", ["newest", "size"]);
    const range = resolveRange(rangeIn(query), clock.now());
    const matchesSearch = failureTest({ ...range, text: query.get("text") ?? "" });
    const { letters, complete } = await readFailures(deps.store);
    const retried = await readRetrying(deps.store, deps.now);
    const [failed, retrying] = [
      letters.filter(matchesSearch),
      retried.tasks.flatMap(letterOf).filter(matchesSearch),
    ];
    const bucketOf = bucketsIn([...failed, ...retrying]);
    const groupsOf = async (alike: readonly DeadLetter[]) =>
      (await groupFailures(deps.store, alike, deps))
        // A search must not find what was redacted.
        .filter(({ last }) => matchesSearch(last))
        .sort((a, b) => (sort === "size" ? b.letters.length - a.letters.length : 0))
        .slice(0, GROUPS_SHOWN_MAX)
        .map((group) => answerOf(group, bucketOf));
    return {
      groups: await groupsOf(failed),
      retrying: { groups: await groupsOf(retrying), complete: !retried.more },
      looked: letters.length,
      complete,
      ...momentOf(deps),
    } satisfies ErrorList;
  },
};

/**
 * Presents a task that is being retried as a dead letter, so that it can be grouped the same way.
 */
function letterOf({ view: { id, name, queue, attempt, error }, at }: Retrying): DeadLetter[] {
  return error
    ? [{ id, name, queue, attempt, error, reason: "error", failedAt: new Date(at) }]
    : [];
}

/**
 * Returns a function that maps a time to its histogram bucket. The buckets evenly divide the time
 * from the first to the last failure.
 */
function bucketsIn(letters: readonly DeadLetter[]): (at: Date) => number {
  const times = letters.map(({ failedAt }) => failedAt.getTime());
  const since = times.reduce((least, each) => Math.min(least, each), Number.POSITIVE_INFINITY);
  const until = times.reduce((most, each) => Math.max(most, each), 0);
  const spanMs = Math.max(1, until - since + 1);
  return (at) => Math.floor(((at.getTime() - since) / spanMs) * HISTOGRAM_BUCKETS);
}

function answerOf(
  { key, last, letters }: FailureGroup,
  bucketOf: (at: Date) => number,
): ErrorGroup {
  const times = new Array<number>(HISTOGRAM_BUCKETS).fill(0);
  let first = last.failedAt;
  for (const { failedAt } of letters) {
    const at = bucketOf(failedAt);
    times[at] = (times[at] ?? 0) + 1;
    if (failedAt < first) first = failedAt;
  }
  return {
    key,
    name: last.name,
    error: last.error.code ?? last.error.name,
    message: groupMessage(last.error),
    count: letters.length,
    first: first.toISOString(),
    last: last.failedAt.toISOString(),
    queues: [...new Set(letters.map(({ queue }) => queue))].toSorted().slice(0, 10),
    example: last.id,
    times,
  };
}
