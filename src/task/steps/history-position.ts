/**
 * Orders the events in a workflow's history, such as the ends of its steps. Every replay must
 * deliver them to the handler in the same order, the one in which they happened (rules 1 and 3 in
 * `worker/steps/engine/README.md`).
 *
 * A *position* in that order is `[revision, key, count]`. The end of a function or a task is stored
 * when it happens, so its position is its revision, its key to break ties, and the count 0.
 *
 * Timers, signals, maps and races are recorded only when they are delivered, which may be hours
 * after later events were stored. Their own revision would put them too late. So their records
 * contain a position: that of the event before them, with a higher count.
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
 * How far in the history the handler had got when this record was written. compat(data): older
 * versions did not store that. But they delivered every event before they wrote the next record, so
 * the handler had seen everything before the record's revision.
 */
export function reachedBy({ record, revision }: StoredStep): Position {
  const { position, askedAfter, fence } = record;
  // `fence` identifies the attempt that wrote the record. 0 means that the end of another step
  // wrote it, without the handler, so it says nothing about the handler.
  return position ?? askedAfter ?? (fence === 0 ? START : endOf(revision - 1));
}
