/** Reconstructs the earlier states of a task from the store's history. */
import type { Clock } from "../base/time/clock.ts";
import { PastStore } from "../store/past-store.ts";
import { keyRange } from "../store/range.ts";
import { replay } from "../store/replay.ts";
import type { Entry, Revision, Store, WatchEvent } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { taskKey, taskRange } from "../task/keys/keyspace.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { joinTask, readTask, type StoredTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import { isFinal } from "../task/records/state.ts";
import { ERASED_KEY, wasErased } from "../task/removal/erasures.ts";

/** A store may have to look through all changes of this time to find those of one task. */
const REVISIONS_MAX = 200_000;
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

/** Replays the changes of a task; `undefined` when there is none of this id. */
export async function replayTask(
  store: Store,
  clock: Clock,
  id: string,
): Promise<TaskHistory | undefined> {
  const task = await readTask(store, id);
  if (!task) return undefined;
  const wanted = Math.max(0, task.revision - REVISIONS_MAX);
  const span = { after: wanted, until: task.revision, silenceMs: SILENCE_MS };
  const { after, events } = await replay(store, clock, taskRange(id), span);
  const entries = new Map<string, Entry>();
  if (after > 0) {
    const before = await store.range(taskRange(id), { revision: after });
    for (const entry of before.entries) entries.set(entry.key, entry);
  }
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

/** The last removed task with this id, if it had ended, is in the history and was not erased. */
export async function endOfRemoved(
  present: Store,
  clock: Clock,
  id: string,
): Promise<PastEnd | undefined> {
  const at = (revision: Revision) => new PastStore(present, async () => revision);
  const until = await currentRevision(present);
  const span = { after: Math.max(0, until - REVISIONS_MAX), until, silenceMs: SILENCE_MS };
  const changes = async (key: string) => (await replay(present, clock, keyRange(key), span)).events;
  try {
    const [specs, markers] = await Promise.all([changes(taskKey(id, "spec")), changes(ERASED_KEY)]);
    const removal = specs.findLast(({ type }) => type === "delete");
    if (!removal) return undefined;
    const last = await readTask(at(removal.modRevision - 1), id);
    if (!last?.state || !isFinal(last.state.state)) return undefined;
    if (wasErased(markers, last.spec.tags ?? [], removal.modRevision)) return undefined;
    // A removal may take several commits, and the first ones delete what belongs to the task.
    const store = at(last.stateRevision);
    const task = await readTask(store, id);
    return task && { task, store };
  } catch (error) {
    if (error instanceof HistoryLostError) return undefined;
    throw error;
  }
}

/** Lazy, because a handler may have reported its progress a hundred thousand times. */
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
