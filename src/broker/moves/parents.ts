import { KeyedMutex } from "../../base/async/keyed-mutex.ts";
import { remember } from "../../base/collections/remember.ts";
import type { Part } from "../../store/part.ts";
import type { Entry, Revision } from "../../store/store.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { othersOf, type StateSeen } from "./next-steps.ts";
import { type ParentSeen, parentIn } from "./parent-update.ts";

/** Most parents remembered; more than the tasks of a worker usually have at a time. */
const CACHED_MAX = 1_000;

/**
 * Caches the states of parents. Thousands of steps may have the same parent, whose state rarely
 * changes. If it has changed since, the part that ends a step is refused, and the state is read
 * again.
 */
export class Parents {
  readonly #readEntry: (key: string) => Promise<Entry | undefined>;
  readonly #cache = new Map<string, Promise<ParentSeen>>();
  readonly #joins = new KeyedMutex();

  /** `read` reads an entry; it retries while the store is away. */
  constructor(read: (key: string) => Promise<Entry | undefined>) {
    this.#readEntry = read;
  }

  /**
   * Returns the parent of step `id` for the end of that step, from the cache if possible. The
   * states of other steps that the next ones wait for are always read.
   */
  async of(parent: string, id: string): Promise<ParentSeen> {
    const seen = await (this.#cache.get(parent) ?? this.#read(parent));
    const others = othersOf(seen, id);
    if (others.length === 0) return seen;
    const read = others.map((each) => this.#readEntry(taskKey(each, "state")));
    const states = await Promise.all(read);
    return { ...seen, others: new Map(others.map((each, at) => [each, states[at]])) };
  }

  /**
   * Calls `end`, which ends step `id`. The ends of steps that a next one waits for together run one
   * at a time: each is guarded by the states of the others, so of two at once one would be refused.
   */
  async exclusively<T>(parent: string, id: string, end: () => Promise<T>): Promise<T> {
    const seen = await (this.#cache.get(parent) ?? this.#read(parent));
    return othersOf(seen, id).length === 0 ? end() : this.#joins.pass(parent, end);
  }

  /** Caches a parent's state as it was read, and returns it. */
  saw(id: string, entry: StateSeen | undefined): ParentSeen {
    const seen = parentIn(id, entry);
    this.#remember(id, Promise.resolve(seen));
    return seen;
  }

  /** Caches a state that this worker has written itself. */
  wrote(id: string, part: Part, revision: Revision): void {
    const state = writtenState(id, part, revision);
    if (state) this.saw(id, state);
  }

  /** Caches the state of a parent that runs in this worker. `seen` must not reject. */
  runsHere(id: string, seen: Promise<ParentSeen>): void {
    this.#remember(id, seen);
  }

  #read(id: string): Promise<ParentSeen> {
    const read = this.#readEntry(taskKey(id, "state")).then((entry) => parentIn(id, entry));
    this.#remember(id, read);
    read.catch(() => this.#cache.delete(id));
    return read;
  }

  #remember(id: string, seen: Promise<ParentSeen>): void {
    remember(this.#cache, id, seen, CACHED_MAX);
  }
}

/** The state that an applied part has given a task. */
export function writtenState(
  id: string,
  { writes }: Part,
  modRevision: Revision,
): StateSeen | undefined {
  const key = taskKey(id, "state");
  const write = writes.find((each) => each.key === key);
  return write?.op === "put" ? { key, value: write.value, modRevision } : undefined;
}
