/**
 * Remembers the revisions of an app's own commits, for the code that waits for results
 * (`waiters.ts`).
 *
 * - `isCurrent` saves a read. In `await (await task.delay()).result()`, the wait begins in the same
 *   turn of the event loop in which the enqueue was acknowledged. The caller cannot have heard of a
 *   later change by then, so the watch may start at the enqueue's revision.
 * - `changedAt` prevents an outdated result. If the app retries a failed task at revision 20, a
 *   lagging watch may still deliver the failure of revision 10, which the wait must not trust.
 */

import type { Clock } from "../base/time/clock.ts";
import { type Epoch, epochOf } from "../store/epochs.ts";
import { ObservedStore } from "../store/observed-store.ts";
import type { Part } from "../store/part.ts";
import type { PartResult, Revision, Store } from "../store/store.ts";
import { sameView, type ViewOf } from "../store/views.ts";
import { parseTaskKey } from "../task/keys/keyspace.ts";

const TASKS_MAX = 4_096;

/** The `#identity` of the app that wrote last in this process. */
let lastWriter: symbol | undefined;

/** Remembers the app's last write, and its last change of each of 4,096 tasks. */
export class OwnWrites {
  /** The revision of the latest write. */
  last: Revision = 0;
  readonly #changedAtById = new Map<string, Revision>();
  readonly #clock: Clock;
  #newestEvicted: Revision = 0;
  /** After lost writes: the revision at which the current epoch (period without a loss) began. */
  #epochSince: Revision | undefined;
  readonly #identity = Symbol();
  /** The first of the app's consecutive writes in this turn of the event loop. */
  #firstOfTurn: Revision | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether the caller cannot know of a write by anybody else after `revision`. */
  isCurrent(revision: Revision): boolean {
    const first = this.#firstOfTurn;
    return first !== undefined && lastWriter === this.#identity && revision >= first;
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
    if (this.#firstOfTurn === undefined || lastWriter !== this.#identity) {
      this.#firstOfTurn = revision;
      this.#clock.nextTurn(() => {
        this.#firstOfTurn = undefined;
      });
    }
    lastWriter = this.#identity;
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

  /**
   * Whether the app's write at this revision may have been lost. Its writes in the current epoch
   * lie after `#epochSince` and not after `last`. Both bounds matter, because the lost history may
   * have reached higher revisions than the new one.
   */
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
