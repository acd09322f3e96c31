/**
 * Marks and reports schedules that the code of an app no longer declares, because they were renamed
 * or removed there. They keep running, because older code of the app may still need them. But
 * after a renaming everything is done twice, under the old name and the new one, so each of them is
 * reported.
 *
 * A program that opens an app with schedules marks those stored for the app that are not among
 * them. Declaring a schedule again removes the mark. Programs without schedules mark nothing,
 * because they may be another part of the same app, such as a web server.
 */
import { publish } from "../base/events/events.ts";
import { commitEach } from "../coordination/commit-bulk.ts";
import { keyUnchanged, type Part, put } from "../store/part.ts";
import type { Store } from "../store/store.ts";
import { scheduleKey } from "../task/keys/keyspace.ts";
import { readSchedules, type StoredSchedule } from "./change-schedule.ts";
import { encodeSchedule } from "./schedule-record.ts";

/** Marks and reports the schedules for which `isDropped` is true. Does not delay their runs. */
export async function noteDropped(
  store: Store,
  now: number,
  isDropped: (schedule: StoredSchedule) => boolean,
): Promise<void> {
  const dropped = (await readSchedules(store)).filter((each) => runs(each) && isDropped(each));
  const news = dropped.filter((each) => droppedAtOf(each) === undefined);
  // If a run has changed the record meanwhile, the next app that opens marks it.
  const parts = news.flatMap((each) => notePart(each, now));
  await commitEach(store, parts);
  for (const { name: schedule, record } of dropped) {
    publish("etask:schedule:dropped", { schedule, app: record.declared?.app ?? "" });
  }
}

function runs({ record }: StoredSchedule): boolean {
  return record.nextTick !== undefined && !record.paused;
}

function droppedAtOf({ record }: StoredSchedule): number | undefined {
  return record.declared?.droppedAt;
}

/** Marks a schedule. The schedule itself does not change, so the nonce stays. */
function notePart({ name, record, revision }: StoredSchedule, droppedAt: number): Part[] {
  const { declared } = record;
  if (!declared) return [];
  const key = scheduleKey(name);
  const value = encodeSchedule({ ...record, declared: { ...declared, droppedAt } });
  return [{ guards: [keyUnchanged(key, revision)], writes: [put(key, value)] }];
}
