/** Finds tasks whose attempts fail and will be retried. */

import { readRefusal } from "../broker/why/why-running.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { PageReader } from "../store/page-reader.ts";
import { sampleSize } from "../store/sampling.ts";
import type { Store } from "../store/store.ts";
import { IDENTITY_KEY, parseTroubleKey, RETRY_RANGE } from "../task/keys/keyspace.ts";
import { readOutline, readOutlines } from "../task/read/outline.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import { pauseCauseOf } from "../task/records/current.ts";
import { isFinal } from "../task/records/state.ts";
import { isPaused } from "../task/steps/paused.ts";

const READS_MAX = { full: 300, brief: 50 };
/** Most running tasks whose steps are read. */
const RUNNING_MAX = 25;

/** A task that is being retried. */
export interface Retrying {
  /** With the error of its last failed attempt. */
  readonly view: TaskView;
  /**
   * Failed attempts, or tries of a step, and the times of the first known and the last one. None if
   * its worker could not start it.
   */
  readonly failures: number;
  readonly since: number;
  readonly at: number;
  /** A transactional step waits for its database. */
  readonly isBlocked?: boolean;
}

/** The beginning of the index of retries. */
export interface RetryingPage {
  readonly tasks: readonly Retrying[];
  /** Tasks that wait for a fix of their code, or for a key. */
  readonly paused: readonly (Pick<Retrying, "view" | "since"> & { readonly task: StoredTask })[];
  readonly more: boolean;
}

/** The tasks whose retries are due first, and those among `others` that are being retried. */
export async function readRetrying(
  store: Store,
  others: readonly string[] = [],
): Promise<RetryingPage> {
  const limit = sampleSize(store, READS_MAX);
  const { entries, more } = await new PageReader(store).range(RETRY_RANGE, { limit });
  const indexed = entries.flatMap(({ key }) => parseTroubleKey(key)?.id ?? []);
  const ids = new Set([...indexed, ...others.slice(0, limit)]);
  const tasks = await readOutlines(store, [...ids]);
  const paused = tasks.flatMap((task) =>
    task && isPaused(task.state)
      ? { task, view: viewOf(task), since: task.state?.pausedAt ?? 0 }
      : [],
  );
  return {
    tasks: tasks.flatMap((task) => (task && retryingOf(task)) ?? []),
    paused,
    more: more || others.length > limit,
  };
}

/** Those among the first of these running tasks in which a step waits for its database. */
export async function readBlocked(
  store: Store,
  now: number,
  ids: readonly string[],
): Promise<Retrying[]> {
  // The first transactional step creates that key.
  if (ids.length === 0 || !(await store.get(IDENTITY_KEY))) return [];
  const found = await readBounded(store, ids.slice(0, RUNNING_MAX), async (id, store) => {
    const task = await readOutline(store, id);
    const refusal = task && (await readRefusal(store, now, task));
    if (!task || !refusal) return [];
    const { at, error } = refusal;
    return [{ view: { ...viewOf(task), error }, failures: 1, since: at, at, isBlocked: true }];
  });
  return found.flat();
}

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
