/** The tasks of one queue at one revision, so that each is in exactly one set. */
import type { Revision } from "../../store/store.ts";
import type { MomentStore } from "../read/one-moment.ts";
import { isBeingRemoved } from "../read/task-reader.ts";
import { type TaskView, viewOf } from "../read/view.ts";
import { byTime, type TimePosition } from "./listing.ts";
import {
  type ComingTasks,
  type DueSet,
  idBatches,
  type SetName,
  type SetSlice,
  type Sets,
  type TaskSet,
  withoutTimes,
} from "./task-set.ts";

/** Use it only briefly, because the store forgets its history. */
export class QueueMoment {
  readonly #store: MomentStore;
  readonly #sets: Sets;
  readonly #coming: ComingTasks;

  /** `sets` read from `store`. */
  constructor(store: MomentStore, sets: Sets, coming: ComingTasks) {
    this.#store = store;
    this.#sets = sets;
    this.#coming = coming;
  }

  get revision(): Revision {
    return this.#store.revision;
  }

  /** In a large queue without the index of tasks, a count of ended tasks may be older. */
  async count(name: SetName): Promise<number> {
    return (await this.#setOf(name)).count();
  }

  /** Ids in small batches, the oldest or the next to run first. */
  async *ids(name: SetName, slice: SetSlice): AsyncGenerator<string[], void> {
    yield* idBatches(await this.#setOf(name), slice);
  }

  /** The scheduled tasks that are not stored yet. */
  coming(): Promise<TimePosition[]> {
    return this.#coming.list(this.#store);
  }

  /** A task, be it stored or coming. */
  async task(id: string): Promise<TaskView | undefined> {
    const task = await this.#store.task(id);
    if (!task) return this.#coming.view(this.#store, id);
    return isBeingRemoved(task) ? undefined : viewOf(task);
  }

  async #setOf(name: SetName): Promise<TaskSet> {
    if (name !== "scheduled") return this.#sets.of(name);
    const [stored, coming] = await Promise.all([this.#sets.scheduled(), this.coming()]);
    return withoutTimes(withComing(stored, coming));
  }
}

function withComing(stored: DueSet, coming: readonly TimePosition[]): DueSet {
  return {
    count: async () => (await stored.count()) + coming.length,
    async first(count, reverse) {
      const some = await stored.first(count, reverse);
      // The sort is stable, so tasks of one millisecond have the same order on every page.
      const all = (reverse ? some.toReversed() : some)
        .concat(coming.toSorted(byTime))
        .sort((one, other) => one.ms - other.ms);
      return (reverse ? all.reverse() : all).slice(0, count);
    },
  };
}
