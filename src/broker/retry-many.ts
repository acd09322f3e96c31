/**
 * Retries failed tasks that match a filter over the index of dead letters.
 *
 * Each task is retried by a commit of its own, guarded by the task as it was read, and some commits
 * run in parallel. So calls may overlap, and each task is retried once. A task that fails again
 * meanwhile is a new dead letter, which is left alone: only failures up to the revision at which
 * the first call began are retried, whatever the clocks say. The cursor passes that revision to the
 * next call. If the process dies, tasks retried by then stay retried, and another call with the
 * same filter does the rest.
 */

import { InvalidOptionsError } from "../base/errors.ts";
import type { IdSource } from "../base/ids.ts";
import { inLanes } from "../base/lanes.ts";
import type { LoopWorld } from "../base/loop.ts";
import { requireInteger, requireKnownKeys, shown } from "../base/options.ts";
import { PageReader } from "../store/page-reader.ts";
import { afterKey, inRange, type KeyRange } from "../store/range.ts";
import type { Revision, Store } from "../store/store.ts";
import { changeTask } from "../task/change.ts";
import type { ManualRetryOptions } from "../task/define/control.ts";
import { TaskNotEndedError, TaskNotFoundError, TaskNotUniqueError } from "../task/failure.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import type { Edit } from "./moves/edit.ts";
import { redrivePart } from "./moves/redrive.ts";
import {
  type DeadLetter,
  type DeadLetterFilter,
  FILTER_OPTIONS,
  readLetter,
  resolveFilter,
} from "./queues/dead-letters.ts";

/** Which failed tasks to retry, and how. */
export interface RetryManyOptions extends DeadLetterFilter {
  /** Most tasks to retry, 1 to 10,000. Default 1,000. */
  readonly limit?: number;
  /** The `cursor` of an earlier report, to go on from there. */
  readonly cursor?: string;
  /** Only reports which tasks would be retried. */
  readonly dryRun?: boolean;
  /** Changes to each retried task. */
  readonly change?: ManualRetryOptions;
}

/** The result of a call of `retryMany`. */
export interface RetryManyReport {
  /** Number of retried tasks; with `dryRun`, of those that would be. */
  readonly retried: number;
  /**
   * Number of matching tasks that were not retried: another call had retried or removed them, their
   * `unique` key belongs to another task, or some of their steps still run.
   */
  readonly skipped: number;
  /** The ids of the retried tasks, the oldest failure of each queue first. */
  readonly ids: readonly string[];
  /** Whether more tasks may match. */
  readonly more: boolean;
  /**
   * Pass it to the next call, which goes on from there and skips tasks that have failed again since
   * the first call. `undefined` if no more tasks match.
   */
  readonly cursor: string | undefined;
}

/** Most tasks that one call of {@link retryMany} retries. */
export const RETRY_MANY_MAX = 10_000;

const PAGE = 500;
/** Most index entries that one call reads. */
const KEYS_READ_MAX = 200_000;

/** The environment of {@link retryMany}. */
interface RetryManyWorld {
  readonly store: Store;
  readonly clock: LoopWorld["clock"];
  readonly nextSequence: IdSource;
  /** Validates the changes for tasks of this name, and returns them. */
  readonly editFor: (name: string) => Promise<Edit>;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed. */
export function checkRetryMany(options: RetryManyOptions, now: number): void {
  requireKnownKeys("retryMany", options, [
    ...FILTER_OPTIONS,
    "limit",
    "cursor",
    "dryRun",
    "change",
  ]);
  requireInteger("limit", options.limit ?? 1_000, 1, RETRY_MANY_MAX);
  resolveFilter(options, now);
  if (options.change?.ifRevision === undefined) return;
  throw new InvalidOptionsError(
    "ifRevision applies to a single task only. Omit it: tasks that are no longer failed " +
      "are skipped.",
  );
}

/** Retries the tasks that match `options`, which {@link checkRetryMany} has checked. */
export async function retryMany(
  world: RetryManyWorld,
  options: RetryManyOptions,
): Promise<RetryManyReport> {
  const { limit = 1_000, dryRun = false } = options;
  const filter = resolveFilter(options, world.clock.now());
  const reader = new PageReader(world.store);
  const ids: string[] = [];
  let skipped = 0;
  const { begin, ...from } = await beginningOf(world.store, filter.range, options.cursor);
  let { key } = from;
  for (let keys = 0; keys < KEYS_READ_MAX && ids.length < limit; ) {
    const start = key === "" ? filter.range.start : afterKey(key);
    const page = await reader.range({ start, end: filter.range.end }, { limit: PAGE });
    const letters = page.entries.flatMap((entry) => {
      const letter = entry.modRevision <= begin ? readLetter(entry) : undefined;
      return letter && filter.fits(letter) ? [{ key: entry.key, letter }] : [];
    });
    const chosen = letters.slice(0, limit - ids.length);
    const done = dryRun
      ? chosen.map(() => true)
      : await inLanes(chosen, ({ letter }) => retryLetter(world, letter));
    ids.push(...chosen.filter((_, index) => done[index]).map(({ letter }) => letter.id));
    skipped += done.filter((each) => !each).length;
    const cut = chosen.length < letters.length;
    const last = cut ? chosen.at(-1) : page.entries.at(-1);
    if (!last || (!cut && !page.more)) {
      return { retried: ids.length, skipped, ids, more: false, cursor: undefined };
    }
    keys += page.entries.length;
    key = last.key;
  }
  return { retried: ids.length, skipped, ids, more: true, cursor: `${begin}/${key}` };
}

/**
 * Parses a cursor: the revision at which the first call began, and the key after which to go on.
 */
async function beginningOf(
  store: Store,
  range: KeyRange,
  cursor: string | undefined,
): Promise<{ readonly begin: Revision; readonly key: string }> {
  if (cursor === undefined) return { begin: await currentRevision(store), key: "" };
  const [, begin, key = ""] = /^(\d{1,15})\/(.*)$/s.exec(cursor) ?? [];
  const isOurs = key === "" || inRange(range, key);
  if (begin !== undefined && isOurs) return { begin: Number(begin), key };
  throw new InvalidOptionsError(
    `cursor must come from a previous call with the same filter; got ${shown(cursor)}.`,
  );
}

/**
 * Errors that concern one task only: it is gone, its key is taken, or it or its steps still run.
 */
const SKIPPED = [TaskNotFoundError, TaskNotUniqueError, TaskNotEndedError];

/**
 * Retries one task. Returns false if another call was faster, or the task cannot be retried now.
 */
async function retryLetter(
  { store, clock, nextSequence, editFor }: RetryManyWorld,
  { id, name, failedAt }: DeadLetter,
): Promise<boolean> {
  const facts = { clock, sequence: nextSequence() };
  try {
    const { answer } = await changeTask(store, id, async (task) => {
      const same = task.state?.state === "failed" && task.state.at === failedAt.getTime();
      if (!same) return { answer: false };
      return { part: await redrivePart(store, task, await editFor(name), facts), answer: true };
    });
    return answer;
  } catch (error) {
    if (SKIPPED.some((known) => error instanceof known)) return false;
    throw error;
  }
}
