import type { Instant } from "../base/date.ts";
import type { Duration } from "../base/duration.ts";
import type { DelayOptions, OptionFor } from "../task/define/enqueue-options.ts";
import type { BaseTask } from "../task/define/task.ts";
import type { Overlap } from "./schedule-record.ts";

/** How to treat runs when the clock is put forward or back. */
export interface DstOptions {
  /**
   * Runs at wall-clock times that are missing: run when they would have come without the change, or
   * not at all. Default `"shift"`.
   */
  readonly missing?: "shift" | "skip";
  /** Runs at wall-clock times that come twice: the first time, or both times. Default `"first"`. */
  readonly repeated?: "first" | "both";
}

/** Options for the tasks that a schedule creates; see {@link DelayOptions}. */
export type ScheduledTaskOptions = Pick<DelayOptions, OptionFor<"schedule">>;

/** When a schedule runs, and what happens if a run cannot start as planned. */
export interface ScheduleSettings extends ScheduledTaskOptions {
  /** An interval from 1 s to 10 years, counted from `start`, else from the Unix epoch. */
  readonly every?: Duration;
  /** A cron expression of 5 fields, 6 with seconds first, or `@daily` and the like. */
  readonly cron?: string;
  /** A single run. */
  readonly at?: Instant;
  /** The zone of `cron`, as in `"Europe/Berlin"`. Default `"UTC"`. */
  readonly timeZone?: string;
  /** What to do when the clock of that zone is changed. */
  readonly dst?: DstOptions;
  /**
   * Most delay of a run after its instant. The delay follows from the instant and the schedule's
   * name. Default 0, at most 1 day.
   */
  readonly jitter?: Duration;
  /** No run before this time. */
  readonly start?: Instant;
  /** No run after this time. */
  readonly end?: Instant;
  /**
   * What to do if an earlier run has not ended: skip this one (`"skip"`, the default), let one or
   * all wait for it (`"bufferOne"`, `"bufferAll"`), cancel it and then run (`"cancelOther"`), or
   * run beside it (`"allow"`).
   */
  readonly overlap?: Overlap;
  /**
   * Which runs are caught up after no Beat ran: none, the last one (the default), or all that were
   * missed within a duration, from 1 s to 10 years. A run is missed when it is more than 10 s late.
   */
  readonly catchUp?: "none" | "last" | Duration;
}

/** The task that a schedule runs: one by its name with any input, or a task with its own input. */
export type ScheduledCall<In> =
  | { readonly task: string; readonly input?: unknown }
  | ({ readonly task: BaseTask<In, unknown, unknown> } & (undefined extends In
      ? { readonly input?: In }
      : { readonly input: In }));

/** Options of a schedule: a task with its input, and exactly one of `every`, `cron`, `at`. */
export type ScheduleOptions<In = unknown> = ScheduleSettings & ScheduledCall<In>;
