/**
 * The columns of `OPTION_TABLE` in `enqueue-options.ts`. That table has a row for each option of a
 * task, and a cell for each way of enqueueing, such as a schedule or a step.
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

/** The calls that take options. */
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
 * The ways of enqueueing that differ from `delay` with the definition or a declaration. `byName` is
 * any call from a process that has neither; `edit` and `retry` give the task a new input.
 */
export type TopLevelWay = "start" | "schedule" | "byName" | "edit" | "retry";

/** `ctx.run` and `ctx.map`; `ctx.map` with `chunk`; a part of a canvas. */
export type StepWay = "run" | "chunk" | "part";

/** The row of an option. */
export type OptionRow = RowOfAny &
  (
    | {
        readonly defined: Readonly<Record<TopLevelWay, Cell>>;
        readonly steps: Readonly<Record<StepWay, Cell>>;
      }
    /** A definition cannot have it. */
    | { readonly defined: "refuses"; readonly steps?: undefined }
  );

/** The rows of settings within an option whose cells differ from those of the option. */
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

interface RowOfAny {
  /** If a call is given the option, 1: it applies it; 0: it refuses it. */
  readonly given: Readonly<Record<OptionCall, 0 | 1>>;
  readonly reaches: {
    /** A canvas passes it on to those of its parts that have none of their own. */
    readonly parts: boolean;
    /** The field of a task's view that shows it. */
    readonly view: keyof TaskView | false;
  };
  /** The field that holds the result of `check`, unless that is `undefined`. */
  readonly stored?: keyof TaskSettings;
  readonly check?: (given: never) => unknown;
  /** The definition's value is stored as the default. Otherwise the worker takes its own. */
  readonly inherits?: true;
  readonly default?: unknown;
}
