/**
 * Reconstructs the past of a task from the store's revision history, for the dashboard:
 * `replayTask` lists how a task has changed, and `endOfRemoved` finds a task that was already
 * removed. Both reach back only as far as the history has not been compacted.
 */
import type { Clock } from "../base/time/clock.ts";
import { ignoreLostHistory } from "../coordination/until-keys.ts";
import { PastStore } from "../store/past-store.ts";
import { keyRange } from "../store/range.ts";
import { replay } from "../store/replay.ts";
import type { Entry, Revision, Store, WatchEvent } from "../store/store.ts";
import { taskKey, taskRange } from "../task/keys/keyspace.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { joinTask, readTask, type StoredTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import { isFinal } from "../task/records/state.ts";
import { ERASED_KEY, wasErased } from "../task/removal/erasures.ts";

/** How many revisions to look back. A store may have to scan all of them to find one task's. */
const REVISIONS_MAX = 200_000;
/** If no event marks the end of a replay, a silence of this length does. */
const SILENCE_MS = 1_000;

/** The recent changes of a task. */
export interface TaskHistory {
  /** The task before the first of `changes`; `undefined` if it did not exist yet. */
  readonly before: TaskView | undefined;
  /** The task after each revision; `undefined` if it was removed. Iterable only once. */
  readonly changes: Iterable<{ readonly revision: Revision; readonly task: TaskView | undefined }>;
  /** Whether the changes reach back to the enqueue. */
  readonly complete: boolean;
}

/** Returns the recent changes of a task, or `undefined` if no task has this id. */
export async function replayTask(
  store: Store,
  clock: Clock,
  id: string,
): Promise<TaskHistory | undefined> {
  const task = await readTask(store, id);
  if (!task) return undefined;
  const earliestRevision = Math.max(0, task.revision - REVISIONS_MAX);
  const span = { after: earliestRevision, until: task.revision, silenceMs: SILENCE_MS };
  const { after, events } = await replay(store, clock, taskRange(id), span);
  const before = after > 0 ? (await store.range(taskRange(id), { revision: after })).entries : [];
  const entries = new Map(before.map((entry) => [entry.key, entry]));
  return {
    before: viewAt(entries, after),
    changes: changesOf(entries, events),
    complete: after === 0 || task.specRevision > after,
  };
}

/** A task and the store, as they were when it ended. */
export interface PastEnd {
  readonly task: StoredTask;
  readonly store: Store;
}

/**
 * Finds the most recently removed task with this id, as it was when it ended. Returns `undefined`
 * if it had not ended, is no longer in the history, or was *erased*: all tasks with one of its
 * tags, such as a customer's, were removed and must not be shown again.
 */
export async function endOfRemoved(
  present: Store,
  clock: Clock,
  id: string,
): Promise<PastEnd | undefined> {
  const storeAt = (revision: Revision) => new PastStore(present, async () => revision);
  const until = await currentRevision(present);
  const span = { after: Math.max(0, until - REVISIONS_MAX), until, silenceMs: SILENCE_MS };
  const changes = async (key: string) => (await replay(present, clock, keyRange(key), span)).events;
  try {
    const [specs, markers] = await Promise.all([changes(taskKey(id, "spec")), changes(ERASED_KEY)]);
    const removal = specs.findLast(({ type }) => type === "delete");
    if (!removal) return undefined;
    const last = await readTask(storeAt(removal.modRevision - 1), id);
    if (!last?.state || !isFinal(last.state.state)) return undefined;
    if (wasErased(markers, last.spec.tags ?? [], removal.modRevision)) return undefined;
    // A removal may take several commits, and the first ones delete what belongs to the task.
    const store = storeAt(last.stateRevision);
    const task = await readTask(store, id);
    return task && { task, store };
  } catch (error) {
    return ignoreLostHistory(error);
  }
}

/**
 * Applies the events to `entries`, and yields the task after each revision. It is lazy, because a
 * handler may have reported its progress a hundred thousand times.
 */
function* changesOf(entries: Map<string, Entry>, events: readonly WatchEvent[]) {
  for (const [index, event] of events.entries()) {
    if (event.type === "put") entries.set(event.key, event.entry);
    else entries.delete(event.key);
    const revision = event.modRevision;
    if (events[index + 1]?.modRevision === revision) continue;
    yield { revision, task: viewAt(entries, revision) };
  }
}

function viewAt(entries: ReadonlyMap<string, Entry>, revision: Revision): TaskView | undefined {
  const sorted = [...entries.values()].toSorted((a, b) => (a.key < b.key ? -1 : 1));
  const task = joinTask(sorted, revision);
  return task && viewOf(task);
}
