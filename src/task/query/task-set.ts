/** What the parts of `queue-sets.ts` have in common. */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Revision } from "../../store/store.ts";
import type { MomentStore } from "../read/one-moment.ts";
import type { TaskView } from "../read/view.ts";
import type { ScanSource } from "./key-scans.ts";
import type { TimePosition } from "./listing.ts";

const IDS_AT_ONCE = 64;

/** Each task is in one set. `pending` has those of the highest priority. */
export type SetName = "pending" | "pendingLower" | "scheduled" | "running" | EndedName;
/** The sets of ended tasks. */
export type EndedName = "succeeded" | "unsuccessful";

/** A queue of one task type, which has its name. It has all ids that begin with `prefix`. */
export interface QueueScope extends ScanSource {
  readonly queue: string;
  readonly prefix: string;
}

/** A task of a set: its id, or a read that finds it, unless the task has left the set. */
export type SetMember = string | (() => Promise<string | undefined>);

/** Some tasks of a queue, in an order. Read in the present, it may miss a task that changes. */
export interface TaskSet<Member = SetMember> {
  count(): Promise<number>;
  /** At least the first `count` members, if there are so many. With `reverse`, from the last. */
  first(count: number, reverse: boolean): Promise<Member[]>;
}

/** Scheduled tasks with their due times. */
export type DueSet = TaskSet<TimePosition>;

/** The stored tasks of a queue, as one view of the store has them. */
export interface Sets {
  /** Tasks that have ended after `endedBy` may be left out. */
  of(name: SetName, endedBy?: number): Promise<TaskSet>;
  scheduled(): Promise<DueSet>;
}

/** Tasks that count as scheduled although they are not stored yet: the next runs of schedules. */
export interface ComingTasks {
  /** Their ids and due times, in no order. */
  list(moment: MomentStore): Promise<TimePosition[]>;
  /** A stand-in for one of them. Its `revision` is 0. */
  view(moment: MomentStore, id: string): Promise<TaskView | undefined>;
}

/** Positions as `Array.slice` takes them, in a set or in its reverse. */
export interface SetSlice {
  readonly from?: number;
  readonly to?: number;
  readonly reverse?: boolean;
}

/** The set with only the ids of its tasks. */
export function withoutTimes(set: DueSet): TaskSet {
  return {
    count: () => set.count(),
    first: async (count, reverse) => (await set.first(count, reverse)).map(({ id }) => id),
  };
}

/** The ids of a slice, in small batches. */
export async function* idBatches(set: TaskSet, slice: SetSlice): AsyncGenerator<string[], void> {
  const members = await membersOf(set, slice);
  for (let start = 0; start < members.length; start += IDS_AT_ONCE) {
    yield await idsOf(members.slice(start, start + IDS_AT_ONCE));
  }
}

/** The ids of those members that are still in their set. */
export async function idsOf(members: readonly SetMember[]): Promise<string[]> {
  const ids = await mapConcurrent(members, async (each) =>
    typeof each === "string" ? each : each(),
  );
  return ids.filter((id) => id !== undefined);
}

/** The members of a slice. Reads from the end from which the positions count. */
export async function membersOf(
  set: TaskSet,
  { from = 0, to = Infinity, reverse = false }: SetSlice,
): Promise<SetMember[]> {
  if (to === 0) return [];
  if (from >= 0) return (await set.first(to < 0 ? Infinity : to, reverse)).slice(from, to);
  const isFromEnd = to < 0 || to === Infinity;
  return (await set.first(isFromEnd ? -from : Infinity, !reverse)).reverse().slice(from, to);
}

/** A task that has ended, with the revisions of its end, first start and enqueue. */
export interface EndRevisions {
  readonly id: string;
  readonly revision: Revision;
  readonly started: Revision;
  readonly created: Revision;
}

/** Tasks that have ended in one commit are in the order of their starts, and then of their age. */
export function byRevisions(a: EndRevisions, b: EndRevisions): number {
  const byAge = a.created - b.created || byText(a.id, b.id);
  return a.revision - b.revision || a.started - b.started || byAge;
}

/** Whether the id is that of a top-level task of the scope. A step adds a slash to its parent's. */
export function isInScope({ prefix }: QueueScope, id: string | undefined): id is string {
  return id?.startsWith(prefix) === true && !id.includes("/", prefix.length);
}

/** Sorts `items` in place, and returns the first `count`; with `reverse`, from the last. */
export function firstSorted<Item>(
  items: Item[],
  compare: (one: Item, other: Item) => number,
  count: number,
  reverse: boolean,
): Item[] {
  return items.sort(reverse ? (one, other) => compare(other, one) : compare).slice(0, count);
}

/** Orders texts as a store orders keys. */
export function byText(one: string, other: string): number {
  return Number(one > other) - Number(one < other);
}
