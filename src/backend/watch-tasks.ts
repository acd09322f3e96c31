/**
 * Reports the changes of all tasks whose id starts with a prefix: as an endless iterator
 * (`watchTasks`), or one page per call (`pollChanges`).
 *
 * The store's events concern single records, but readers want tasks. Everything that one revision
 * did to one task is one change, so an outcome and the last progress written with it stay together.
 * A revision may change many tasks, so each change says from which revision a watch can resume
 * after it without a gap.
 *
 * The records of recently seen tasks are cached, at most {@link CACHED_MAX} of them and none with a
 * large input. Others are read as of the event's revision, so that a change is never shown with
 * later data. Only if that revision has already been compacted are the current records read, in
 * place of those that the change has not written.
 */

import { limitWait } from "../base/async/wait-limit.ts";
import { remember } from "../base/collections/remember.ts";
import type { Clock } from "../base/time/clock.ts";
import { requireInteger } from "../base/values/options.ts";
import { watchChanges } from "../coordination/heartbeats.ts";
import { ignoreLostHistory, untilKeys } from "../coordination/until-keys.ts";
import { withOwnValue } from "../store/entry.ts";
import { inRange, sizeOf } from "../store/range.ts";
import type { Entry, Revision, Store, WatchEvent } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import {
  parseTaskKey,
  TASK_KEYS_MAX,
  type TaskKeySuffix,
  taskRange,
  tasksRange,
} from "../task/keys/keyspace.ts";
import { type ListFilter, prefixOf, rootTestOf } from "../task/query/filter.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { isLarge, LISTED_BYTES_MAX, roughBytes } from "../task/read/outline.ts";
import { joinTask, readOr } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import { decodeProgress } from "../task/records/entry-records.ts";

const CACHED_MAX = 1_000;
/** A task whose records are larger than this is not cached. */
const CACHED_BYTES_MAX = 4_096;
/** Once a page has this many changes, it ends after the last change of the current revision. */
const POLLED_MAX = 200;
/** A read may be stale, so a revision is ahead of the store only if this many reads say so. */
const READS_MAX = 3;

/** What happened to a task; of several changes at one revision, the first in this list. */
export type ChangeKind = "removed" | "enqueued" | "state" | "edited" | "progress";

/** What one revision did to one task. */
export interface TaskChange {
  readonly revision: Revision;
  /**
   * Pass this as `after` to resume behind this change. Usually equal to `revision`; one less if
   * more changes of the same revision follow. Then some of them may be repeated, but none is
   * missed.
   */
  readonly resumeAfter: Revision;
  readonly id: string;
  readonly kind: ChangeKind;
  /** The task after the change; absent if it was removed or its records are damaged. */
  readonly task: TaskView | undefined;
  /** Only in a page of changes that has reached 32 MiB: `task` lacks its input and result. */
  readonly valuesOmitted?: true;
}

type TaskFilter = (task: TaskView) => boolean;

/** The records of one task, by key. */
type Records = Map<string, Entry>;

/** What one revision did to the records of one task. */
interface RecordChange {
  readonly id: string;
  readonly revision: Revision;
  readonly events: WatchEvent[];
  kind: ChangeKind;
}

/**
 * Yields each change after the revision `after`, of the tasks that pass the filter `wanted`.
 *
 * @throws HistoryLostError (`HISTORY_LOST`) when changes after `after` are no longer known.
 */
export async function* watchTasks(
  store: Store,
  prefix: string,
  after: Revision,
  signal: AbortSignal | undefined,
  wanted?: TaskFilter,
): AsyncGenerator<TaskChange, void> {
  const cache = new Map<string, Records>();
  const options = { after, check: { isHuge: prefix === "" }, ...(signal && { signal }) };
  const ended = store.epochs?.current.ended;
  try {
    for await (const { events } of watchChanges(store, tasksRange(prefix), options)) {
      for await (const change of taskChanges(store, cache, events, wanted)) {
        ended?.throwIfAborted();
        yield change;
      }
    }
  } catch (error) {
    // After the store has lost writes, a read at a lost revision may fail with any error. Report
    // the loss instead.
    throw ended?.aborted ? ended.reason : error;
  }
}

/** A page of changes. The changes of one revision are never split across pages. */
export interface ChangePage {
  readonly changes: readonly TaskChange[];
  /** Every change up to this revision has been returned. */
  readonly after: Revision;
}

/**
 * The next changes, or none if `ms` passes first. This watches all tasks, not only the prefix:
 * their changes and the Beat's heartbeat advance `after`. Otherwise, while no task with the prefix
 * changes, `after` would become older than the history that the store keeps.
 *
 * @throws HistoryLostError (`HISTORY_LOST`) when `after` is not in the store's history.
 */
export async function pollChanges(
  store: Store,
  options: Pick<ListFilter, "prefix" | "tag" | "roots"> & { readonly after?: Revision | undefined },
  ms: number,
  { clock, signal }: { readonly clock: Clock; readonly signal?: AbortSignal },
): Promise<ChangePage> {
  const range = tasksRange(prefixOf(options.prefix));
  const wanted = rootTestOf(options);
  let after = await watchStart(store, options.after);
  using limit = limitWait({ clock, ms, signal, late: () => "" });
  const changes: TaskChange[] = [];
  let bytes = 0;
  const wait = { after, signal: limit.signal, check: { isHuge: true } };
  await untilKeys(store, [tasksRange("")], wait, async (batch) => {
    const events = batch.events.filter(({ key }) => inRange(range, key));
    for await (const change of taskChanges(store, new Map(), events, wanted)) {
      changes.push(bytes < LISTED_BYTES_MAX ? change : withoutLargeValues(change));
      bytes += roughBytes(change);
      const isFull = changes.length >= POLLED_MAX || bytes >= LISTED_BYTES_MAX;
      if (!isFull || change.resumeAfter !== change.revision) continue;
      after = change.revision;
      return true;
    }
    after = Math.max(after, batch.revision);
    return changes.length > 0 || undefined;
  });
  return { changes, after };
}

/**
 * Drops a large input and result, for a page that is already full. Such a page must still take the
 * rest of its last revision, which may change a hundred large tasks.
 */
function withoutLargeValues(change: TaskChange): TaskChange {
  if (!change.task || !isLarge(change.task)) return change;
  const task = { ...change.task, input: undefined, result: undefined };
  return { ...change, task, valuesOmitted: true };
}

/**
 * The revision after which a watch begins: the given one, or else the current one.
 *
 * @throws HistoryLostError (`HISTORY_LOST`) if the given one may belong to a lost history.
 */
export async function watchStart(store: Store, given: unknown): Promise<Revision> {
  if (given === undefined) return currentRevision(store);
  const after = requireInteger("after", given, 0, Number.MAX_SAFE_INTEGER);
  let newest = 0;
  for (let reads = 0; reads < READS_MAX && after > newest; reads += 1) {
    newest = await currentRevision(store);
  }
  if (after > newest) {
    throw new HistoryLostError(
      `Revision ${after} is ahead of the store, which is at ${newest}. It comes from another ` +
        "store, or from before a restore. List the tasks again.",
      0,
    );
  }
  const { epochs } = store;
  if (!epochs || epochs.hasUniqueRevisions || after >= epochs.current.since) return after;
  const text = `Revision ${after} is from before a failover or restore. List the tasks again.`;
  throw new HistoryLostError(text, 0);
}

/** Turns the watch events of whole revisions into task changes, and applies the filter. */
async function* taskChanges(
  store: Store,
  cache: Map<string, Records>,
  events: readonly WatchEvent[],
  wanted: TaskFilter | undefined,
): AsyncGenerator<TaskChange, void> {
  // Each change is held back until the next is known, because only the last one yielded for a
  // revision may have that revision as `resumeAfter`.
  let pendingChange: TaskChange | undefined;
  const changes = changesIn(events);
  for (const [index, change] of changes.entries()) {
    const { id, kind, revision } = change;
    const endsRevision = changes[index + 1]?.revision !== revision;
    const before = wanted && kind === "removed" && (await taskBefore(store, cache, change));
    if (kind === "removed") cache.delete(id);
    const task = kind === "removed" ? undefined : await taskAfter(store, cache, change);
    const taskToFilter = before || task;
    if (!wanted || (taskToFilter && wanted(taskToFilter))) {
      if (pendingChange) yield pendingChange;
      pendingChange = { revision, resumeAfter: revision - 1, id, kind, task };
    }
    if (!endsRevision || !pendingChange) continue;
    yield { ...pendingChange, resumeAfter: revision };
    pendingChange = undefined;
  }
}

/** A removed task as it last was. @throws HistoryLostError if that is no longer known. */
async function taskBefore(store: Store, cache: Map<string, Records>, change: RecordChange) {
  const { id } = change;
  const past = { limit: TASK_KEYS_MAX, revision: change.revision - 1 };
  const entries = cache.get(id)?.values() ?? (await store.range(taskRange(id), past)).entries;
  const task = joinTask([...entries], past.revision);
  return task && viewOf(task);
}

/** Groups the events of whole revisions by revision and task, in order of their first events. */
function changesIn(events: readonly WatchEvent[]): RecordChange[] {
  const changes: RecordChange[] = [];
  let byId = new Map<string, RecordChange>();
  for (const event of events) {
    const key = parseTaskKey(event.key);
    const kind = key && kindOf(event, key.part);
    if (!kind) continue;
    if (changes.at(-1)?.revision !== event.modRevision) byId = new Map();
    const { id } = key;
    const change: RecordChange = byId.get(id) ?? {
      id,
      revision: event.modRevision,
      events: [],
      kind,
    };
    if (change.events.length === 0) changes.push(change);
    byId.set(id, change);
    change.events.push(event);
    if (PRECEDENCE.indexOf(kind) < PRECEDENCE.indexOf(change.kind)) change.kind = kind;
  }
  return changes;
}

const PRECEDENCE: readonly ChangeKind[] = ["removed", "enqueued", "state", "edited", "progress"];

/** Classifies an event by the record (`part`) that it concerns; `undefined` to ignore it. */
function kindOf(event: WatchEvent, part: TaskKeySuffix | "attempt"): ChangeKind | undefined {
  // Deleting the spec removes the task. Other records are deleted together with a change of state,
  // so they get the lowest kind, "progress", and the other event decides.
  if (event.type === "delete") return part === "spec" ? "removed" : "progress";
  if (part === "spec") return event.entry.version === 1 ? "enqueued" : "edited";
  if (part === "cancel") return "edited";
  // This record is written together with a state, whose kind takes precedence.
  if (part === "attempt") return "progress";
  // The start of a removal is marked in the progress record. The removal is reported later.
  if (part === "progress" && readOr(event.entry, decodeProgress)?.removing) return undefined;
  return part;
}

/** Returns the task after a change: applies the events to its cached or freshly read records. */
async function taskAfter(
  store: Store,
  cache: Map<string, Records>,
  { id, kind, revision, events }: RecordChange,
): Promise<TaskView | undefined> {
  const known = kind === "enqueued" ? new Map<string, Entry>() : cache.get(id);
  const records = known ?? (await recordsAt(store, id, revision));
  for (const event of events) {
    if (event.type === "put") records.set(event.key, event.entry);
    else records.delete(event.key);
  }
  const entries = [...records.values()];
  const bytes = sizeOf(entries);
  if (bytes > CACHED_BYTES_MAX) cache.delete(id);
  else {
    for (const entry of entries) records.set(entry.key, withOwnValue(entry));
    remember(cache, id, records, CACHED_MAX);
  }
  const task = joinTask(entries, revision);
  return task && viewOf(task);
}

async function recordsAt(store: Store, id: string, revision: Revision): Promise<Records> {
  const range = taskRange(id);
  const past = await store
    .range(range, { limit: TASK_KEYS_MAX, revision })
    .catch(ignoreLostHistory);
  const { entries } = past ?? (await store.range(range, { limit: TASK_KEYS_MAX }));
  return new Map(entries.map((entry) => [entry.key, entry]));
}
