/**
 * The dashboard's list of errors: failed tasks, and tasks that are being retried, each grouped by
 * task type and error. A `DeadLetter` is the index entry of a failed task.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { requireOneOf } from "../../base/values/options.ts";
import { readFailures } from "../../broker/queues/dead-letters.ts";
import type { ErrorGroup, ErrorList } from "../../client/contract.ts";
import type { DeadLetter } from "../../index.ts";
import { readLabels } from "../../task/read/label.ts";
import {
  distinctMessages,
  type FailureGroup,
  failureTest,
  GROUPS_SHOWN_MAX,
  groupFailures,
  groupMessage,
  readRetriedFailures,
} from "../failure-groups.ts";
import type { Redaction } from "../redaction.ts";
import { rangeIn, resolveRange } from "../time-range.ts";
import { momentOf, readShownTask, type View, type ViewDeps } from "./view.ts";

const HISTOGRAM_BUCKETS = 12;

/** `GET api/errors?text=&since=&until=&sort=&group=` */
export const ERRORS: View = {
  right: "payloads",
  read: async (deps) => {
    const { query, clock } = deps;
    const sort = requireOneOf("sort", query.get("sort") || "newest", ["newest", "size"]);
    const range = resolveRange(rangeIn(query), clock.now());
    const matchesSearch = failureTest({ ...range, text: query.get("text") ?? "" });
    const { letters: failures, complete } = await readFailures(deps.store);
    const retried = await readRetriedFailures(deps.store, deps.now);
    const failed = failures.filter(matchesSearch);
    const retrying = retried.letters.filter(matchesSearch);
    const bucketOf = bucketsIn([...failed, ...retrying]);
    const only = query.get("group") || undefined;
    // To redact the messages of every group, each failed task would have to be read.
    const listsMessages = only !== undefined || !deps.mayHideData;
    const groupsOf = async (alike: readonly DeadLetter[]) => {
      const groups = (await groupFailures(deps.store, alike, deps))
        // A search must not find what was redacted.
        .filter(({ key, last }) => matchesSearch(last) && key === (only ?? key))
        .sort((a, b) => (sort === "size" ? b.failures.length - a.failures.length : 0))
        .slice(0, GROUPS_SHOWN_MAX);
      return mapConcurrent(groups, async (group) => {
        const messages = listsMessages ? await distinctMessages(deps.store, group, deps) : [];
        return { ...answerOf(group, bucketOf, deps), ...(messages.length > 0 && { messages }) };
      });
    };
    return {
      groups: await withLabels(await groupsOf(failed), deps),
      retrying: {
        groups: await withLabels(await groupsOf(retrying), deps),
        complete: retried.complete,
      },
      looked: failures.length,
      complete,
      ...momentOf(deps),
    } satisfies ErrorList;
  },
};

/** Gives each group the label of its newest task. */
async function withLabels(groups: readonly ErrorGroup[], deps: ViewDeps): Promise<ErrorGroup[]> {
  const newestFirst = groups.toSorted((a, b) => Date.parse(b.last) - Date.parse(a.last));
  const examples = newestFirst.map(({ example, name }) => ({ id: example, name }));
  const labels = await readLabels(examples, (id) => readShownTask(deps, id));
  return groups.map((group) => {
    const label = labels.get(group.example);
    return label === undefined ? group : { ...group, label };
  });
}

/** The histogram's buckets evenly divide the time from the first to the last failure. */
function bucketsIn(failures: readonly DeadLetter[]): (at: Date) => number {
  const times = failures.map(({ failedAt }) => failedAt.getTime());
  const since = times.reduce((least, each) => Math.min(least, each), Number.POSITIVE_INFINITY);
  const until = times.reduce((most, each) => Math.max(most, each), 0);
  const spanMs = Math.max(1, until - since + 1);
  return (at) => Math.floor(((at.getTime() - since) / spanMs) * HISTOGRAM_BUCKETS);
}

function answerOf(
  group: FailureGroup,
  bucketOf: (at: Date) => number,
  redaction: Redaction,
): ErrorGroup {
  const { key, last, failures } = group;
  const times = new Array<number>(HISTOGRAM_BUCKETS).fill(0);
  let first = last.failedAt;
  for (const { failedAt } of failures) {
    const at = bucketOf(failedAt);
    times[at] = (times[at] ?? 0) + 1;
    if (failedAt < first) first = failedAt;
  }
  return {
    key,
    name: last.name,
    error: last.error.code ?? last.error.name,
    message: groupMessage(group, redaction),
    count: failures.length,
    first: first.toISOString(),
    last: last.failedAt.toISOString(),
    queues: [...new Set(failures.map(({ queue }) => queue))].toSorted().slice(0, 10),
    example: last.id,
    times,
    ...(failures.every(({ error }) => error.noAlert) && { routine: true }),
  };
}
