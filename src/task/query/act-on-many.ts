/**
 * Applies one change, such as a cancel, a retry or a removal, to all tasks that match a filter.
 *
 * Tasks are listed page by page. Each is changed by a commit of its own, which applies only if the
 * task has not changed since it was listed. A task that has changed is read again, and is changed
 * if it still matches. Tasks enqueued after the call began are left out, or the call might never
 * end.
 *
 * The call stores no progress. If the process dies, repeating the call does the rest: tasks that
 * are already done either no longer match, or get the same change again.
 */

import { InvalidOptionsError, isEtaskError } from "../../base/errors.ts";
import {
  requireBoolean,
  requireInteger,
  requireKnownKeys,
  shown,
} from "../../base/values/options.ts";
import { type ItemView, readBounded, readBoundedThrough } from "../../store/bounded-reads.ts";
import { PastStore } from "../../store/past-store.ts";
import type { Revision, Store } from "../../store/store.ts";
import { HistoryLostError } from "../../store/store-errors.ts";
import type { IfRevision } from "../changes/if-revision.ts";
import { isId } from "../keys/names.ts";
import { currentRevision } from "../read/current-revision.ts";
import type { TaskView } from "../read/view.ts";
import { wrongCursor } from "./listing.ts";
import { ORDERS } from "./on-demand.ts";
import { AS_OF, type Pinned } from "./pin.ts";
import { matchOf, type Query, queryTasks } from "./query.ts";

const PAGE_SIZE = 500;
/** Tries before a task that keeps changing is skipped. */
const TRIES_MAX = 10;
/** Fewer removed tasks are not worth a search for their entries in the index. */
const STALE_MAX = 100;
/** Most ids in a report. */
export const IDS_KEPT = 1_000;
/**
 * How many tasks are changed concurrently. Concurrent changes share commits, and speed matters
 * because a task keeps running until it is cancelled.
 */
const CHANGES_AT_ONCE = 64;

/** Options for a change of many tasks. */
export interface ManyOptions extends Pinned {
  /** Only report which tasks would be changed. Default false. */
  readonly dryRun?: boolean | undefined;
  /** Most tasks to change. Default: all that match. */
  readonly limit?: number | undefined;
  /** Continues an earlier call: the cursor of its report or of its last progress. */
  readonly cursor?: string | undefined;
  /** Called after each page of tasks. */
  readonly onProgress?: ((progress: ManyProgress) => void) | undefined;
  /** Ends the call early; changes already made stay. */
  readonly signal?: AbortSignal | undefined;
}

/** Progress of a change of many tasks. */
export interface ManyProgress {
  /** Tasks changed since the last report, or that a dry run would change. */
  readonly ids: readonly string[];
  readonly done: number;
  readonly skipped: number;
  readonly requested?: number;
  /** Continues after these tasks; absent after the last ones. */
  readonly cursor: string | undefined;
}

/** The result of a change of many tasks. */
export interface ManyReport {
  /** Number of tasks changed, or that a dry run would change. */
  readonly done: number;
  /** Number of matching tasks that could not be changed, such as running ones in a removal. */
  readonly skipped: number;
  /** For a cancel: how many of `done` were only asked to stop; absent if none. */
  readonly requested?: number;
  /** The first 1,000 of the changed tasks. */
  readonly ids: readonly string[];
  /** Continues where the call ended early; absent when all are done. */
  readonly cursor: string | undefined;
}

/** Which tasks to change, and how. */
export interface ManyWork extends Omit<Query, "limit" | "cursor"> {
  /** A condition that needs further reads. A task that fails it does not count as skipped. */
  readonly concerns?: (task: TaskView, store: Store) => Promise<boolean>;
  /** Changes a workflow before its steps, so that it cannot react to their change. */
  readonly parentsFirst?: boolean;
  /** The change removes the task. */
  readonly removes?: boolean;
  /** Whether the task can be changed in its present state; dry runs use it, too. */
  can(task: TaskView): boolean;
  /**
   * Changes the task if it still has the revision in `seen`, and returns whether there was anything
   * to do. An implementation that reads the task's steps must wrap its store with `view`, which
   * bounds the bytes that concurrent changes read. The page already bounds the tasks themselves.
   */
  act(id: string, seen: IfRevision, view: ItemView): Promise<boolean>;
}

const OPTIONS = ["dryRun", "limit", "cursor", "onProgress", "signal"];

/**
 * Validates the options of the call `what`, and splits them into {@link ManyOptions} (`many`) and
 * the options of this particular change (`own`), whose allowed names are `others`.
 */
export function splitManyOptions<T extends ManyOptions>(
  what: string,
  given: T,
  others: readonly string[],
): { readonly many: ManyOptions; readonly own: Omit<T, keyof ManyOptions> } {
  requireKnownKeys(what, given, [...OPTIONS, ...others]);
  const { dryRun, limit, cursor, onProgress, signal, [AS_OF]: asOf, ...own } = given;
  requireBoolean("dryRun", dryRun ?? false);
  if (cursor !== undefined && !isId(cursor)) throw wrongCursor(cursor);
  if (onProgress !== undefined && typeof onProgress !== "function") {
    throw new InvalidOptionsError(`onProgress must be a function; got ${shown(onProgress)}.`);
  }
  const many = { dryRun, limit, cursor, onProgress, signal };
  const defined = Object.entries(many).filter(([, value]) => value !== undefined);
  return { many: { ...Object.fromEntries(defined), [AS_OF]: asOf }, own };
}

/** Changes the tasks that match; a dry run only counts them. */
export async function actOnMany(given: ManyWork, options: ManyOptions): Promise<ManyReport> {
  const { dryRun = false, onProgress, signal, [AS_OF]: asOf } = options;
  const unlimited = Number.MAX_SAFE_INTEGER;
  const limit = requireInteger("limit", options.limit ?? unlimited, 1, unlimited);
  // Tasks that are enqueued later are recognized by revision, because clocks may be wrong.
  const startRevision = asOf ?? (await currentRevision(given.store));
  const work: ManyWork = {
    ...given,
    fits: (task, view) => task.createRevision <= startRevision && given.fits(task, view),
  };
  const { idsFromIndex, dropFromSharedEntries } = ORDERS.loaded ?? (await ORDERS.load());
  const collected = await idsFromIndex({ ...work, cursor: undefined, limit });
  const ids: string[] = [];
  let done = 0;
  let skipped = 0;
  const removed = new Set<string>();
  let { cursor } = options;
  do {
    signal?.throwIfAborted();
    const pageLimit = Math.min(PAGE_SIZE, limit - done);
    const page = await queryTasks({ ...work, cursor, limit: pageLimit, collected });
    const act = (task: TaskView, view: ItemView) =>
      dryRun ? work.can(task) : actOn(work, task, view);
    const listed = asOf === undefined ? page.items : await matchingAt(work, page.items, asOf);
    const tasks = await filterByConcerns(work, listed);
    const finished: string[] = [];
    for (const group of work.parentsFirst ? byDepth(tasks) : [tasks]) {
      const acted = await readBoundedThrough(group, act, CHANGES_AT_ONCE);
      finished.push(...group.flatMap(({ id }, index) => (acted[index] ? [id] : [])));
    }
    if (work.removes && !dryRun) for (const id of finished) removed.add(id);
    done += finished.length;
    skipped += tasks.length - finished.length;
    ids.push(...finished.slice(0, IDS_KEPT - ids.length));
    cursor = page.cursor;
    onProgress?.({ ids: finished, done, skipped, cursor });
  } while (cursor !== undefined && done < limit);
  if (removed.size >= STALE_MAX) {
    // The tasks are gone, so a failure here, as on a full etcd, only leaves lists slower.
    await dropFromSharedEntries({ ...work, cursor, limit }, removed, startRevision).catch(() => {});
  }
  return { done, skipped, ids, cursor };
}

/**
 * Leaves out the tasks that have come to match since a revision, such as a running one that has
 * failed. Only changed tasks are read again. Without that history, they are all left out.
 */
async function matchingAt(work: ManyWork, tasks: readonly TaskView[], asOf: Revision) {
  const verdicts = await readBounded(work.store, tasks, async ({ id, revision }, store) => {
    if (revision <= asOf) return true;
    try {
      const past = new PastStore(store, async () => asOf);
      const before = await matchOf({ store: past, fits: work.fits }, { id });
      return before !== undefined && work.can(before);
    } catch (error) {
      if (error instanceof HistoryLostError) return false;
      throw error;
    }
  });
  return tasks.filter((_, index) => verdicts[index]);
}

async function filterByConcerns({ store, concerns }: ManyWork, tasks: readonly TaskView[]) {
  if (!concerns) return tasks;
  const verdicts = await readBounded(store, tasks, concerns);
  return tasks.filter((_, index) => verdicts[index]);
}

/**
 * Groups tasks by depth: top-level tasks, then their steps, and so on. A step's id is its parent's
 * id, a slash and a name. Pages that are sorted by id already have parents first.
 */
function byDepth(tasks: readonly TaskView[]): TaskView[][] {
  const depthOf = ({ parent }: TaskView) => parent?.split("/").length ?? 0;
  const depths = [...new Set(tasks.map(depthOf))].sort((one, other) => one - other);
  return depths.map((depth) => tasks.filter((task) => depthOf(task) === depth));
}

async function actOn(work: ManyWork, listed: TaskView, view: ItemView): Promise<boolean> {
  let task: TaskView | undefined = listed;
  for (let tries = 0; task && tries < TRIES_MAX; tries += 1) {
    try {
      return work.can(task) && (await work.act(task.id, { ifRevision: task.revision }, view));
    } catch (error) {
      if (!isEtaskError(error) || !SKIPPED_CODES.includes(error.code)) throw error;
      if (error.code !== "CHANGED_SINCE") return false;
      task = await matchOf(work, { id: listed.id });
    }
  }
  return false;
}

/** Errors that concern only one task, which is then skipped. `CHANGED_SINCE` is retried first. */
const SKIPPED_CODES: readonly string[] = [
  "CHANGED_SINCE",
  "TASK_NOT_FOUND",
  "TASK_RUNNING",
  "TASK_ENDED",
  "TASK_NOT_ENDED",
  "TASK_NOT_UNIQUE",
  "TASK_HAS_PARENT",
  "TAG_MISMATCH",
];
