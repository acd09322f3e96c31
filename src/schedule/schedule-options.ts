import type { Instant } from "../base/time/date.ts";
import type { Duration } from "../base/time/duration.ts";
import type { DelayOptions, OptionFor } from "../task/define/enqueue-options.ts";
import type { BaseTask } from "../task/define/task.ts";
import type { Overlap } from "./schedule-record.ts";

/** How to treat runs when the clock is put forward or back. */
export interface DstOptions {
  /**
   * What to do with a run whose local time is skipped when the clock goes forward. `"shift"` (the
   * default) moves it with the clock, for example from 02:30 to 03:30; `"skip"` drops it.
   */
  readonly missing?: "shift" | "skip" | undefined;
  /**
   * Whether a local time that occurs twice runs once (`"first"`, the default) or twice (`"both"`).
   */
  readonly repeated?: "first" | "both" | undefined;
}

/** Options for the tasks that a schedule creates; see {@link DelayOptions}. */
export type ScheduledTaskOptions = Pick<DelayOptions, OptionFor<"schedule">>;

/** When a schedule runs, and what happens if a run cannot start as planned. */
export interface ScheduleSettings extends ScheduledTaskOptions {
  /** An interval from 1 s to 10 years, counted from `start`, else from the Unix epoch. */
  readonly every?: Duration | undefined;
  /** A cron expression of 5 fields, 6 with seconds first, or `@daily` and the like. */
  readonly cron?: string | undefined;
  /** The time of a single run. Not together with `start` or `end`. */
  readonly at?: Instant | undefined;
  /** The IANA time zone, as in `"Europe/Berlin"`. Only with `cron`. Default `"UTC"`. */
  readonly timeZone?: string | undefined;
  /**
   * What to do when the clock of that zone is changed: `{ missing, repeated }`. Only with `cron`.
   */
  readonly dst?: DstOptions | undefined;
  /**
   * Delays each run by up to this duration. The delay is derived from the run's time and the
   * schedule's name. Default 0, at most 1 day.
   */
  readonly jitter?: Duration | undefined;
  /** No run before this time. */
  readonly start?: Instant | undefined;
  /** No run after this time. */
  readonly end?: Instant | undefined;
  /**
   * What to do if an earlier run has not ended: skip this one (`"skip"`, the default), let one or
   * all wait for it (`"bufferOne"`, `"bufferAll"`), cancel it and then run (`"cancelOther"`), or
   * run beside it (`"allow"`).
   */
  readonly overlap?: Overlap | undefined;
  /**
   * Which missed runs to start after the Beat was down: `"none"`, the `"last"` one (the default),
   * or all that were missed within a duration, from 1 s to 10 years. A run is missed when it is
   * more than 10 s late. With a duration, the missed runs wait for each other, up to 100 of them,
   * unless `overlap` is set.
   */
  readonly catchUp?: "none" | "last" | Duration | undefined;
}

/** The task that a schedule runs: a name with untyped input, or a definition with typed input. */
export type ScheduledCall<In> =
  | { readonly task: string; readonly input?: unknown }
  | ({ readonly task: BaseTask<In, unknown, unknown> } & (undefined extends In
      ? { readonly input?: In | undefined }
      : { readonly input: In }));

/** Options of a schedule: a task with its input, and exactly one of `every`, `cron`, `at`. */
export type ScheduleOptions<In = unknown> = ScheduleSettings & ScheduledCall<In>;

/** The fields of a schedule that `schedules.edit` can change. */
export interface ScheduleEdit
  extends Omit<ScheduleSettings, keyof ScheduledTaskOptions | "start" | "end">,
    Pick<
      ScheduledTaskOptions,
      | "queue"
      | "priority"
      | "totalTimeout"
      | "warnAfter"
      | "timeout"
      | "retry"
      | "retention"
      | "expiresIn"
    > {
  readonly input?: unknown;
  /** No run before this time. `null` removes it. */
  readonly start?: Instant | null | undefined;
  /** No run after this time. `null` removes it. */
  readonly end?: Instant | null | undefined;
}
