/**
 * Finds stranded tasks for `etask doctor` and `etask store repair`, and prepares their repair.
 *
 * The Beat starts a scheduled task when it finds the task's entry in the index `due/`. A task is
 * stranded if that entry is missing, so that it never runs. compat(data): Beats before 0.4.0
 * deleted the entry when they could not read the task. The repair writes the entry again. If the
 * task's spec (the record of what was enqueued) is damaged, the repair fails the task instead.
 *
 * No index lists such tasks, so the search reads all tasks, page by page. Each repair is a `Part`,
 * a conditional transaction that applies only if the task is unchanged, so it is safe beside
 * running workers. The same pages are searched for "orphans": running tasks that no live worker
 * has.
 */

import { INSTANT_MS_MAX } from "../base/time/date.ts";
import { failDuePart } from "../broker/moves/promote.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { PageReader } from "../store/page-reader.ts";
import { keyAbsent, type Part } from "../store/part.ts";
import { pagesOf } from "../store/range.ts";
import type { Store } from "../store/store.ts";
import { taskAsRead } from "../task/changes/change.ts";
import { DEFAULT_RETENTION } from "../task/define/enqueue-options.ts";
import { PREFIX } from "../task/keys/families.ts";
import { dueKey, dueRange, idOfDueKey } from "../task/keys/keyspace.ts";
import { readyRange } from "../task/keys/ready-keys.ts";
import { readTasks } from "../task/read/read-tasks.ts";
import { joinRecords, readOr, readRecords, type TaskRecords } from "../task/read/task-reader.ts";
import { currentState } from "../task/records/current.ts";
import { decodeReady } from "../task/records/decode.ts";
import { entriesOf, entryWrite } from "../task/records/index-entries.ts";
import { NEVER_TAKEN, toScheduled } from "../task/records/next-state.ts";
import { formatOf } from "../task/records/task-format.ts";
import { type OrphanedTask, orphansIn, searchRanges } from "./orphaned-tasks.ts";

const PAGE_KEYS = 200;
/** A search ends after the page on which it has this many candidates. */
const CANDIDATES_MAX = 10_000;

/** A stranded task, and the commit that repairs it. */
export interface StrandedTask {
  readonly id: string;
  /** Its state after the repair. It fails if its spec is damaged. */
  readonly state: "scheduled" | "failed";
  readonly repair: Part;
}

/** The result of a search. */
export interface StrandedSearch {
  readonly tasks: readonly StrandedTask[];
  readonly orphans: readonly OrphanedTask[];
  /** False if the search ended at one of its bounds. */
  readonly complete: boolean;
}

/** Searches for stranded tasks. Reads about `keysMax` keys of tasks, and as many index entries. */
export async function findStrandedTasks(
  store: Store,
  now: number,
  keysMax: number = Number.POSITIVE_INFINITY,
): Promise<StrandedSearch> {
  const reader = new PageReader(store);
  const tasks: StrandedTask[] = [];
  /** Tasks with a damaged spec and no state. Whether an index lists them is checked at the end. */
  const damaged: TaskRecords[] = [];
  const orphans: OrphanedTask[] = [];
  const ranges = [...searchRanges(now)];
  const hasCapacity = () => tasks.length + damaged.length + orphans.length < CANDIDATES_MAX;
  // `ranges` is what remains to be read; the first range shrinks with each page.
  for (let keys = 0; ranges[0] && keys < keysMax && hasCapacity();) {
    const page = await readTasks(reader, ranges[0], PAGE_KEYS);
    orphans.push(...(await orphansIn(store, page)));
    const reads = page.groups.map(({ id, entries }) => joinRecords(id, entries, page.revision));
    const found = await readBounded(store, reads, (read, store) => checkReadable(store, read, now));
    tasks.push(...found.flat());
    damaged.push(
      ...reads.filter(({ unreadable, state }) => unreadable === "damaged-spec" && !state),
    );
    keys += page.keys;
    if (page.rest) ranges[0] = page.rest;
    else ranges.shift();
  }
  const unlisted = await withoutIndexEntry(store, damaged, keysMax);
  const check = (read: TaskRecords, store: Store) => checkDamaged(store, read, now);
  tasks.push(...(await readBounded(store, unlisted ?? [], check)).flat());
  return { tasks, orphans, complete: ranges.length === 0 && unlisted !== undefined };
}

/** Returns the task if it is stranded: it is due, and has no entry. Otherwise returns nothing. */
async function checkReadable(
  store: Store,
  read: TaskRecords,
  now: number,
): Promise<StrandedTask[]> {
  const { id, task } = read;
  if (!task) return [];
  const state = currentState(task.spec, task.state);
  if (state.state !== "scheduled" || state.dueAt === undefined || state.dueAt > now) return [];
  const due = formatOf(task.spec, state).dueKey(state.dueAt, id);
  if ((await store.get(due)) || (await hasChanged(store, read))) return [];
  // The repair restores the task's index entries, except those that last across states (`stays`):
  // its unique key and its permits of limits. Another task may have those by now.
  const entries = entriesOf(task.spec, state).filter(({ stays }) => !stays);
  const writes = entries.map(entryWrite);
  const repair = { guards: [...taskAsRead(read), keyAbsent(due)], writes };
  return [{ id, state: "scheduled", repair }];
}

/**
 * Checks a task with a damaged spec that no index lists. It is stranded unless it has changed since
 * it was read, and the repair fails it.
 */
async function checkDamaged(store: Store, read: TaskRecords, now: number): Promise<StrandedTask[]> {
  if (await hasChanged(store, read)) return [];
  // The repair treats it as a due task, with an entry that does not exist (revision 0).
  const missing = { key: dueKey(now, read.id), modRevision: 0 };
  const state = toScheduled(NEVER_TAKEN, now, { dueAt: now });
  const facts = { at: now, failedMs: DEFAULT_RETENTION.failedMs };
  return [{ id: read.id, state: "failed", repair: failDuePart(missing, read, state, facts) }];
}

async function hasChanged(store: Store, before: TaskRecords): Promise<boolean> {
  const { specRevision, stateRevision } = await readRecords(store, before.id);
  return specRevision !== before.specRevision || stateRevision !== before.stateRevision;
}

/**
 * Those of the tasks that neither `due/` nor `ready/` (the queues) lists; `undefined` if these
 * indexes have over `keysMax` entries. Both are read in full, because the key of a task's entry
 * cannot be computed from a damaged spec.
 */
async function withoutIndexEntry(
  store: Store,
  reads: readonly TaskRecords[],
  keysMax: number,
): Promise<TaskRecords[] | undefined> {
  if (reads.length === 0) return [];
  const unlisted = new Map(reads.map((read) => [read.id, read]));
  let keys = 0;
  for (const index of [dueRange(INSTANT_MS_MAX), readyRange()]) {
    for await (const { entries } of pagesOf(new PageReader(store), index)) {
      for (const entry of entries) {
        const isDue = entry.key.startsWith(PREFIX.due);
        unlisted.delete((isDue ? idOfDueKey(entry.key) : readOr(entry, decodeReady)?.id) ?? "");
      }
      keys += entries.length;
      if (keys > keysMax) return undefined;
    }
  }
  return [...unlisted.values()];
}
