/**
 * Lists failed tasks, for `app.tasks.failed`.
 *
 * A failed task has a "dead letter": a small index entry with its name, reason and error, sorted by
 * queue and time of failure. A step has one only if its undo has failed. Most filters need only
 * these entries. A filter by node or by `roots` also reads each task, and a filter by tag goes
 * through the tag's index instead.
 */

import { type Clock, systemClock } from "../../base/time/clock.ts";
import type { Instant } from "../../base/time/date.ts";
import type { Duration } from "../../base/time/duration.ts";
import { type Optional, requireKnownKeys } from "../../base/values/options.ts";
import { unwritten } from "../../store/inbox.ts";
import type { Revision, Store } from "../../store/store.ts";
import { type DeadLetter, deadLetterIn } from "../../task/query/dead-letter.ts";
import { type RootFilter, selectionOf } from "../../task/query/filter.ts";
import type { Listed } from "../../task/query/listing.ts";
import { matchOf, pagingOf, type Query, queryIndex } from "../../task/query/query.ts";
import type { AtOption } from "../../task/read/as-of.ts";
import type { Page } from "../../task/read/page.ts";
import { readTask } from "../../task/read/task-reader.ts";
import type { FailReason } from "../../task/records/entry-records.ts";
import { failedEntry } from "../../task/records/index-entries.ts";

export type { DeadLetter };

/** Selects failed tasks. All given conditions must hold. */
export interface DeadLetterFilter extends RootFilter {
  /** The queue in which they waited last. */
  readonly queue?: string;
  readonly reason?: FailReason;
  /** The name or the code of their error. */
  readonly error?: string;
  /** The name of the task. */
  readonly name?: string;
  /** A node that they were meant for or have run on, or one of these. */
  readonly node?: string | readonly string[];
  /** Like `node`, but only the last attempt of a task counts. Prefer `node`. */
  readonly agent?: string | readonly string[];
  /** The prefix of their ids. */
  readonly prefix?: string;
  /** Earliest time of failure: an instant, or how long ago, as in `"10m"`. */
  readonly since?: Instant | Duration;
  /** Latest time of failure, given like `since`. */
  readonly until?: Instant | Duration;
}

/** Options for listing failed tasks. */
export interface DeadLetterListOptions
  extends Optional<Omit<DeadLetterFilter, "tag">>,
    Pick<RootFilter, "tag">,
    AtOption {
  /** Most tasks on a page, 1 to 1,000. Default 100. */
  readonly limit?: number | undefined;
  /** The `cursor` of the previous page. */
  readonly cursor?: string | undefined;
}

/** The options of {@link DeadLetterFilter}. */
export const FILTER_OPTIONS: readonly string[] = [
  "queue",
  "reason",
  "error",
  "name",
  "prefix",
  "since",
  "until",
  "node",
  "agent",
  "tag",
  "roots",
];

/** Lists failed tasks by queue, the oldest failure first. With a tag, the newest task is first. */
export async function listDeadLetters(
  store: Store,
  clock: Clock,
  options: DeadLetterListOptions,
): Promise<Page<DeadLetter>> {
  requireKnownKeys("tasks.failed", options, [...FILTER_OPTIONS, "limit", "cursor", "at"]);
  const selection = selectionOf(options, clock.now());
  const query: Query = { store, clock, order: "letters", ...selection, ...pagingOf(options) };
  const needsTasks = (options.node ?? options.agent) !== undefined || options.roots;
  const read = query.tag ? lettersByTag : needsTasks ? lettersByTask : lettersFromIndex;
  const { items, cursor, revision } = await read(query);
  return { items, cursor, revision };
}

/**
 * Reads the dead letters that were written up to the revision `until`. The result is not `complete`
 * if there are more than one query may read.
 */
export async function readFailures(
  store: Store,
  until: Revision = Number.POSITIVE_INFINITY,
): Promise<{ readonly letters: readonly DeadLetter[]; readonly complete: boolean }> {
  const all = { ...selectionOf({}, 0), limit: Number.POSITIVE_INFINITY, cursor: undefined };
  const query: Query = { store, clock: systemClock, order: "letters", ...all };
  const { items, cursor } = await lettersFromIndex(query, until);
  return { letters: items, complete: cursor === undefined };
}

/** Reads a page from the index entries alone, skipping those written after the revision `until`. */
function lettersFromIndex(query: Query, until = Number.POSITIVE_INFINITY) {
  const letterOf = ({ entry }: Listed) =>
    entry && entry.modRevision <= until ? deadLetterIn(entry) : undefined;
  // The 0 is the cost of an item: no task has to be read.
  return queryIndex(query, letterOf, 0);
}

/** Reads a page through a tag's index. */
function lettersByTag(query: Query): Promise<Page<DeadLetter>> {
  const letterOf = async (listed: Listed, store: Store) => {
    const task = await readTask(store, listed.id);
    if (task?.state?.state !== "failed" || task.state.at > query.untilMs) return undefined;
    // The tag's index has no dead letters, so the letter is rebuilt from the task.
    const { key, value } = failedEntry(task.spec, task.state);
    const matches = await matchOf(query, { ...listed, task });
    return matches && deadLetterIn(unwritten({ key, value: value() }));
  };
  return queryIndex(query, letterOf);
}

/** Reads a page for a filter that needs the whole task. */
function lettersByTask(query: Query): Promise<Page<DeadLetter>> {
  const letterOf = async (listed: Listed, store: Store) =>
    listed.entry &&
    (await matchOf({ store, fits: query.fits }, listed)) &&
    deadLetterIn(listed.entry);
  return queryIndex(query, letterOf);
}
