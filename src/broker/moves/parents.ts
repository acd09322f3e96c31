import { KeyedMutex } from "../../base/async/keyed-mutex.ts";
import { remember } from "../../base/collections/remember.ts";
import type { Part } from "../../store/part.ts";
import type { Entry, Revision } from "../../store/store.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { othersOf, type StateEntry } from "./next-steps.ts";
import { type ParentSnapshot, parentIn } from "./parent-update.ts";

/** Most parents in the cache; more than the tasks of a worker usually have at a time. */
const CACHED_MAX = 1_000;

/**
 * A worker's cache of the states of parent workflows.
 *
 * The commit that ends a step needs the state of the step's parent, in order to wake it. Thousands
 * of steps may have the same parent, whose state rarely changes, so it is cached. A stale entry
 * does no harm: the commit is guarded by the parent's state, so it is refused, and the state is
 * read again.
 */
export class Parents {
  readonly #readEntry: (key: string) => Promise<Entry | undefined>;
  readonly #cache = new Map<string, Promise<ParentSnapshot>>();
  readonly #mutexByParent = new KeyedMutex();

  /** `read` reads one key, and retries while the store is unavailable. */
  constructor(read: (key: string) => Promise<Entry | undefined>) {
    this.#readEntry = read;
  }

  /**
   * Returns the parent for the end of its step `id`, from the cache if possible. If a
   * later step waits for `id` together with other steps, the result also has the states of those
   * `others`, which are always read from the store.
   */
  async forEndOf(parentId: string, id: string): Promise<ParentSnapshot> {
    const parent = await (this.#cache.get(parentId) ?? this.#read(parentId));
    const others = othersOf(parent, id);
    if (others.length === 0) return parent;
    const read = others.map((each) => this.#readEntry(taskKey(each, "state")));
    const states = await Promise.all(read);
    return { ...parent, others: new Map(others.map((each, at) => [each, states[at]])) };
  }

  /**
   * Calls `end`, which ends step `id`. If a later step waits for `id` together with other steps,
   * the calls for one parent run one at a time. Each of these ends is guarded by the states of the
   * other steps, so of two concurrent ones, one would be refused.
   */
  async exclusively<T>(parentId: string, id: string, end: () => Promise<T>): Promise<T> {
    const parent = await (this.#cache.get(parentId) ?? this.#read(parentId));
    return othersOf(parent, id).length === 0 ? end() : this.#mutexByParent.pass(parentId, end);
  }

  /** Caches the state entry of parent `id` that the caller has read. */
  noteRead(id: string, entry: StateEntry | undefined): void {
    this.cacheParent(id, Promise.resolve(parentIn(id, entry)));
  }

  /** Caches the state that this worker has given task `id` by committing `part` at `revision`. */
  noteWritten(id: string, part: Part, revision: Revision): void {
    const state = writtenState(id, part, revision);
    if (state) this.noteRead(id, state);
  }

  /** Caches a parent, such as one that runs in this worker. A rejection would be cached too. */
  cacheParent(id: string, parent: Promise<ParentSnapshot>): void {
    remember(this.#cache, id, parent, CACHED_MAX);
  }

  #read(id: string): Promise<ParentSnapshot> {
    const read = this.#readEntry(taskKey(id, "state")).then((entry) => parentIn(id, entry));
    this.cacheParent(id, read);
    read.catch(() => this.#cache.delete(id));
    return read;
  }
}

/** The state entry that an applied part has written for task `id`, if any. */
export function writtenState(
  id: string,
  { writes }: Part,
  modRevision: Revision,
): StateEntry | undefined {
  const key = taskKey(id, "state");
  const write = writes.find((each) => each.key === key);
  return write?.op === "put" ? { key, value: write.value, modRevision } : undefined;
}
