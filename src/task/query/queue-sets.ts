/**
 * Counts the tasks of one queue by state, and finds their ids by position. It reads keys, and no
 * inputs beyond the small copies in the ready entries that it returns.
 *
 * | set | its cost grows with |
 * |---|---|
 * | pending, running, succeeded, unsuccessful | the position asked for |
 * | scheduled | the same among those of all queues, and at most the queue's own |
 *
 * A store without the index of tasks needs scans for ended and scheduled tasks (`unindexed/`).
 *
 * Answers for users come from a `QueueMoment`. Changes of many tasks may take longer than the store
 * keeps its history, so they read the present, with `ids`.
 */
import { PastStore } from "../../store/past-store.ts";
import type { Revision, Store } from "../../store/store.ts";
import { META_KEY } from "../keys/keyspace.ts";
import { readyRange } from "../keys/ready-keys.ts";
import { currentRevision } from "../read/current-revision.ts";
import { atOneMoment, MomentStore } from "../read/one-moment.ts";
import { hasWholeIndex } from "../records/meta.ts";
import { endedSet } from "./ended-lanes.ts";
import type { TimePosition } from "./listing.ts";
import { QueueMoment } from "./queue-moment.ts";
import {
  type ComingTasks,
  type EndedName,
  idBatches,
  idsOf,
  membersOf,
  type QueueScope,
  type SetName,
  type SetSlice,
  type Sets,
  withoutTimes,
} from "./task-set.ts";
import { pendingSet, runningSet, type ShortSnooze, scheduledSet } from "./unfinished-sets.ts";
import { EndedSets } from "./unindexed/ended-sets.ts";
import { scanScheduled } from "./unindexed/scheduled-set.ts";

const ENDED_STATES = {
  succeeded: ["succeeded"],
  unsuccessful: ["failed", "cancelled", "expired"],
} as const;

/** Which tasks to count and list. */
export interface QueueSetsOptions extends Pick<QueueScope, "queue" | "prefix"> {
  readonly pendingDuring: ShortSnooze;
}

/** A slice of a set. Tasks that have ended after `endedBy` may be left out. */
export interface EndedSlice extends SetSlice {
  readonly endedBy?: number;
}

/** The sets of one queue. Keep it between calls, because it remembers what it has scanned. */
export class QueueSets {
  readonly #scope: QueueScope;
  readonly #snooze: ShortSnooze;
  readonly #coming: ComingTasks;
  readonly #scans: EndedSets;

  constructor(scope: QueueScope, pendingDuring: ShortSnooze, coming: ComingTasks) {
    this.#scope = scope;
    this.#snooze = pendingDuring;
    this.#coming = coming;
    this.#scans = new EndedSets(scope.clock);
  }

  /** How long to pause between scans of ended tasks; 0 with the index, or in a small queue. */
  get pauseMs(): number {
    return this.#scans.reuseMs;
  }

  /** Calls `read` with the queue as it is now. It may be called twice. */
  atOneMoment<Result>(read: (moment: QueueMoment) => Promise<Result>): Promise<Result> {
    return atOneMoment(this.#scope.store, (store) => read(this.#momentOf(store)));
  }

  /** The queue as it was at a recent revision. */
  at(revision: Revision): QueueMoment {
    return this.#momentOf(new MomentStore(this.#scope.store, revision));
  }

  /** The present revision, unless a task is pending. Those in a short snooze do not count. */
  async revisionWithoutPending(): Promise<Revision | undefined> {
    const { store, queue } = this.#scope;
    const page = await store.range(readyRange(queue), { limit: 1, keysOnly: true });
    return page.entries.length > 0 ? undefined : page.revision;
  }

  /**
   * The ids of stored tasks in small batches, the oldest or the next to run first. Each may have
   * changed since.
   */
  async *ids(name: SetName, slice: EndedSlice = {}): AsyncGenerator<string[], void> {
    yield* idBatches(await this.#setsIn(this.#scope.store).of(name, slice.endedBy), slice);
  }

  /**
   * The tasks that have ended up to `last`, without the newest `kept` of them. If that task is not
   * in the set, its whole millisecond counts. `undefined` if the store lacks the index.
   */
  async surplus(name: EndedName, last: TimePosition, kept: number): Promise<string[] | undefined> {
    if (!(await this.#hasIndex(this.#scope.store))) return undefined;
    // At one revision, so that no task is taken in place of one that somebody else has removed.
    const lanes = new PastStore(this.#scope.store, () => currentRevision(this.#scope.store));
    const set = endedSet(this.#scope, ENDED_STATES[name], last.ms, lanes);
    const later = Math.max(0, (await idsOf(await set.first(1, true))).indexOf(last.id));
    return idsOf(await membersOf(set, { to: Math.max(0, (await set.count()) - later - kept) }));
  }

  /** Makes the next counts current. For a caller that has changed ended tasks. */
  forget(): void {
    this.#scans.forget();
  }

  #momentOf(store: MomentStore): QueueMoment {
    return new QueueMoment(store, this.#setsIn(store), this.#coming);
  }

  #setsIn(store: Store): Sets {
    const [scope, snooze] = [{ ...this.#scope, store }, this.#snooze];
    let isIndexed: Promise<boolean> | undefined;
    const hasIndex = () => (isIndexed ??= this.#hasIndex(store));
    const scheduled = async () =>
      ((await hasIndex()) ? scheduledSet : scanScheduled)(scope, snooze);
    const of = async (name: SetName, endedBy?: number) => {
      if (name === "running") return runningSet(scope);
      if (name === "pending") return pendingSet(scope, "highest", snooze);
      if (name === "pendingLower") return pendingSet(scope, "lower", snooze);
      if (name === "scheduled") return withoutTimes(await scheduled());
      if (await hasIndex()) return endedSet(scope, ENDED_STATES[name], endedBy);
      return this.#scans[name](scope);
    };
    return { of, scheduled };
  }

  async #hasIndex(store: Store): Promise<boolean> {
    const hasIndex = hasWholeIndex(await store.get(META_KEY));
    if (hasIndex) this.#scans.reuseMs = 0;
    return hasIndex;
  }
}
