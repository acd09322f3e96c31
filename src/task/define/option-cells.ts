/**
 * The types of `OPTION_TABLE` in `enqueue-options.ts`. That table has a row for each option of a
 * task, such as `priority`. A task can be enqueued in many *ways*: by `delay`, by a schedule, as a
 * step of a workflow, and so on. For each way, a row answers two questions:
 *
 * - Does the call accept the option as an argument? That is the column `given`.
 * - What happens if the task's definition has the option? That is a {@link Cell} in the columns
 *   `defined` and `steps`. For example, `steps.run` of `unique` is `"warns:join"`: `ctx.run`
 *   ignores the definition's `unique`, and warns with the reason that {@link CELL_REASONS} gives.
 *
 * A *canvas* is a task that is composed of others with `chain` or `group`; those are its *parts*.
 */
import type { TaskView } from "../read/view.ts";
import type { TaskSettings } from "../records/records.ts";

/** Why a way of enqueueing refuses an option of the definition, warns of it, or ignores it. */
export const CELL_REASONS = {
  "refuses:start": "the call must be able to start the task at any time",
  "refuses:tags": "if the new input gives other tags",
  "refuses:keyed": "if the value depends on the input",
  "refuses:shared": "each input needs a task of its own",
  "warns:pass": "the call has to pass the option itself; HTTP refuses one without `queue`",
  "warns:key": "the task keeps the key of its first input",
  "warns:join": "a step always gets a task of its own",
  "ignores:kept": "a step is kept as long as its workflow, which needs its result",
  "ignores:manual": "a manual retry is meant to run the task, so nothing may expire or merge it",
  "ignores:id": "the id is given, or follows from that of the schedule or the workflow",
  "ignores:caller": "the caller generates the id, and does not know the prefix",
  "refuses:cancels": "a signal or a tick must not cancel the task that has the key",
} as const;

/**
 * What a way of enqueueing does with an option of the definition. `yes`: it applies it as `delay`
 * does. `late`: it applies from the moment that a worker with the definition takes the task.
 */
export type Cell = "yes" | "late" | keyof typeof CELL_REASONS;

/** The kinds of calls that take options as an argument. */
export type OptionCall =
  /** `delay`, `delayMany` and `app.tasks.enqueue`, also with `tx`. */
  | "delay"
  /** HTTP, and `enqueue` in SQL. */
  | "remote"
  /** `etask enqueue`. */
  | "cli"
  /** `signalOrStart`. */
  | "start"
  | "schedule"
  /** `ctx.run` and `ctx.map`. */
  | "step"
  /** An edit, or a manual retry. */
  | "change";

/**
 * The ways of enqueueing a top-level task that differ from a plain `delay`. `start` is
 * `signalOrStart`, and `byName` is any call from a process that has neither the definition nor a
 * declaration. `edit` and `retry` are an edit and a manual retry that give the task a new input.
 */
export type TopLevelWay = "start" | "schedule" | "byName" | "edit" | "retry";

/**
 * The ways of starting a task as a step. `run` is `ctx.run` or `ctx.map`, `chunk` is `ctx.map` with
 * the option `chunk`, and `part` is a part of a canvas.
 */
export type StepWay = "run" | "chunk" | "part";

/** The row of an option. */
export type OptionRow = CommonColumns &
  (
    | {
        readonly defined: Readonly<Record<TopLevelWay, Cell>>;
        readonly steps: Readonly<Record<StepWay, Cell>>;
      }
    /** The option is only for calls; a definition cannot have it. */
    | { readonly defined: "refuses"; readonly steps?: undefined }
  );

/** Extra rows, for a field within an option that is treated differently from the option itself. */
export const SETTING_TABLE: Readonly<Record<"unique.replace", OptionRow>> = {
  "unique.replace": {
    given: { delay: 1, remote: 1, cli: 1, start: 0, schedule: 0, step: 0, change: 0 },
    defined: {
      start: "refuses:cancels",
      schedule: "refuses:cancels",
      byName: "warns:pass",
      edit: "warns:key",
      retry: "warns:key",
    },
    steps: { run: "warns:join", chunk: "warns:join", part: "warns:join" },
    reaches: { parts: false, view: false },
  },
};

/** The columns that every row has. */
interface CommonColumns {
  /** For each kind of call: 1 if it accepts the option as an argument, 0 if it refuses it. */
  readonly given: Readonly<Record<OptionCall, 0 | 1>>;
  readonly reaches: {
    /** Whether a canvas passes the option on to those of its parts that do not set it. */
    readonly parts: boolean;
    /** The field of a task's view that shows the option, if any does. */
    readonly view: keyof TaskView | false;
  };
  /** The stored setting that holds the result of `check`, unless that result is `undefined`. */
  readonly stored?: keyof TaskSettings;
  /** Validates the user's value, and converts it to the value that is stored. */
  readonly check?: (given: never) => unknown;
  /**
   * If the call does not set the option, the definition's value is stored with the task. Without
   * this flag, the worker reads the option from its own copy of the definition.
   */
  readonly inherits?: true;
  readonly default?: unknown;
}
