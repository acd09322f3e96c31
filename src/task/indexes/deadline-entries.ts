/**
 * Builds the writes for the deadline index. An entry `deadline/…/{time}/{id}` has no value, and
 * makes the Beat look at that task once the time has passed (`beat/deadlines.ts`).
 *
 * A task has an entry for each of its deadlines: `expiresAt`, by which it must have started;
 * `deadlineAt`, by which it must have ended; and the end of the grace period after a cancel.
 */

import { del, put, type Write } from "../../store/part.ts";
import { deadlineKeyAt } from "../keys/keyspace.ts";
import type { StoredTask } from "../read/task-reader.ts";
import type { SpecRecord } from "../records/records.ts";
import type { StateRecord } from "../records/state-record.ts";
import { formatOf, type TaskFormat } from "../records/task-format.ts";

/** The entries by which the Beat finds a task that has not started or ended in time. */
export function deadlineWrites(spec: SpecRecord, format?: TaskFormat): Write[] {
  if (spec.expiresAt === undefined && spec.deadlineAt === undefined) return [];
  const times = new Set([spec.expiresAt, spec.deadlineAt].filter((at) => at !== undefined));
  return [...times].map((at) => deadlineWrite(at, spec.id, format ?? formatOf(spec)));
}

type SpecAndState = readonly [spec: SpecRecord, state: StateRecord];

/** The writes that replace the entries of a task whose deadlines or format change. */
export function deadlinesMoved(from: SpecAndState, to: SpecAndState): Write[] {
  const old = deadlineWrites(from[0], formatOf(...from));
  const next = deadlineWrites(to[0], formatOf(...to));
  const stale = old.filter(({ key }) => !next.some((write) => write.key === key));
  return [...next, ...stale.map(({ key }) => del(key))];
}

/** The entry that makes the Beat check a task when the time has passed. */
export function deadlineWrite(at: number, id: string, format: TaskFormat): Write {
  return put(format.deadlineKey(at, id), EMPTY_VALUE);
}

/** Writes the entry with this key for another time, so that the Beat checks its task again then. */
export function deadlineAgain(at: number, key: string): Write {
  return put(deadlineKeyAt(at, key), EMPTY_VALUE);
}

const EMPTY_VALUE = new Uint8Array();

/**
 * Deletes the entries at a task's own deadlines. Entries that the Beat has moved to a later time
 * are not found here; the Beat deletes those itself.
 */
export function deadlineDeletes({ spec, state, cancel }: StoredTask): Write[] {
  const format = formatOf(spec, state);
  const times = [spec.expiresAt, spec.deadlineAt, cancel && cancel.at + cancel.graceMs];
  const known = new Set(times.filter((at) => at !== undefined));
  return [...known].map((at) => del(format.deadlineKey(at, spec.id)));
}
