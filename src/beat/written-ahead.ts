/**
 * Finds, for `etask doctor`, the tasks and schedules that will be late because they were written by
 * a process whose clock was ahead.
 *
 * A delay is stored as two times of the same clock: when it was written, and when it ends. If the
 * first is still in the future, either that clock was ahead or this one is behind. The store cannot
 * tell which, so this module only reads, and `etask doctor` leaves the decision to a person.
 */

import { CLOCKS_APART_MS, isFromAhead } from "../base/time/clock.ts";
import { INSTANT_MS_MAX } from "../base/time/date.ts";
import { readSchedules } from "../schedule/change-schedule.ts";
import { setBack } from "../schedule/next-tick.ts";
import { InvalidScheduleError } from "../schedule/schedule-errors.ts";
import type { ScheduleRecord } from "../schedule/schedule-record.ts";
import type { Store } from "../store/store.ts";
import { idOfDueKey, laterDueRange, parseTaskKey, tasksRange } from "../task/keys/keyspace.ts";
import { sequenceFloor } from "../task/keys/ready-keys.ts";
import { readOutlines } from "../task/read/outline.ts";
import { readOr, type StoredTask } from "../task/read/task-reader.ts";
import { currentState } from "../task/records/current.ts";
import { decodeDue } from "../task/records/decode.ts";

/** Most entries read of each range. */
const READ_MAX = 1_000;

/** A scheduled task whose delay begins in the future. */
export interface TaskFromAhead {
  readonly id: string;
  /** How far in the future it begins. */
  readonly aheadMs: number;
  /** Its length; `undefined` for a sleeping workflow, whose steps hold its times. */
  readonly delayMs: number | undefined;
}

/**
 * Finds such tasks in two samples: the tasks that are due next, and those whose generated id, which
 * begins with a timestamp, lies in the future.
 */
export async function tasksFromAhead(store: Store, now: number): Promise<TaskFromAhead[]> {
  const from = now + 2 * CLOCKS_APART_MS;
  const firstId = (ms: number) => tasksRange(sequenceFloor(ms)).start;
  const [due, generated] = await Promise.all([
    store.range(laterDueRange(from, INSTANT_MS_MAX), { limit: READ_MAX }),
    store.range({ start: firstId(from), end: firstId(INSTANT_MS_MAX) }, { limit: READ_MAX }),
  ]);
  const ids = new Set([
    ...due.entries.flatMap((entry) => {
      // Only a task that never changed has a copy of its spec here, which saves reading it.
      const copy = readOr(entry, decodeDue)?.spec;
      return copy && !isFromAhead(copy.createdAt, now) ? [] : (idOfDueKey(entry.key) ?? []);
    }),
    ...generated.entries.flatMap(({ key }) => parseTaskKey(key)?.id ?? []),
  ]);
  const tasks = await readOutlines(store, [...ids]);
  return tasks.flatMap((task) => (task && fromAhead(task, now)) ?? []);
}

/** Describes the task if it is scheduled with a delay that began in the future. */
function fromAhead({ id, spec, state }: StoredTask, now: number): TaskFromAhead | undefined {
  const current = currentState(spec, state);
  const { at, dueAt, asleep } = current;
  if (current.state !== "scheduled" || dueAt === undefined || !isFromAhead(at, now)) return;
  // A due time that was given as a date (`dated`), or comes from a schedule, does not depend on the
  // writer's clock.
  if (state ? state.dated : (spec.dated ?? spec.schedule)) return;
  // These wait for other tasks or for signals. Their due time is only that of a check by the Beat.
  if (current.deferred || (asleep && asleep.until === undefined)) return;
  return { id, aheadMs: at - now, delayMs: asleep ? undefined : Math.max(0, dueAt - at) };
}

/** The names of running schedules whose next run would come sooner if it were computed now. */
export async function schedulesFromAhead(store: Store, now: number): Promise<string[]> {
  const running = (await readSchedules(store)).filter(({ record }) => !record.paused);
  return running.filter(({ record }) => canSetBack(record, now)).map(({ name }) => name);
}

/** Whether the schedule's stored next run is later than it should be by this clock. */
function canSetBack(record: ScheduleRecord, now: number): boolean {
  try {
    return setBack(record, now) !== undefined;
  } catch (error) {
    // Its time zone is unknown on this machine.
    if (error instanceof InvalidScheduleError) return false;
    throw error;
  }
}
