/** What the parts of `queue-sets.ts` have in common. */
import type { Revision } from "../../store/store.ts";
import type { ScanSource } from "./key-scans.ts";

/** A queue of one task type, which has its name. It has all ids that begin with `prefix`. */
export interface QueueScope extends ScanSource {
  readonly queue: string;
  readonly prefix: string;
}

/** A task of a set: its id, or a read that finds it, unless the task has left the set. */
export type SetMember = string | (() => Promise<string | undefined>);

/** Some tasks of a queue, in an order. A task that changes during a call may be missed. */
export interface TaskSet {
  count(): Promise<number>;
  /** At least the first `count` members, if there are so many. With `reverse`, from the last. */
  first(count: number, reverse: boolean): Promise<SetMember[]>;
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
