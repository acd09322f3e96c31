/**
 * Extracts the time of creation from a task's id, so that `latest.ts` can list tasks newest first
 * without an index by time. Two formats contain a time: a generated id has a ULID, and the id of a
 * schedule's task has an instant, as in `report@2030-01-01T00:00:00.000Z`.
 */
import { sequenceFloor, sequenceTime } from "../../keys/ready-keys.ts";

/** An id that contains its time of creation. */
export interface IdTime {
  /** The part before the time; ids that share it sort by their times. */
  readonly prefix: string;
  readonly ms: number;
  /** A lower bound for all ids with this prefix and format that were created at `ms` or later. */
  readonly firstIdAt: (ms: number) => string;
}

/** A ULID, as in generated ids and ids derived from them, such as `01J1RX…5N/part-2`. */
const ULID = /^(.*?)([0-7][0-9A-HJKMNP-TV-Z]{25})(?![0-9A-Z])/;
/** The instant in the ids of a schedule's tasks. */
const TICK = /^(.+?@)(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z)/;

/** If the time in an id is this far from the task's creation, it only looks like one. */
const DEVIATION_MS_MAX = 86_400_000;

/** The time in a task's id; `undefined` for most ids that people chose. */
export function confirmedTimeIn(id: string, createdAt: number): IdTime | undefined {
  const time = unconfirmedTimeIn(id);
  return time && Math.abs(time.ms - createdAt) < DEVIATION_MS_MAX ? time : undefined;
}

/** The time that an id seems to contain. Only its task's creation time can confirm it. */
export function unconfirmedTimeIn(id: string): IdTime | undefined {
  return ulidIn(id) ?? tickIn(id);
}

/**
 * The time at which `id` sorts among ids that have the prefix and format of `series`. For an id of
 * that format, this is its own time. For any other, a binary search up to `untilMs` finds it.
 */
export function sortingTimeIn(series: IdTime, id: string, untilMs: number): number {
  const own = unconfirmedTimeIn(id);
  if (own?.firstIdAt(0) === series.firstIdAt(0)) return own.ms;
  let [low, high] = [0, untilMs];
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2);
    if (series.firstIdAt(middle) <= id) low = middle;
    else high = middle;
  }
  return low;
}

function ulidIn(id: string): IdTime | undefined {
  const [, prefix = "", sequence] = ULID.exec(id) ?? [];
  if (sequence === undefined) return undefined;
  return { prefix, ms: sequenceTime(sequence), firstIdAt: (ms) => prefix + sequenceFloor(ms) };
}

function tickIn(id: string): IdTime | undefined {
  const [, prefix = "", tick = ""] = TICK.exec(id) ?? [];
  if (Number.isNaN(Date.parse(tick))) return undefined;
  return { prefix, ms: Date.parse(tick), firstIdAt: (ms) => prefix + new Date(ms).toISOString() };
}
