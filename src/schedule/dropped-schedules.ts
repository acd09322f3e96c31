/**
 * Marks and reports schedules that the code of an app no longer declares, because they were renamed
 * or removed there. They keep running, because older code of the app may still need them. But
 * after a renaming everything is done twice, under the old name and the new one, so each of them is
 * reported.
 *
 * A program that opens an app with schedules marks those stored for the app that are not among
 * them. A program without schedules may be another part of the same app, such as a web server. So
 * it marks nothing when it opens. Only its starting worker does, and only a schedule of one of its
 * own tasks that a worker or Beat has declared before. Declaring a schedule again removes the
 * marker. The marker does not count while a live worker or Beat declares the schedule.
 */
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { publish } from "../base/events/events.ts";
import { type IsDeclared, readDeclarers } from "../broker/declarations/live-declarers.ts";
import type { Store } from "../store/store.ts";
import { scheduleKey } from "../task/keys/keyspace.ts";
import { kindsKnownTo, readWorkers } from "../task/read/live-workers.ts";
import { amendDeclared, readSchedules, type StoredSchedule } from "./change-schedule.ts";
import { NAMELESS } from "./declare-schedules.ts";

/** What the code of a program has. */
export interface AppCode {
  readonly app: string;
  /** The names of its schedules and of its tasks. */
  readonly schedules: readonly string[];
  readonly tasks: readonly string[];
}

/** For an app that opens with schedules: marks and reports those it no longer declares. */
export async function noteDropped(store: Store, now: number, code: AppCode): Promise<void> {
  const { app, schedules, tasks } = code;
  const dropped = (await readRunning(store)).filter(({ name, record }) => {
    // Apps without a name recognize their own schedules by their tasks.
    const hasTask = tasks.includes(record.definition.task);
    const isOurs = record.declared?.app === app && (app !== NAMELESS || hasTask);
    return isOurs && !schedules.includes(name);
  });
  await markDropped(store, now, dropped);
  for (const each of dropped) reportDropped(each);
}

/**
 * For a starting worker, which can run the `tasks` of its code: reports the schedules whose task no
 * worker has, except those of other apps. If its app has no schedules, it also marks and reports
 * the last ones that the app had.
 */
export async function reviewSchedules(store: Store, now: number, code: AppCode): Promise<void> {
  const { app, schedules, tasks } = code;
  const ours = (await readRunning(store)).filter(({ record: { declared } }) => {
    const owner = declared?.app ?? NAMELESS;
    return owner === app || owner === NAMELESS || app === NAMELESS;
  });
  const hasTask = ({ record }: StoredSchedule) => tasks.includes(record.definition.task);
  const others = ours.filter((each) => !hasTask(each));
  const workers = others.length > 0 ? await readWorkers(store) : [];
  for (const { name: schedule, record } of withoutWorker(others, workers)) {
    publish("etask:schedule:task-unknown", { schedule, name: record.definition.task });
  }
  if (schedules.length > 0) return;
  const dropped = ours.filter((each) => hasTask(each) && each.record.declared?.ran);
  if (dropped.length === 0) return;
  await markDropped(store, now, dropped);
  // The finding reports the others once their declarers are gone, as at the end of a deploy.
  const live = await readDeclarers(store);
  for (const each of dropped) if (!live.has(scheduleKey(each.name))) reportDropped(each);
}

/** Whether a schedule is marked as dropped, and no live worker or Beat contradicts that. */
export async function isDropped(
  { name, record }: StoredSchedule,
  isDeclared: IsDeclared,
): Promise<boolean> {
  if (record.declared?.droppedAt === undefined) return false;
  return !(await isDeclared(scheduleKey(name)));
}

/** Those of the first 1,000 schedules that will start another run. */
export async function readRunning(store: Store): Promise<StoredSchedule[]> {
  const all = await readSchedules(store);
  return all.filter(({ record }) => record.nextTick !== undefined && !record.paused);
}

/** The schedules whose task none of these workers has. */
export function withoutWorker(
  schedules: readonly StoredSchedule[],
  workers: readonly { readonly kinds: readonly string[] }[],
): StoredSchedule[] {
  const known = kindsKnownTo(workers);
  return schedules.filter(({ record }) => !known.has(record.definition.task));
}

async function markDropped(
  store: Store,
  droppedAt: number,
  dropped: readonly StoredSchedule[],
): Promise<void> {
  const newlyDropped = dropped.filter(({ record }) => record.declared?.droppedAt === undefined);
  await mapConcurrent(newlyDropped, ({ name, record }) =>
    amendDeclared(store, name, (declared) =>
      declared.hash === record.declared?.hash ? { droppedAt, ...declared } : undefined,
    ),
  );
}

function reportDropped({ name: schedule, record }: StoredSchedule): void {
  publish("etask:schedule:dropped", { schedule, app: record.declared?.app ?? "" });
}
