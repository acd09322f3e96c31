/**
 * The order of the events in a workflow's history (rules 1 and 3), which every replay repeats.
 *
 * The end of a function or a task is stored when it happens, so its revision orders it, and its key
 * breaks ties. Timers, signals, maps and races are recorded only when they are delivered to the
 * handler, which may be hours after later events were stored. So their records say which event they
 * follow.
 */
import type { Position, StoredStep } from "./step-record.ts";

/** Before all events. */
export const START: Position = [0, "", 0];

/** After all events. */
export const END: Position = [Number.MAX_SAFE_INTEGER, "", 0];

/** Negative if `one` comes first, 0 if they are the same. */
export function compare(one: Position, other: Position): number {
  if (one[0] !== other[0]) return one[0] - other[0];
  if (one[1] !== other[1]) return one[1] < other[1] ? -1 : 1;
  return one[2] - other[2];
}

/** The later of two positions. */
export function latest(one: Position, other: Position): Position {
  return compare(one, other) < 0 ? other : one;
}

/** The position directly after another one. */
export function following([revision, key, count]: Position): Position {
  return [revision, key, count + 1];
}

/** After all events of a revision. */
export function endOf(revision: number): Position {
  return [revision + 1, "", 0];
}

/** The position of the event in a step's record. */
export function eventPosition(key: string, { record, revision }: StoredStep): Position {
  return record.position ?? [revision, key, 0];
}

/**
 * The last position that an earlier call of the handler had reached, according to a record.
 * compat(data): older versions did not store it, and delivered every event before they wrote the
 * next record.
 */
export function reachedBy({ record, revision }: StoredStep): Position {
  const { position, askedAfter, fence } = record;
  // Fence 0: written by the end of another step, without the handler.
  return position ?? askedAfter ?? (fence === 0 ? START : endOf(revision - 1));
}
