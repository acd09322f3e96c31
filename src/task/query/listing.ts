/** What a query asks of an index, and what the index answers. */

import { InvalidOptionsError } from "../../base/errors.ts";
import type { Clock } from "../../base/time/clock.ts";
import { shown } from "../../base/values/options.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { isLarge } from "../read/outline.ts";
import type { StoredTask } from "../read/task-reader.ts";
import type { Selection } from "./filter.ts";

/** A request for one page. */
export interface Listing extends Selection {
  readonly store: Store;
  readonly clock: Clock;
  readonly limit: number;
  /** Where the previous page ended. */
  readonly cursor: string | undefined;
  /** Told how many tasks the index has ruled out without calling `fits`. */
  readonly onSkipped?: (count: number) => void;
}

/** A task that may match, with whatever the index has read of it. */
export interface Listed {
  readonly id: string;
  /** Continues after this task. */
  readonly cursor: string;
  readonly entry?: Entry;
  /** A task with this id that was created after this revision is another one. */
  readonly existedAt?: Revision;
  readonly task?: StoredTask;
}

/** The task for {@link Listed}. A large one is left out, and read again when it is needed. */
export function unlessLarge(task: StoredTask): Pick<Listed, "task"> {
  return isLarge(task) ? {} : { task };
}

/** The tasks in one part of an index, in order. */
export interface IndexSlice {
  readonly listed: readonly Listed[];
  /** Continues after this part; absent after the last one. */
  readonly cursor: string | undefined;
  readonly revision: Revision;
  /** How many keys were read for it. */
  readonly keys: number;
  /** There may be tasks that the index cannot reach. */
  readonly partial?: boolean;
}

/** Yields at least one part, and goes on until one has no cursor. */
export type TaskIndex = (listing: Listing) => AsyncIterable<IndexSlice>;

/** The position of a task in a list that is sorted by time. */
export interface TimePosition {
  readonly ms: number;
  readonly id: string;
}

/** The position in the cursor of a list by time; `undefined` without a cursor. */
export function positionIn(cursor: string | undefined): TimePosition | undefined {
  if (cursor === undefined) return undefined;
  const [, ms, id = ""] = /^(\d{1,15})\/(.*)$/s.exec(cursor) ?? [];
  if (ms === undefined) throw wrongCursor(cursor);
  return { ms: Number(ms), id };
}

/** Orders by time, then by id. */
export function byTime(a: TimePosition, b: TimePosition): number {
  return a.ms - b.ms || Number(a.id > b.id) - Number(a.id < b.id);
}

/** Those after the cursor, the oldest first, or with `direction` -1 the newest. */
export function inTimeOrder(
  positions: readonly (TimePosition & Pick<Listed, "task">)[],
  cursor: string | undefined,
  direction: 1 | -1,
): Listed[] {
  const after = positionIn(cursor);
  return positions
    .filter((position) => !after || direction * byTime(position, after) > 0)
    .sort((a, b) => direction * byTime(a, b))
    .map(({ ms, ...listed }) => ({ ...listed, cursor: `${ms}/${listed.id}` }));
}

/** The error for a cursor of another list. */
export function wrongCursor(cursor: unknown): InvalidOptionsError {
  return new InvalidOptionsError(
    `cursor must come from a previous page of the same list; got ${shown(cursor)}.`,
  );
}
