/**
 * A cache of the task states that a watch has delivered recently, used by `waiters.ts`. A caller
 * who starts to wait for a task a moment after it has ended finds the final state here, and need
 * not read the store.
 */

import { withOwnValue } from "../store/entry.ts";
import type { Entry, Revision, WatchEvent } from "../store/store.ts";
import { parseTaskKey } from "../task/keys/keyspace.ts";

const TASKS_MAX = 4_096;
const BYTES_MAX = 4 * 1_048_576;

/** The latest state of a task, as delivered by a watch. */
export interface RecentState {
  readonly revision: Revision;
  /** `undefined`: the task was removed. */
  readonly state: Entry | undefined;
}

/** The latest state of each task, limited to the last 4,096 changed tasks and 4 MiB. */
export class RecentStates {
  readonly #states = new Map<string, RecentState>();
  #bytes = 0;
  /** Every change after this revision is remembered. */
  completeAfter: Revision;

  /** `after`: the revision after which the watch began. */
  constructor(after: Revision) {
    this.completeAfter = after;
  }

  /**
   * Returns the task's latest state or its removal. Returns `undefined` if the cache has no change
   * of the task (any more), or if its latest change wrote the spec or deleted only the state.
   */
  of(id: string): RecentState | undefined {
    return this.#states.get(id);
  }

  note(event: WatchEvent): void {
    const key = parseTaskKey(event.key);
    if (key?.part !== "spec" && key?.part !== "state") return;
    const { modRevision: revision } = event;
    const removed = event.type === "delete" && key.part === "spec";
    const state = event.type === "put" && key.part === "state" ? event.entry : undefined;
    // Ignore an event without a new state if the same revision has already been recorded. For
    // example, removing a task also deletes its state key, and that must not erase the removal.
    if (!removed && !state && this.#states.get(key.id)?.revision === revision) return;
    this.#forget(key.id);
    if (!removed && !state) return;
    this.#states.set(key.id, { revision, state: state && withOwnValue(state) });
    this.#bytes += state?.value.byteLength ?? 0;
    this.#trim();
  }

  #trim(): void {
    for (const [id, { revision }] of this.#states) {
      if (this.#states.size <= TASKS_MAX && this.#bytes <= BYTES_MAX) return;
      this.#forget(id);
      this.completeAfter = revision;
    }
  }

  #forget(id: string): void {
    this.#bytes -= this.#states.get(id)?.state?.value.byteLength ?? 0;
    this.#states.delete(id);
  }
}
