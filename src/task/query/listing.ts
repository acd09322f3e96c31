/**
 * The types shared by `query.ts`, which fills a page of tasks, and the *indexes* that feed it. Here
 * an index is any function that yields tasks in some order, such as by id or by time of failure. It
 * gets a {@link Listing} (filter, page size and cursor) and yields {@link IndexSlice}s.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import type { Clock } from "../../base/time/clock.ts";
import { shown } from "../../base/values/options.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { queuedMs } from "../keys/ready-keys.ts";
import { isLarge } from "../read/outline.ts";
import type { StoredTask } from "../read/task-reader.ts";
import { currentState } from "../records/current.ts";
import { laneMs } from "../records/index-entries.ts";
import { positionOf } from "../records/position.ts";
import type { Selection } from "./filter.ts";

/** A request for one page. */
export interface Listing extends Selection {
  readonly store: Store;
  readonly clock: Clock;
  readonly limit: number;
  /** Where the previous page ended. */
  readonly cursor: string | undefined;
  /** Called with the number of tasks that the index has checked and left out. */
  readonly onSkipped?: (count: number) => void;
  /** The filter refuses child tasks, and the index may skip the ids below a large workflow. */
  readonly skipsChildren?: boolean;
  /** For the order of ids: the candidates, if the caller has collected them for all pages. */
  readonly collected?: CollectedIds | undefined;
}

/** The sorted ids of all tasks that may have matched at one revision. */
export interface CollectedIds {
  readonly ids: readonly string[];
  readonly revision: Revision;
}

/** A task that may match, with whatever the index has read of it. */
export interface Listed {
  readonly id: string;
  /** Continues after this task. */
  readonly cursor: string;
  /** The task's entry in the index. */
  readonly entry?: Entry;
  /** A revision at which the task existed. One that was created later has only reused its id. */
  readonly existedAt?: Revision | undefined;
  /** Its time in the index at `existedAt`. If the task had another one, the entry was stale. */
  readonly listedMs?: number;
  readonly task?: StoredTask;
}

/** The tasks of index entries, each with its key as the cursor. `idOf` may skip an entry. */
export function listedAt(
  entries: readonly Entry[],
  idOf: (entry: Entry) => string | undefined,
): Listed[] {
  return entries.flatMap((entry) => {
    const id = idOf(entry);
    return id === undefined ? [] : [{ id, cursor: entry.key, entry }];
  });
}

/** The task for {@link Listed}. A large one is left out, and read again when it is needed. */
export function unlessLarge(task: StoredTask): Pick<Listed, "task"> {
  return isLarge(task) ? {} : { task };
}

/** Consecutive tasks of an index, in order. */
export interface IndexSlice {
  readonly listed: readonly Listed[];
  /** Continues after this slice; absent after the last one. */
  readonly cursor: string | undefined;
  readonly revision: Revision;
  /** How many keys were read for it. */
  readonly keys: number;
}

/** What an index yields: at least one slice. The last one has no cursor. */
export type Slices = AsyncGenerator<IndexSlice, void>;

/** The position of a task in a list that is sorted by time. */
export interface TimePosition {
  readonly ms: number;
  readonly id: string;
}

/** The time by which the index sorts a task. */
export function listedMs(task: StoredTask): number {
  const state = currentState(task.spec, task.state);
  if (state.state === "pending") return queuedMs(positionOf(task.spec, state).sequence);
  return state.state === "running" ? (state.takenAt ?? 0) : laneMs(task.spec, state);
}

/** Parses the cursor of a list by time, `{ms}/{id}`; `undefined` without a cursor. */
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

/**
 * Sorts tasks by time, drops those up to the cursor, and gives each its own cursor. With
 * `direction` 1 the oldest comes first, with -1 the newest.
 */
export function inTimeOrder(
  positions: readonly (TimePosition & Pick<Listed, "task" | "listedMs">)[],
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
