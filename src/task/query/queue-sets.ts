/**
 * Counts the tasks of one queue by state, and finds their ids by position. It reads keys, and no
 * inputs beyond the small copies in the ready entries that it returns.
 *
 * | set | its cost grows with |
 * |---|---|
 * | pending, running | the position asked for |
 * | unsuccessful | the same, and a scan for cancelled and expired tasks |
 * | scheduled | the scheduled tasks of all queues |
 * | succeeded | all tasks of the queue |
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { readyRange } from "../keys/ready-keys.ts";
import { EndedSets } from "./ended-sets.ts";
import type { QueueScope, SetMember, TaskSet } from "./task-set.ts";
import { pendingSet, runningSet, type ShortSnooze, scheduledSet } from "./unfinished-sets.ts";

const IDS_AT_ONCE = 64;

/** Each task is in one set. `pending` has those of the highest priority. */
export type SetName =
  "pending" | "pendingLower" | "scheduled" | "running" | "succeeded" | "unsuccessful";

/** Which tasks to count and list. */
export interface QueueSetsOptions extends Pick<QueueScope, "queue" | "prefix"> {
  readonly pendingDuring: ShortSnooze;
}

/** Positions as `Array.slice` takes them, in a set or in its reverse. */
export interface SetSlice {
  readonly from?: number;
  readonly to?: number;
  readonly reverse?: boolean;
}

/** The sets of one queue. Keep it between calls, because it remembers what it has read. */
export class QueueSets {
  readonly #scope: QueueScope;
  readonly #ended: EndedSets;
  readonly #sets: Readonly<Record<SetName, TaskSet>>;

  constructor(scope: QueueScope, pendingDuring: ShortSnooze) {
    this.#scope = scope;
    this.#ended = new EndedSets(scope);
    this.#sets = {
      pending: pendingSet(scope, "highest", pendingDuring),
      pendingLower: pendingSet(scope, "lower", pendingDuring),
      scheduled: scheduledSet(scope, pendingDuring),
      running: runningSet(scope),
      succeeded: this.#ended.succeeded,
      unsuccessful: this.#ended.unsuccessful,
    };
  }

  /** How long to pause between scans of ended tasks; 0 while the queue is small. */
  get pauseMs(): number {
    return this.#ended.reuseMs;
  }

  /** In a large queue, a count of ended tasks may be {@link pauseMs} old. */
  count(name: SetName): Promise<number> {
    return this.#sets[name].count();
  }

  /** Whether a task of any priority is pending, apart from those in a short snooze. */
  async hasPending(): Promise<boolean> {
    const { store, queue } = this.#scope;
    return (await store.range(readyRange(queue), { limit: 1, keysOnly: true })).entries.length > 0;
  }

  /** Ids in small batches, the oldest or the next to run first. Each may have changed since. */
  async *ids(name: SetName, slice: SetSlice = {}): AsyncGenerator<string[], void> {
    const members = await membersOf(this.#sets[name], slice);
    const idOf = async (member: SetMember) => (typeof member === "string" ? member : member());
    for (let start = 0; start < members.length; start += IDS_AT_ONCE) {
      const ids = await mapConcurrent(members.slice(start, start + IDS_AT_ONCE), idOf);
      yield ids.filter((id) => id !== undefined);
    }
  }

  /** Makes the next counts current. For a caller that has changed ended tasks. */
  forget(): void {
    this.#ended.forget();
  }
}

/** Reads from the end from which the positions count. */
async function membersOf(
  set: TaskSet,
  { from = 0, to = Infinity, reverse = false }: SetSlice,
): Promise<SetMember[]> {
  if (to === 0) return [];
  if (from >= 0) return (await set.first(to < 0 ? Infinity : to, reverse)).slice(from, to);
  const isFromEnd = to < 0 || to === Infinity;
  return (await set.first(isFromEnd ? -from : Infinity, !reverse)).reverse().slice(from, to);
}
