/**
 * Makes an answer that takes several reads show one moment. Without that, a task that changes its
 * state between two reads would be missed by both, or found by both.
 */
import { PassingStore } from "../../store/passing-store.ts";
import { PastStore } from "../../store/past-store.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { HistoryLostError } from "../../store/store-errors.ts";
import { currentRevision } from "./current-revision.ts";
import { readTask, type StoredTask } from "./task-reader.ts";

/** On a busy store, a long list would otherwise fall further behind with each such read. */
export const PAST_TASKS_MAX = 200;

/**
 * A store at a recent revision. A read of the past costs more with each later commit, and most
 * records have not changed since. So single records are first read in the present.
 */
export class MomentStore extends PassingStore {
  readonly revision: Revision;
  readonly #present: Store;
  #pastTasks = 0;

  constructor(store: Store, revision: Revision) {
    super(new PastStore(store, async () => revision));
    this.#present = store;
    this.revision = revision;
  }

  override async get(key: string): Promise<Entry | undefined> {
    const entry = await this.#present.get(key);
    return entry && entry.modRevision <= this.revision ? entry : this.below.get(key);
  }

  /** A task as it was. After {@link PAST_TASKS_MAX} that have changed since, as it is now. */
  async task(id: string): Promise<StoredTask | undefined> {
    const task = await readTask(this.#present, id);
    if (task && task.revision <= this.revision) return task;
    this.#pastTasks += 1;
    return this.#pastTasks <= PAST_TASKS_MAX ? readTask(this.below, id) : task;
  }
}

/** Calls `read` with the store as it is now, and again if that revision is compacted meanwhile. */
export async function atOneMoment<Result>(
  store: Store,
  read: (moment: MomentStore) => Promise<Result>,
): Promise<Result> {
  const attempt = async () => read(new MomentStore(store, await currentRevision(store)));
  try {
    return await attempt();
  } catch (error) {
    if (error instanceof HistoryLostError) return attempt();
    throw error;
  }
}
