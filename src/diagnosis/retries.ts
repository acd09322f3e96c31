/**
 * Samples the tasks that are being retried or are paused, for the health checks and the dashboard's
 * list of errors.
 *
 * The store has an index of retries, ordered by due time. If it is short, all of its tasks are
 * read. Otherwise a "survey" reads only index entries to learn which task types occur, and some
 * tasks of each type are read, so that one failing type does not hide another. "Followed" tasks,
 * the examples of earlier warnings, are then read too.
 */

import { interleave, spreadOver } from "../base/collections/fair-share.ts";
import { GRACE_MS } from "../broker/why/rules.ts";
import { readRefusal } from "../broker/why/why-running.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { sampleIteration, sampleSize } from "../store/sampling.ts";
import type { Store } from "../store/store.ts";
import { IDENTITY_KEY } from "../task/keys/keyspace.ts";
import { followedTasks } from "../task/read/followed.ts";
import { readOutline } from "../task/read/outline.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import { hasSteps, pauseCauseOf } from "../task/records/current.ts";
import { isRetry } from "../task/records/index-entries.ts";
import type { OutcomeCounts } from "../task/records/process-records.ts";
import { isFinal } from "../task/records/state.ts";
import { isPaused } from "../task/steps/paused.ts";
import { readExisting, readWithinBudget } from "./light-reads.ts";
import { type IndexedRetry, readFront, recentSurvey } from "./retry-index.ts";

/**
 * An index up to this size is read entirely. Of a longer one, up to this many tasks are read from
 * its front, and as many again by type. `small` applies to the periodic check.
 */
const READS_MAX = { full: 300, small: 50 };
/** Of each type: its oldest tasks, and as many others, which rotate from check to check. */
const OLDEST_OF_TYPE = { full: 25, small: 3 };
/** Entries that are read of the index of paused workflows. */
const PAUSED_PAGE = { full: 300, small: 16 };
/** Running tasks whose steps are read: the oldest, and a rotating few of the others. */
const RUNNING = { oldest: 25, others: 5 };

/** A task that is being retried. */
export interface Retrying {
  /** With the error of its last failed attempt. */
  readonly view: TaskView;
  /**
   * The number of failed attempts, or of failed tries of a step; 0 if the worker could not start
   * the task. `since` and `at` are the times of the first known failure and of the last.
   */
  readonly failures: number;
  readonly since: number;
  readonly at: number;
  /** A transactional step waits for its database. */
  readonly isBlocked?: boolean;
}

/** A sample of the retries. */
export interface RetryingPage {
  readonly tasks: readonly Retrying[];
  /** Tasks that wait for a fix of their code, or for the key that decrypts their data. */
  readonly paused: readonly (Pick<Retrying, "view" | "since"> & { readonly task: StoredTask })[];
  readonly more: boolean;
  /** By type: how many of its tasks in the index were read, and how many were not. */
  readonly coverage: ReadonlyMap<string, { readonly read: number; readonly unread: number }>;
}

/** Where to look besides the index. */
interface RetryHints {
  /** Running tasks that may have failed before. */
  readonly running?: readonly string[];
  /** What the workers report. They name some tasks of each type that keeps failing. */
  readonly outcomes?: readonly OutcomeCounts[];
}

/** All tasks that are being retried; of many, those due first and some of each type. */
export async function readRetrying(
  store: Store,
  now: number,
  { running = [], outcomes = [] }: RetryHints = {},
): Promise<RetryingPage> {
  const readsMax = sampleSize(store, READS_MAX);
  const front = await readFront(store, "retry", readsMax);
  const frontIds = front.entries.map(({ id }) => id);
  const runningIds = running.slice(0, readsMax);
  if (front.more) return sampleLongIndex(store, now, outcomes, interleave([frontIds, runningIds]));
  const tasks = await readExisting(store, [...frontIds, ...runningIds]);
  return { ...retryingAndPaused(tasks), more: running.length > readsMax, coverage: new Map() };
}

/** Reads some tasks of each type, and then as many of `extraIds` as the budget allows. */
async function sampleLongIndex(
  store: Store,
  now: number,
  outcomes: readonly OutcomeCounts[],
  extraIds: readonly string[],
): Promise<RetryingPage> {
  const readsMax = sampleSize(store, READS_MAX);
  const failing = outcomes.filter(({ failed, tag, node }) => failed > 0 && !tag && !node);
  const failingByType = Map.groupBy(failing, ({ name }) => name);
  const [survey, paused] = await Promise.all([
    recentSurvey(store, now, [...failingByType.keys()]),
    readFront(store, "paused", sampleSize(store, PAUSED_PAGE)),
  ]);
  // Each list has ids of one type. The ids are taken from the lists in turn.
  const lists = [
    ...sampleIdsByType(store, paused.entries),
    ...sampleIdsByType(store, survey.entries),
    ...[...failingByType.values()].map((rows) => rows.flatMap(({ tasks }) => tasks).slice(0, 1)),
  ];
  const ids = interleave(spreadOver(lists, readsMax, sampleIteration(store))).slice(0, readsMax);
  const followed = followedTasks(store).filter(({ id }) => !ids.includes(id));
  const byType = [...followed, ...(await readExisting(store, ids))];

  const readIds = new Set([...ids, ...followed.map(({ id }) => id)]);
  const unreadIds = [...new Set(extraIds)].filter((id) => !readIds.has(id));
  const extra = await readWithinBudget(store, unreadIds, byType);
  for (const { id } of extra) readIds.add(id);
  const tasks = [...byType.filter((task) => stillFails(task, now)), ...extra];
  return { ...retryingAndPaused(tasks), more: true, coverage: coverageOf(survey.entries, readIds) };
}

/** A sample of the retries of one type, given its entries in the index. */
export async function readRetryingOf(
  store: Store,
  now: number,
  entries: readonly IndexedRetry[],
): Promise<RetryingPage> {
  const ids = sampleIdsByType(store, entries).flat();
  const tasks = (await readExisting(store, ids)).filter((task) => stillFails(task, now));
  const coverage = coverageOf(entries, new Set(ids));
  return { ...retryingAndPaused(tasks), more: ids.length < entries.length, coverage };
}

/**
 * Estimates the real size of a group of `length` sampled tasks. If the group has all sampled tasks
 * of its type, the unread tasks of that type are assumed to belong to it too.
 */
export function sizeOfGroup({ coverage }: RetryingPage, name: string, length: number): number {
  const { read = 0, unread = 0 } = coverage.get(name) ?? {};
  return read > 0 && length >= read ? Math.max(length, read + unread) : length;
}

/**
 * Picks ids of each type: the oldest, and a rotating choice of the others. Generated ids sort by
 * age. The oldest stay the same between checks, so they are cheap to read again.
 */
function sampleIdsByType(store: Store, entries: readonly IndexedRetry[]): string[][] {
  const oldestMax = sampleSize(store, OLDEST_OF_TYPE);
  return [...Map.groupBy(entries, ({ name }) => name).values()].map((ofType) => {
    const ids = ofType.map(({ id }) => id).sort();
    const newestFirst = ids.slice(oldestMax).reverse();
    const others = spreadOver(newestFirst, oldestMax, sampleIteration(store));
    return interleave([ids.slice(0, oldestMax), others]);
  });
}

function coverageOf(entries: readonly IndexedRetry[], sampled: ReadonlySet<string>) {
  return new Map(
    [...Map.groupBy(entries, ({ name }) => name)].map(([name, ofType]) => {
      const read = ofType.filter(({ id }) => sampled.has(id)).length;
      return [name, { read, unread: ofType.length - read }];
    }),
  );
}

/** Whether a task that was in the index a while ago waits for a retry, or has just begun one. */
function stillFails({ state, attempts }: StoredTask, now: number): boolean {
  if (!state) return false;
  if (isPaused(state)) return true;
  if (state.state === "scheduled") return isRetry(state);
  return !hasSteps(state) && attempts.at(-1)?.error !== undefined && now - state.at < GRACE_MS;
}

function retryingAndPaused(tasks: readonly StoredTask[]): Pick<RetryingPage, "tasks" | "paused"> {
  const paused = tasks.flatMap((task) =>
    isPaused(task.state) ? { task, view: viewOf(task), since: task.state?.pausedAt ?? 0 } : [],
  );
  return { tasks: tasks.flatMap((task) => retryingOf(task) ?? []), paused };
}

/** Samples these running tasks for transactional steps that wait for their database. */
export async function readBlocked(
  store: Store,
  now: number,
  ids: readonly string[],
): Promise<Retrying[]> {
  // The first transactional step creates `IDENTITY_KEY`, so without it there are none.
  if (ids.length === 0 || !(await store.get(IDENTITY_KEY))) return [];
  const followed = followedTasks(store).flatMap(({ id }) => (ids.includes(id) ? id : []));
  const younger = spreadOver(ids.slice(RUNNING.oldest), RUNNING.others, sampleIteration(store));
  const some = new Set([...ids.slice(0, RUNNING.oldest), ...younger, ...followed]);
  const found = await readBounded(store, [...some], async (id, store) => {
    const task = await readOutline(store, id);
    const refusal = task && (await readRefusal(store, now, task));
    if (!task || !refusal) return [];
    const { at, error } = refusal;
    return [{ view: { ...viewOf(task), error }, failures: 1, since: at, at, isBlocked: true }];
  });
  return found.flat();
}

/** Describes a task's failures so far; `undefined` if it is not being retried, or has `noAlert`. */
function retryingOf(task: StoredTask): Retrying | undefined {
  if (isPaused(task.state)) return undefined;
  const view = viewOf(task);
  // No worker could start it.
  if (task.state && pauseCauseOf(task.state) === "worker") {
    return { view, failures: 0, since: task.state.pausedAt ?? 0, at: task.state.at };
  }
  // A workflow sleeps until the next try of a step. `blocked` is 1 if that waits for its database.
  const { tries, at, blocked, error } = task.state?.asleep?.failing ?? {};
  if ((error ?? task.attempts.findLast((each) => each.error)?.error)?.noAlert) return undefined;
  if (tries !== undefined && at !== undefined)
    return { view, failures: tries, since: at, at, isBlocked: blocked === 1 };
  // Otherwise whole attempts have failed.
  const failed = task.attempts.filter((each) => each.error && !each.error.noAlert);
  const [first, last] = [failed[0], failed.at(-1)];
  if (!first || !last || isFinal(view.state)) return undefined;
  const times = { since: first.endedAt, at: last.endedAt };
  return { view: { ...view, error: last.error }, failures: failed.length, ...times };
}
