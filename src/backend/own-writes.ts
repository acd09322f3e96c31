/**
 * Remembers the store revisions at which an app's own commits were applied. The code that waits for
 * a task's result (`waiters.ts`) uses them in two ways:
 *
 * Right after an enqueue, it can skip reading the task, because the caller cannot have heard of any
 * later change (`isCurrent`). And after the app has changed a task, for example by a manual retry,
 * it must not trust an older final state that a lagging watch delivers (`changedAt`).
 *
 * A `Part` is one conditional transaction: guards (conditions on keys) and writes. An *epoch* is a
 * period in which the store has lost no writes; a restore or a lossy failover ends it, and makes
 * the remembered revisions meaningless.
 */

import type { Clock } from "../base/time/clock.ts";
import { type Epoch, epochOf } from "../store/epochs.ts";
import { ObservedStore } from "../store/observed-store.ts";
import type { Part } from "../store/part.ts";
import type { PartResult, Revision, Store } from "../store/store.ts";
import { sameView, type ViewOf } from "../store/views.ts";
import { parseTaskKey } from "../task/keys/keyspace.ts";

const TASKS_MAX = 4_096;

/** Counts the writes of all apps in this process, which may share one turn of the event loop. */
let writesInProcess = 0;

/** Remembers the app's last write, and its last change of each of 4,096 tasks. */
export class OwnWrites {
  /** The revision of the latest write. */
  last: Revision = 0;
  readonly #changedAtById = new Map<string, Revision>();
  readonly #clock: Clock;
  /** The newest revision that was evicted from `#changedAtById`. */
  #newestEvicted: Revision = 0;
  /** The revision at which the store's epoch began, if the store has ever lost writes. */
  #epochSince: Revision | undefined;
  /**
   * The revision of the app's first write that was acknowledged in this turn of the event loop. A
   * write by another app of the process restarts this; the next turn clears it.
   */
  #firstOfTurn: Revision | undefined;
  /** {@link writesInProcess} after this app's last write. */
  #countAtLastWrite = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Whether `revision` is at least that of a write which was acknowledged in this very turn of the
   * event loop. If so, the caller cannot know of a later write by anybody else.
   */
  isCurrent(revision: Revision): boolean {
    return this.#hasJustWrittenLast && revision >= (this.#firstOfTurn as Revision);
  }

  /** Whether this app has written in this turn of the event loop, and no other app since. */
  get #hasJustWrittenLast(): boolean {
    return this.#firstOfTurn !== undefined && this.#countAtLastWrite === writesInProcess;
  }

  /**
   * Returns a revision after which this app has not replaced or removed the task's state. For a
   * task that is not in the map, the newest evicted revision is a safe upper bound.
   */
  changedAt(id: string): Revision {
    return this.#changedAtById.get(id) ?? this.#newestEvicted;
  }

  /** Wraps the store so that each applied transaction is recorded, unless its epoch has ended. */
  through<S extends Store>(store: S): ViewOf<S> {
    const observed = new ObservedStore(store, (parts) => {
      const calledIn = store.epochs?.current;
      return (results) => {
        for (let index = 0; index < results.length; index += 1) {
          const result = results[index] as PartResult;
          const mayBeLost = (epochOf(result) ?? calledIn)?.ended.aborted;
          if (result.applied && !mayBeLost) this.note(parts[index] as Part, result.revision);
        }
      };
    });
    return sameView(store, observed);
  }

  /** Records a transaction that was applied at `revision`. */
  note({ guards }: Part, revision: Revision): void {
    this.last = Math.max(this.last, revision);
    if (!this.#hasJustWrittenLast) {
      this.#firstOfTurn = revision;
      this.#clock.nextTurn(() => {
        this.#firstOfTurn = undefined;
      });
    }
    writesInProcess += 1;
    this.#countAtLastWrite = writesInProcess;
    for (const { is, key } of guards) {
      // A transaction that changes a task's state is recognized by its guard on the state key.
      const id = is === "unchanged" && key.endsWith("#state") && parseTaskKey(key)?.id;
      if (!id) continue;
      this.#changedAtById.delete(id);
      this.#changedAtById.set(id, revision);
    }
    // When the map is full, evict its older half. A `Map` iterates in the order of insertion.
    if (this.#changedAtById.size <= TASKS_MAX) return;
    for (const [id, oldest] of this.#changedAtById) {
      if (this.#changedAtById.size <= TASKS_MAX / 2) break;
      this.#changedAtById.delete(id);
      this.#newestEvicted = Math.max(this.#newestEvicted, oldest);
    }
  }

  /** Whether a write of the app at this revision may belong to an epoch that has ended. */
  mayBeLost(revision: Revision): boolean {
    return this.#epochSince !== undefined && (revision <= this.#epochSince || revision > this.last);
  }

  /** Discards all remembered revisions. Call this when a new epoch of the store has begun. */
  forget({ since }: Epoch): void {
    this.#epochSince = since;
    this.#firstOfTurn = undefined;
    this.last = 0;
    this.#newestEvicted = 0;
    this.#changedAtById.clear();
  }
}
