/**
 * Samples the tasks that are being retried or are paused, for the health checks and the dashboard's
 * list of errors.
 *
 * The store has an index of retries, ordered by due time. If it is short, all of its tasks are
 * read. Otherwise a "survey" reads only index entries to learn which task types occur, and some
 * tasks of each type are read, so that one failing type does not hide another. "Followed" tasks,
 * the examples of earlier warnings, are then read too.
 *
 * Sizes come in pairs: `full` for a check on request, and `small` for the periodic background
 * check.
 */

import { interleave, spreadOver } from "../base/collections/fair-share.ts";
import { groupBy } from "../base/collections/group-by.ts";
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
import type { OutcomeCounts } from "../task/records/member-records.ts";
import { isFinal } from "../task/records/state.ts";
import { isPaused } from "../task/steps/paused.ts";
import { readExisting, readFirst } from "./light-reads.ts";
import { type IndexedRetry, readFront, recentSurvey } from "./retry-index.ts";

/**
 * A shorter index is read entirely. Of a longer one, up to this many tasks are read from its front,
 * and as many again by type.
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
  /** Tasks that wait for a fix of their code, or for a key. */
  readonly paused: readonly (Pick<Retrying, "view" | "since"> & { readonly task: StoredTask })[];
  readonly more: boolean;
  /** By type: how many of its tasks in the index were read, and how many were not. */
  readonly shares: ReadonlyMap<string, { readonly read: number; readonly unread: number }>;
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
  const most = sampleSize(store, READS_MAX);
  const front = await readFront(store, "retry", most);
  const first = front.entries.map(({ id }) => id);
  const runningIds = running.slice(0, most);
  if (!front.more) {
    const tasks = await readExisting(store, [...first, ...runningIds]);
    return { ...retryingAndPaused(tasks), more: running.length > most, shares: new Map() };
  }
  const failing = outcomes.filter(({ failed, tag, node }) => failed > 0 && !tag && !node);
  const [survey, paused] = await Promise.all([
    recentSurvey(store, now, [...new Set(failing.map(({ name }) => name))]),
    readFront(store, "paused", sampleSize(store, PAUSED_PAGE)),
  ]);
  const examples = [...groupBy(failing, ({ name }) => name).values()].map((rows) =>
    rows.flatMap(({ tasks }) => tasks).slice(0, 1),
  );
  const lists = [
    ...sampleIdsByType(store, paused.entries),
    ...sampleIdsByType(store, survey.entries),
  ];
  const chosen = spreadOver([...lists, ...examples], most, sampleIteration(store));
  const ids = interleave(chosen).slice(0, most);
  const followed = followedTasks(store).filter(({ id }) => !ids.includes(id));
  const others = [...followed, ...(await readExisting(store, ids))];
  const sampled = new Set([...ids, ...followed.map(({ id }) => id)]);
  const unsampled = interleave([first, runningIds]).filter((id) => !sampled.has(id));
  const due = await readFirst(store, [...new Set(unsampled)], others);
  for (const { id } of due) sampled.add(id);
  const tasks = [...others.filter((task) => stillFails(task, now)), ...due];
  return { ...retryingAndPaused(tasks), more: true, shares: sharesOf(survey.entries, sampled) };
}

/** A sample of the retries of one type, given its entries in the index. */
export async function readRetryingOf(
  store: Store,
  now: number,
  entries: readonly IndexedRetry[],
): Promise<RetryingPage> {
  const ids = sampleIdsByType(store, entries).flat();
  const tasks = (await readExisting(store, ids)).filter((task) => stillFails(task, now));
  const shares = sharesOf(entries, new Set(ids));
  return { ...retryingAndPaused(tasks), more: ids.length < entries.length, shares };
}

/**
 * Estimates the real size of a group of `length` sampled tasks. If the group has all sampled tasks
 * of its type, the unread tasks of that type are assumed to belong to it too.
 */
export function sizeOfGroup({ shares }: RetryingPage, name: string, length: number): number {
  const { read = 0, unread = 0 } = shares.get(name) ?? {};
  return read > 0 && length >= read ? Math.max(length, read + unread) : length;
}

/**
 * Picks ids of each type: the oldest, and a rotating choice of the others. Generated ids sort by
 * age. The oldest stay the same between checks, so they are cheap to read again.
 */
function sampleIdsByType(store: Store, entries: readonly IndexedRetry[]): string[][] {
  const most = sampleSize(store, OLDEST_OF_TYPE);
  return [...groupBy(entries, ({ name }) => name).values()].map((own) => {
    const ids = own.map(({ id }) => id).sort();
    const newestFirst = ids.slice(most).reverse();
    return interleave([ids.slice(0, most), spreadOver(newestFirst, most, sampleIteration(store))]);
  });
}

function sharesOf(entries: readonly IndexedRetry[], sampled: ReadonlySet<string>) {
  return new Map(
    [...groupBy(entries, ({ name }) => name)].map(([name, own]) => {
      const read = own.filter(({ id }) => sampled.has(id)).length;
      return [name, { read, unread: own.length - read }];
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
  // The first transactional step creates that key.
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
  if (task.state && pauseCauseOf(task.state) === "worker") {
    return { view, failures: 0, since: task.state.pausedAt ?? 0, at: task.state.at };
  }
  const { tries, at, blocked, error } = task.state?.asleep?.failing ?? {};
  if ((error ?? task.attempts.findLast((each) => each.error)?.error)?.noAlert) return undefined;
  if (tries !== undefined && at !== undefined)
    return { view, failures: tries, since: at, at, isBlocked: blocked === 1 };
  const failed = task.attempts.filter((each) => each.error && !each.error.noAlert);
  const [first, last] = [failed[0], failed.at(-1)];
  if (!first || !last || isFinal(view.state)) return undefined;
  const times = { since: first.endedAt, at: last.endedAt };
  return { view: { ...view, error: last.error }, failures: failed.length, ...times };
}
