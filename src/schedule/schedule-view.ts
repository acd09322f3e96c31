/**
 * Converts the stored record of a schedule into the `ScheduleView` that `app.schedules` returns. An
 * *instant* is a time at which the schedule is due, and a *run* is the task created for it.
 */
import { shownPayload } from "../base/values/envelope.ts";
import type { PauseView } from "../broker/queues/queue-view.ts";
import type { Revision } from "../store/store.ts";
import type { ResolvedDebounce } from "../task/define/claim.ts";
import { keyText } from "../task/keys/key-text.ts";
import type { ShownState } from "../task/read/summary.ts";
import {
  dateOf,
  type SettingsView,
  settingsView,
  type TaskView,
  viewOf,
} from "../task/read/view.ts";
import type { RetentionRecord, RetryRecord, TimeoutRecord } from "../task/records/records.ts";
import type { TaskState } from "../task/records/state.ts";
import type { StoredSchedule } from "./change-schedule.ts";
import type { DstRecord } from "./cron-ticks.ts";
import type { Standing } from "./dropped-schedules.ts";
import type { RunNow } from "./runs.ts";
import { isJobScheduler, type Overlap } from "./schedule-record.ts";

/** A schedule as the API returns it. Durations are in milliseconds. */
export interface ScheduleView extends SettingsView {
  readonly name: string;
  readonly task: string;
  readonly input: unknown;
  /** Exactly one of `every`, `cron` and `at` is set. */
  readonly every: number | undefined;
  readonly cron: string | undefined;
  readonly at: Date | undefined;
  /** Set with `cron`, like `dst`. */
  readonly timeZone: string | undefined;
  readonly dst: DstRecord | undefined;
  readonly jitter: number;
  readonly start: Date | undefined;
  readonly end: Date | undefined;
  readonly overlap: Overlap;
  readonly catchUp: "none" | "last" | number;
  readonly queue: string;
  readonly priority: number;
  readonly expiresIn: number | undefined;
  readonly totalTimeout: number | undefined;
  /** The key by which its tasks are unique. */
  readonly unique: string | undefined;
  /** The `throttle` or `debounce` of the task's definition, which applies to every run. */
  readonly throttle: { readonly key: string; readonly perMs: number } | undefined;
  readonly debounce: ({ readonly key: string } & ResolvedDebounce) | undefined;
  readonly timeout: TimeoutRecord | undefined;
  readonly retry: RetryRecord | undefined;
  readonly retention: RetentionRecord | undefined;
  readonly paused: PauseView | undefined;
  /** The next run; `undefined` while it is paused or stopped, and if there are no more runs. */
  readonly nextRun: Date | undefined;
  /** The instant of its last run that was not triggered by hand. */
  readonly lastRun: Date | undefined;
  /** The last 10 runs, in order; more while more have not ended. */
  readonly runs: readonly RunView[];
  /** Number of instants that created a task, and of those that did not. */
  readonly fired: number;
  readonly skipped: number;
  /** Runs that wait for an earlier one to end. */
  readonly buffered: readonly Date[];
  /** The app that declared it, and the version that it gave. */
  readonly declared: DeclaredView | undefined;
  /** Set for a scheduler of `etask/bullmq`, which only the application's code can change. */
  readonly jobScheduler?: true;
  readonly createdAt: Date;
  readonly updatedAt: Date;
  readonly revision: Revision;
}

/** The app whose code declares a schedule. */
export interface DeclaredView {
  readonly app: string;
  readonly version: number;
  /** Since when the code no longer declares it. */
  readonly droppedAt: Date | undefined;
  /** Whether it starts no runs, because the workers that have its task no longer declare it. */
  readonly stopped: boolean;
}

/** A run as the API returns it. */
export interface RunView {
  /** The instant of the run. */
  readonly tick: Date;
  /** The id of its task. */
  readonly id: string;
  /** The state of its task; `"removed"` if that was removed before its end was seen. */
  readonly state: TaskState | "removed";
  /** Its state as the dashboard names it, if that differs. */
  readonly shownState?: ShownState;
  /** Whether it was triggered by hand. */
  readonly triggered: boolean;
}

/** Builds the view of a schedule from its record and the states of its runs. */
export function scheduleView(
  { name, record, revision }: StoredSchedule,
  runs: readonly RunNow[],
  standing: Standing,
): ScheduleView {
  const { definition, paused, declared } = record;
  const { rhythm } = definition;
  const stopped = standing === "stopped";
  return {
    name,
    task: definition.task,
    input: shownPayload(definition.input),
    every: "everyMs" in rhythm ? rhythm.everyMs : undefined,
    cron: "cron" in rhythm ? rhythm.cron : undefined,
    at: "at" in rhythm ? new Date(rhythm.at) : undefined,
    timeZone: "cron" in rhythm ? rhythm.timeZone : undefined,
    dst: "cron" in rhythm ? rhythm.dst : undefined,
    jitter: definition.jitterMs ?? 0,
    start: dateOf(rhythm.startAt),
    end: dateOf(rhythm.endAt),
    overlap: definition.overlap,
    catchUp: definition.catchUp,
    queue: definition.queue,
    priority: definition.priority,
    ...settingsView(definition),
    expiresIn: definition.expiresInMs,
    totalTimeout: definition.totalMs,
    unique: keyText(definition.unique),
    throttle: definition.throttle && withText(definition.throttle),
    debounce: definition.debounce && withText(definition.debounce),
    timeout: definition.timeout,
    retry: definition.retry,
    retention: definition.retention,
    paused: paused && { at: new Date(paused.at), by: paused.by, reason: paused.reason },
    nextRun: paused || stopped ? undefined : dateOf(record.nextTick),
    lastRun: dateOf(record.runs.findLast(({ triggered }) => !triggered)?.tick),
    runs: runs.map(runView),
    fired: record.fired,
    skipped: record.skipped,
    buffered: record.buffered.map((tick) => new Date(tick)),
    declared: declared && {
      app: declared.app,
      version: declared.version,
      droppedAt: standing === "wanted" ? undefined : dateOf(declared.droppedAt),
      stopped,
    },
    ...(isJobScheduler(name, definition) && { jobScheduler: true }),
    createdAt: new Date(record.createdAt),
    updatedAt: new Date(record.updatedAt),
    revision,
  };
}

function runView({ tick, id, state, shownState, triggered = false }: RunNow): RunView {
  const run = { tick: new Date(tick), id, state, triggered };
  return shownState && shownState !== state ? { ...run, shownState } : run;
}

/** Converts the key of a throttle or debounce from its stored form back to the user's text. */
function withText<Claim extends { readonly key: string }>(claim: Claim): Claim {
  return { ...claim, key: keyText(claim.key) };
}

/**
 * Hides sensitive data in a schedule's input and headers. `redact` works on tasks, so it is applied
 * to a stand-in for the task that the schedule would create next.
 */
export function redactedSchedule(
  schedule: ScheduleView,
  redact: (task: TaskView) => TaskView,
): ScheduleView {
  const { input, headers } = redact(nextTaskOf(schedule));
  return { ...schedule, input, headers };
}

/** A stand-in for the task that a schedule would create next. */
export function nextTaskOf(schedule: ScheduleView): TaskView {
  const { name, task, queue, priority, createdAt, nextRun = createdAt, revision } = schedule;
  const spec = {
    id: name,
    name: task,
    queue,
    priority,
    headers: schedule.headers,
    tags: schedule.tags,
    ...(schedule.input !== undefined && { input: schedule.input }),
    schedule: { name, tick: nextRun.getTime() },
    createdAt: createdAt.getTime(),
  };
  return viewOf({ spec, revision });
}
