/**
 * Tracks the revisions of an app's own commits. `waiters.ts` uses them to skip a read right after
 * an enqueue, and to distrust a task's end that is older than the app's own change of that task.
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
  #last: Revision = 0;
  readonly #changed = new Map<string, Revision>();
  readonly #clock: Clock;
  /** The newest revision that was evicted from `#changed`. */
  #evicted: Revision = 0;
  /** The revision at which the store's epoch began, if the store has ever lost writes. */
  #epochSince: Revision | undefined;
  /** The first write that was answered in this turn of the event loop, after other apps' writes. */
  #firstOfTurn: Revision | undefined;
  /** {@link writesInProcess} after this app's last write. */
  #lastCounted = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Whether a revision is at least that of a write whose answer has only just arrived. Then the
   * caller cannot know of a later write by anybody else.
   */
  isCurrent(revision: Revision): boolean {
    return this.#isLatest && revision >= (this.#firstOfTurn as Revision);
  }

  get #isLatest(): boolean {
    return this.#firstOfTurn !== undefined && this.#lastCounted === writesInProcess;
  }

  /** No write of the app has replaced or removed the task's state after this revision. */
  changedAt(id: string): Revision {
    return this.#changed.get(id) ?? this.#evicted;
  }

  /** A view whose commits are remembered. */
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

  note({ guards }: Part, revision: Revision): void {
    this.#last = Math.max(this.#last, revision);
    if (!this.#isLatest) {
      this.#firstOfTurn = revision;
      this.#clock.nextTurn(() => {
        this.#firstOfTurn = undefined;
      });
    }
    writesInProcess += 1;
    this.#lastCounted = writesInProcess;
    for (const { is, key } of guards) {
      const id = is === "unchanged" && key.endsWith("#state") && parseTaskKey(key)?.id;
      if (!id) continue;
      this.#changed.delete(id);
      this.#changed.set(id, revision);
    }
    if (this.#changed.size <= TASKS_MAX) return;
    for (const [id, oldest] of this.#changed) {
      if (this.#changed.size <= TASKS_MAX / 2) break;
      this.#changed.delete(id);
      this.#evicted = Math.max(this.#evicted, oldest);
    }
  }

  /** Whether a write of the app at this revision may belong to an epoch that has ended. */
  mayBeLost(revision: Revision): boolean {
    return (
      this.#epochSince !== undefined && (revision <= this.#epochSince || revision > this.#last)
    );
  }

  /** Call this when a new epoch of the store has begun. */
  forget({ since }: Epoch): void {
    this.#epochSince = since;
    this.#firstOfTurn = undefined;
    this.#last = 0;
    this.#evicted = 0;
    this.#changed.clear();
  }
}
