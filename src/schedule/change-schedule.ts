/**
 * Reads and writes the stored records of schedules, for `app.schedules` and for the schedules that
 * an app declares in code. A change is a compare-and-swap: read the record, compute the new one,
 * and commit it if the record is unchanged.
 *
 * The Beat also rewrites the record with every run. To tell edits from runs, each `changeSchedule`
 * stores a new random `nonce`, which runs leave as it is.
 */

import type { Runtime } from "../base/async/loop.ts";
import { AGAIN, untilHeld } from "../coordination/until-held.ts";
import { PageReader } from "../store/page-reader.ts";
import { del, keyPresent, keyUnchanged, put } from "../store/part.ts";
import { PastStore } from "../store/past-store.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { commitOnce } from "../task/changes/earlier-copy.ts";
import {
  ChangedSinceError,
  type IfRevision,
  requireUnchanged,
} from "../task/changes/if-revision.ts";
import { nameOfKey, SCHEDULES_RANGE, scheduleKey } from "../task/keys/keyspace.ts";
import { readOr } from "../task/read/task-reader.ts";
import { isScheduleName } from "./resolve-schedule.ts";
import { ScheduleConflictError, ScheduleNotFoundError } from "./schedule-errors.ts";
import {
  type DeclaredRecord,
  decodeSchedule,
  encodeSchedule,
  type ScheduleRecord,
} from "./schedule-record.ts";

/** A schedule as it was read. */
export interface StoredSchedule {
  readonly name: string;
  readonly record: ScheduleRecord;
  readonly revision: Revision;
}

/** A changed record; {@link changeSchedule} adds the nonce. */
export type ScheduleChange = Omit<ScheduleRecord, "nonce">;

/** Returns the new record of a schedule, or `undefined` to leave it as it is. */
export type ScheduleChanger = (
  stored: StoredSchedule | undefined,
) => ScheduleChange | undefined | Promise<ScheduleChange>;

/**
 * Reads a schedule and commits the new record that `change` returns. Starts over if the schedule
 * changes meanwhile. If `change` returns `undefined`, the record stays as it is.
 *
 * `operator` has the options of a person's change, which is never made twice after a lost answer.
 *
 * @throws ChangedSinceError (`CHANGED_SINCE`) when the schedule has changed since it was seen.
 * @throws ScheduleConflictError (`SCHEDULE_CONFLICT`) when it changed during each of 200 tries.
 * @throws ScheduleNotFoundError (`SCHEDULE_NOT_FOUND`) when there is none and `change` creates
 *   none.
 */
export async function changeSchedule(
  store: Store,
  { random }: Pick<Runtime, "random">,
  name: string,
  change: ScheduleChanger,
  operator?: IfRevision,
): Promise<StoredSchedule> {
  const nonce = random.hex(8);
  const attempt = async () => {
    const stored = await readSchedule(store, name);
    // Our own nonce means that an earlier try was applied although it seemed to fail. That happens
    // if the store's response was lost and a run has rewritten the record since.
    if (stored?.record.nonce === nonce) return stored;
    if (stored) await requireNotEditedSince(store, operator ?? {}, stored);
    const changed = await change(stored);
    if (changed === undefined) {
      if (stored) return stored;
      throw new ScheduleNotFoundError(name);
    }
    const record: ScheduleRecord = { ...changed, nonce };
    const key = scheduleKey(name);
    const readAt = stored?.revision ?? 0;
    const writes = [put(key, encodeSchedule(record))];
    const part = { guards: [keyUnchanged(key, readAt)], writes, witness: key };
    if (operator) {
      const revision = await commitOnce(store, part, readAt, `etask schedules get ${name}`);
      return revision === undefined ? AGAIN : { name, record, revision };
    }
    const [result] = await store.commit([part]);
    return result?.applied ? { name, record, revision: result.revision } : AGAIN;
  };
  return untilHeld(attempt, () => contentionError(name));
}

/**
 * Changes a schedule's `declared` field, the bookkeeping about the app whose code declares it. Does
 * nothing if there is no such field or `amend` returns `undefined`. The schedule's settings do not
 * change, so the nonce stays.
 *
 * @throws ScheduleConflictError (`SCHEDULE_CONFLICT`) when it changed during each of 200 tries.
 */
export async function amendDeclared(
  store: Store,
  name: string,
  amend: (declared: DeclaredRecord) => DeclaredRecord | undefined,
): Promise<void> {
  const key = scheduleKey(name);
  const attempt = async () => {
    const stored = await readSchedule(store, name);
    const declared = stored?.record.declared && amend(stored.record.declared);
    if (!declared) return true;
    const writes = [put(key, encodeSchedule({ ...stored.record, declared }))];
    const [result] = await store.commit([{ guards: [keyUnchanged(key, stored.revision)], writes }]);
    return result?.applied ? true : AGAIN;
  };
  await untilHeld(attempt, () => contentionError(name));
}

function contentionError(name: string): ScheduleConflictError {
  return new ScheduleConflictError(
    `The schedule ${name} kept changing during the update. Try again later.`,
  );
}

/**
 * Enforces the caller's `ifRevision`: throws if the schedule was edited after that revision. A
 * newer revision with the same nonce was written by a run, and is no conflict.
 */
async function requireNotEditedSince(
  store: Store,
  expected: IfRevision,
  stored: StoredSchedule,
): Promise<void> {
  const { name, record, revision } = stored;
  try {
    const now = record.paused ? "it has been paused" : "it has had its current settings";
    requireUnchanged(expected, `The schedule ${name}`, revision, now);
  } catch (error) {
    if (!(error instanceof ChangedSinceError)) throw error;
    if ((await nonceAt(store, name, expected.ifRevision)) !== record.nonce) throw error;
  }
}

/** The nonce at a revision; `undefined` if there was no schedule, or the revision was compacted. */
async function nonceAt(
  store: Store,
  name: string,
  revision: Revision | undefined,
): Promise<string | undefined> {
  if (!revision) return undefined;
  try {
    const past = new PastStore(store, () => Promise.resolve(revision));
    return (await readSchedule(past, name))?.record.nonce;
  } catch (error) {
    if (error instanceof HistoryLostError) return undefined;
    throw error;
  }
}

/**
 * Reads one schedule.
 *
 * @throws RecordMalformedError (`RECORD_MALFORMED`) when its record is damaged.
 */
export async function readSchedule(
  store: Store,
  name: string,
): Promise<StoredSchedule | undefined> {
  const entry = await store.get(scheduleKey(name));
  return entry && storedOf(name, entry);
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the entry is not a schedule. */
export function storedOf(name: string, entry: Entry): StoredSchedule {
  return { name, record: decodeSchedule(entry.value), revision: entry.modRevision };
}

/** Removes a schedule, even if its record is damaged, and returns whether there was one. */
export async function removeSchedule(store: Store, name: string): Promise<boolean> {
  const key = scheduleKey(name);
  const [result] = await store.commit([{ guards: [keyPresent(key)], writes: [del(key)] }]);
  return result?.applied === true;
}

/** The schedules among these entries. Damaged ones are reported and left out. */
export function schedulesIn(entries: readonly Entry[]): StoredSchedule[] {
  return entries.flatMap((entry) => {
    const name = nameOfKey(entry.key);
    const record = isScheduleName(name) && readOr(entry, decodeSchedule);
    return record ? [{ name, record, revision: entry.modRevision }] : [];
  });
}

/** The first 1,000 schedules. */
export async function readSchedules(store: Store): Promise<StoredSchedule[]> {
  return schedulesIn((await new PageReader(store).range(SCHEDULES_RANGE)).entries);
}
