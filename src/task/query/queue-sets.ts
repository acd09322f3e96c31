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
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { PastStore } from "../../store/past-store.ts";
import { META_KEY } from "../keys/keyspace.ts";
import { readyRange } from "../keys/ready-keys.ts";
import { currentRevision } from "../read/current-revision.ts";
import { hasWholeIndex } from "../records/meta.ts";
import { endedSet } from "./ended-lanes.ts";
import type { TimePosition } from "./listing.ts";
import type { QueueScope, SetMember, TaskSet } from "./task-set.ts";
import { pendingSet, runningSet, type ShortSnooze, scheduledSet } from "./unfinished-sets.ts";
import { EndedSets } from "./unindexed/ended-sets.ts";
import { scanScheduled } from "./unindexed/scheduled-set.ts";

const IDS_AT_ONCE = 64;
const ENDED_STATES = {
  succeeded: ["succeeded"],
  unsuccessful: ["failed", "cancelled", "expired"],
} as const;

/** Each task is in one set. `pending` has those of the highest priority. */
export type SetName = "pending" | "pendingLower" | "scheduled" | "running" | EndedName;
type EndedName = keyof typeof ENDED_STATES;

/** Which tasks to count and list. */
export interface QueueSetsOptions extends Pick<QueueScope, "queue" | "prefix"> {
  readonly pendingDuring: ShortSnooze;
}

/** Positions as `Array.slice` takes them, in a set or in its reverse. */
export interface SetSlice {
  readonly from?: number;
  readonly to?: number;
  readonly reverse?: boolean;
  /** Tasks that have ended after this time may be left out. */
  readonly endedBy?: number;
}

/** The sets of one queue. Keep it between calls, because it remembers what it has scanned. */
export class QueueSets {
  readonly #scope: QueueScope;
  readonly #snooze: ShortSnooze;
  readonly #scans: EndedSets;

  constructor(scope: QueueScope, pendingDuring: ShortSnooze) {
    this.#scope = scope;
    this.#snooze = pendingDuring;
    this.#scans = new EndedSets(scope);
  }

  /** How long to pause between scans of ended tasks; 0 with the index, or in a small queue. */
  get pauseMs(): number {
    return this.#scans.reuseMs;
  }

  /** A count of ended tasks may be {@link pauseMs} old. */
  async count(name: SetName): Promise<number> {
    return (await this.#setOf(name)).count();
  }

  /** Whether a task of any priority is pending, apart from those in a short snooze. */
  async hasPending(): Promise<boolean> {
    const { store, queue } = this.#scope;
    return (await store.range(readyRange(queue), { limit: 1, keysOnly: true })).entries.length > 0;
  }

  /** Ids in small batches, the oldest or the next to run first. Each may have changed since. */
  async *ids(name: SetName, slice: SetSlice = {}): AsyncGenerator<string[], void> {
    const members = await membersOf(await this.#setOf(name, slice.endedBy), slice);
    for (let start = 0; start < members.length; start += IDS_AT_ONCE) {
      yield await idsOf(members.slice(start, start + IDS_AT_ONCE));
    }
  }

  /**
   * The tasks that have ended up to `last`, without the newest `kept` of them. If that task is not
   * in the set, its whole millisecond counts. `undefined` if the store lacks the index.
   */
  async surplus(name: EndedName, last: TimePosition, kept: number): Promise<string[] | undefined> {
    if (!(await this.#hasIndex())) return undefined;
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

  async #setOf(name: SetName, endedBy?: number): Promise<TaskSet> {
    const [scope, snooze] = [this.#scope, this.#snooze];
    if (name === "running") return runningSet(scope);
    if (name === "pending") return pendingSet(scope, "highest", snooze);
    if (name === "pendingLower") return pendingSet(scope, "lower", snooze);
    const hasIndex = await this.#hasIndex();
    if (name === "scheduled") return (hasIndex ? scheduledSet : scanScheduled)(scope, snooze);
    return hasIndex ? endedSet(scope, ENDED_STATES[name], endedBy) : this.#scans[name];
  }

  async #hasIndex(): Promise<boolean> {
    const hasIndex = hasWholeIndex(await this.#scope.store.get(META_KEY));
    if (hasIndex) this.#scans.reuseMs = 0;
    return hasIndex;
  }
}

async function idsOf(members: readonly SetMember[]): Promise<string[]> {
  const ids = await mapConcurrent(members, async (each) =>
    typeof each === "string" ? each : each(),
  );
  return ids.filter((id) => id !== undefined);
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
