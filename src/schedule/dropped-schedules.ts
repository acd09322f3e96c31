/**
 * Detects *dropped* schedules: stored schedules that an app's code once declared, and has since
 * renamed or removed. They keep running, because older code of the app may still need them. But
 * after a rename the work would be done twice, so each is marked with `droppedAt` and reported.
 *
 * Normally this happens when an app that has schedules opens (`noteDropped`). A program without any
 * schedules may just be another part of the app, such as its web server, so it marks nothing when
 * it opens. Only when it starts a worker does it mark schedules (`reviewSchedules`), and only those
 * that run one of its own tasks and that a worker or Beat has declared before.
 *
 * Declaring a schedule again removes the marker. The marker is ignored while a live worker or Beat
 * still declares the schedule.
 */
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { publish } from "../base/events/events.ts";
import { type IsDeclared, readDeclarers } from "../broker/declarations/live-declarers.ts";
import type { Store } from "../store/store.ts";
import { scheduleKey } from "../task/keys/keyspace.ts";
import { kindsKnownTo, readWorkers } from "../task/read/live-workers.ts";
import { amendDeclared, readSchedules, type StoredSchedule } from "./change-schedule.ts";
import { NAMELESS } from "./declare-schedules.ts";

/** What a program's code declares. `app` is `NAMELESS` if the program gives no app name. */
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
 * Called when a worker starts. Reports the schedules whose task type no worker can run, except
 * those of other apps. If the code declares no schedules at all, it also marks and reports the ones
 * that the app used to declare.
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
  // `ran` is set once a worker or Beat has run with the declaration.
  const dropped = ours.filter((each) => hasTask(each) && each.record.declared?.ran);
  if (dropped.length === 0) return;
  await markDropped(store, now, dropped);
  // Do not warn about a schedule that a live process still declares, as during a deploy.
  // `etask doctor` reports it once those processes are gone.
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
