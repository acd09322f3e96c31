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

/**
 * Remembers what a watch of tasks has delivered recently, so that callers who ask a moment
 * later need not read. Limited to the last 4,096 tasks and 4 MiB.
 */
export class RecentStates {
  readonly #states = new Map<string, RecentState>();
  #bytes = 0;
  #since: Revision;

  /** `after`: the revision after which the watch began. */
  constructor(after: Revision) {
    this.#since = after;
  }

  /** Every change after this revision is remembered. */
  get since(): Revision {
    return this.#since;
  }

  /** The task's latest state or its removal; `undefined` if unknown, or if the state is gone. */
  of(id: string): RecentState | undefined {
    return this.#states.get(id);
  }

  note(event: WatchEvent): void {
    const key = parseTaskKey(event.key);
    if (key?.part !== "spec" && key?.part !== "state") return;
    const { modRevision: revision } = event;
    const removed = event.type === "delete" && key.part === "spec";
    const state = event.type === "put" && key.part === "state" ? event.entry : undefined;
    // The removal of a task also deletes its state, which must not hide the removal.
    if (!removed && !state && this.#states.get(key.id)?.revision === revision) return;
    this.#forget(key.id);
    if (!removed && !state) return;
    this.#states.set(key.id, { revision, state });
    this.#bytes += state?.value.byteLength ?? 0;
    this.#trim();
  }

  #trim(): void {
    for (const [id, { revision }] of this.#states) {
      if (this.#states.size <= TASKS_MAX && this.#bytes <= BYTES_MAX) return;
      this.#forget(id);
      this.#since = revision;
    }
  }

  #forget(id: string): void {
    this.#bytes -= this.#states.get(id)?.state?.value.byteLength ?? 0;
    this.#states.delete(id);
  }
}
