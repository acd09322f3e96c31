/**
 * Implements `app.queues.purge`, which removes the tasks that waited in a queue when the purge
 * began.
 *
 * It pages through the index of pending tasks and, on request, that of scheduled tasks. Each task
 * is removed by a part that applies only if the task is unchanged. Most tasks are "fresh":
 * unchanged since their enqueue. If the spec is small, their index entries have a copy of it, so
 * many are removed per commit without being read. All others, and those that change meanwhile, are
 * read one by one. If the process dies half way, another purge removes the rest.
 *
 * These tasks stay:
 *
 * - tasks that a worker takes meanwhile, and tasks that are enqueued later;
 * - workflows that have begun steps, and these steps (`isWorkflowOrStep`), which must be cancelled
 *   as a whole;
 * - tasks that run the `onFailed` hook of another task (`hookOf`).
 */

import { CLOCKS_APART_MS, type Clock } from "../../base/time/clock.ts";
import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { PageReader } from "../../store/page-reader.ts";
import { del, keyUnchanged, type Part } from "../../store/part.ts";
import { countIn, type KeyRange, pagesOf } from "../../store/range.ts";
import type { Entry, RangePage, Revision, Store } from "../../store/store.ts";
import { HistoryLostError } from "../../store/store-errors.ts";
import { changeTask } from "../../task/changes/change.ts";
import { uniqueDeletes } from "../../task/define/claim.ts";
import { TaskNotFoundError } from "../../task/failure.ts";
import { deadlineWrites } from "../../task/indexes/deadline-entries.ts";
import { taskNameOfHook } from "../../task/keys/hook-names.ts";
import { dueRange, dueTime, META_KEY, taskKey } from "../../task/keys/keyspace.ts";
import { byStateRange, parseByKey } from "../../task/keys/lane-keys.ts";
import { readyRange } from "../../task/keys/ready-keys.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { readOr, type StoredTask } from "../../task/read/task-reader.ts";
import { currentState, isWorkflowOrStep } from "../../task/records/current.ts";
import { decodeDue, decodeReady } from "../../task/records/decode.ts";
import { byEntry, expectedEntry } from "../../task/records/index-entries.ts";
import { hasWholeIndex } from "../../task/records/meta.ts";
import { positionOf } from "../../task/records/position.ts";
import type { ReadyRecord, SpecRecord } from "../../task/records/records.ts";
import { removePart } from "../../task/removal/remove-part.ts";

/** Tasks per page: as many as a few commits hold. */
const PAGE = 960;
/** Reading a task by itself costs about as much as so many entries under `due/`. */
const ENTRIES_PER_TASK = 20;

interface PurgeQueueOptions {
  readonly includeScheduled: boolean;
  /** Ends the purge after the current page. */
  readonly signal: AbortSignal | undefined;
  /** Gets the number of tasks removed so far. */
  readonly onProgress: ((removed: number) => void) | undefined;
  readonly clock: Clock;
  /** The revision that counts as its beginning. Default: the current one. */
  readonly asOf?: Revision | undefined;
}

/** Returns the number of tasks removed. Throws the reason of `signal` when that aborts. */
export async function purgeQueue(
  store: Store,
  queue: string,
  { includeScheduled, signal, onProgress, clock, asOf }: PurgeQueueOptions,
): Promise<number> {
  const begin = asOf ?? (await currentRevision(store));
  let removed = 0;
  const run = async (scan: IndexScan) => {
    for await (const count of purge(store, begin, scan)) {
      removed += count;
      onProgress?.(removed);
      signal?.throwIfAborted();
    }
  };
  signal?.throwIfAborted();
  await run({
    range: readyRange(queue),
    waitingIn: (entry) => {
      const ready = readOr(entry, decodeReady);
      if (ready && staysInPurge(ready)) return undefined;
      // The entry has `attempt` only if the task has a state record, and so is not fresh.
      const fresh = ready?.attempt === undefined ? ready?.spec : undefined;
      return ready && { id: ready.id, part: fresh && removeFreshPart(entry, fresh) };
    },
    fits: (task) => task.stateRevision <= begin && waitsIn(queue, task),
  });
  if (!includeScheduled) return removed;
  const fits = (task: StoredTask) => waitsIn(queue, task);
  if (await hasFewScheduled(store, queue, begin)) {
    const waitingIn = ({ key }: Entry) => parseByKey(key);
    await run({
      range: byStateRange("scheduled", queue),
      revisionFrom: () => begin,
      waitingIn,
      fits,
    });
    return removed;
  }
  // Reads the scheduled tasks of all queues.
  await run({
    range: dueRange(INSTANT_MS_MAX),
    // A task that becomes due during the purge leaves this index and would be missed. So entries
    // that may be due by now are read as of the purge's start. The others are read at the current
    // revision, because reading the past costs the store more.
    revisionFrom: (key) => {
      const isNotDueYet = (dueTime(key) ?? 0) > clock.now() + CLOCKS_APART_MS;
      return isNotDueYet ? undefined : begin;
    },
    waitingIn: (entry) => {
      const due = readOr(entry, decodeDue);
      if (due?.spec && (isWorkflowOrStep(due.spec) || due.spec.hookOf)) return undefined;
      // The entry has a copy of the spec only if the task was never moved, so its queue is right.
      if (due?.spec !== undefined && due.spec.queue !== queue) return undefined;
      return due && { id: due.id, part: due.spec && removeFreshPart(entry, due.spec) };
    },
    fits,
  });
  return removed;
}

/** Whether the index of tasks, as of `begin`, is the cheaper way to the queue's scheduled tasks. */
async function hasFewScheduled(store: Store, queue: string, begin: Revision): Promise<boolean> {
  const meta = await store.get(META_KEY);
  if (!meta || meta.modRevision > begin || !hasWholeIndex(meta)) return false;
  const own = await countIn(store, byStateRange("scheduled", queue));
  return own === 0 || ENTRIES_PER_TASK * own < (await countIn(store, dueRange(INSTANT_MS_MAX)));
}

/** Whether a purge leaves the task of this entry. An entry may lack the spec, but not the name. */
export function staysInPurge(ready: ReadyRecord): boolean {
  return isWorkflowOrStep(ready, ready) || taskNameOfHook(ready.name) !== undefined;
}

interface IndexedTask {
  readonly id: string;
  /** Removes the task. Only set if it has no state yet and the entry holds a copy of its spec. */
  readonly part?: Part | undefined;
}

/** Describes one index, and which of its tasks to remove. */
interface IndexScan {
  readonly range: KeyRange;
  /** Revision at which to read from a key on; by default, and if `undefined`, the current one. */
  readonly revisionFrom?: (key: string) => Revision | undefined;
  /** The task in an index entry; `undefined` if the entry shows that the task stays. */
  waitingIn(entry: Entry): IndexedTask | undefined;
  /** Whether to remove a task that had to be read. */
  fits(task: StoredTask): boolean;
}

/** Purges the entries that the index had at the revision `begin`. Yields a count for each page. */
async function* purge(
  store: Store,
  begin: Revision,
  { range, revisionFrom, waitingIn, fits }: IndexScan,
): AsyncGenerator<number, void> {
  const decide = (task: StoredTask) => {
    // A task that waited at the beginning may have begun steps since.
    const mustStay =
      isWorkflowOrStep(task.spec, task.state) || task.specRevision > begin || !fits(task);
    return mustStay ? { answer: false } : { part: removePart(task), answer: true };
  };
  const reader = new PageReader(store);
  const source = { range: (rest: KeyRange) => pageAsOf(reader, rest, revisionFrom?.(rest.start)) };
  for await (const page of pagesOf(source, range)) {
    const entries = page.entries.filter(({ modRevision }) => modRevision <= begin);
    const waiting = entries.flatMap((entry) => waitingIn(entry) ?? []);
    const remaining = await removeFresh(store, waiting);
    const answers = await readBounded(store, remaining, async ({ id }, store) => {
      const { answer } = await changeTask(store, id, decide).catch(ignoreNotFound);
      return answer;
    });
    yield waiting.length - remaining.length + answers.filter(Boolean).length;
  }
}

/** Removes unchanged tasks in bulk. Returns the tasks that are left. */
async function removeFresh(store: Store, waiting: readonly IndexedTask[]): Promise<IndexedTask[]> {
  const fresh = waiting.filter(({ part }) => part !== undefined);
  const parts = fresh.flatMap(({ part }) => part ?? []);
  const applied = await commitEach(store, parts);
  const gone = new Set(fresh.filter((_, index) => applied[index]));
  return waiting.filter((task) => !gone.has(task));
}

/**
 * Removes a fresh task with all its index entries. One guard on the entry is enough, because every
 * change of the task deletes or rewrites that entry.
 */
function removeFreshPart({ key, modRevision }: Entry, spec: SpecRecord): Part {
  const others = [...deadlineWrites(spec), ...expectedEntry(spec, undefined)];
  const listed = byEntry(spec, currentState(spec, undefined));
  const deletes = [...others, ...listed].map((entry) => del(entry.key));
  return {
    guards: [keyUnchanged(key, modRevision)],
    writes: [del(key), del(taskKey(spec.id, "spec")), ...uniqueDeletes(spec), ...deletes],
  };
}

/** Reads a page as of a revision, or the current one if the store no longer has that revision. */
async function pageAsOf(
  reader: PageReader,
  range: KeyRange,
  revision: Revision | undefined,
): Promise<RangePage> {
  try {
    return await reader.range(range, { limit: PAGE, ...(revision !== undefined && { revision }) });
  } catch (error) {
    if (!(error instanceof HistoryLostError)) throw error;
    return reader.range(range, { limit: PAGE });
  }
}

/** Whether a task is pending or scheduled in this queue, and is not the hook of another task. */
function waitsIn(queue: string, { spec, state: record }: StoredTask): boolean {
  const { state } = currentState(spec, record);
  const waits = state === "pending" || state === "scheduled";
  return waits && !spec.hookOf && positionOf(spec, record).queue === queue;
}

function ignoreNotFound(error: unknown): { answer: boolean } {
  if (error instanceof TaskNotFoundError) return { answer: false };
  throw error;
}
