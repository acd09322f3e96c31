/**
 * The table of all options of a task, with what each kind of call does with each of them. The lists
 * of allowed options, the warnings and the manual's tables are derived from it, and
 * `test/system/options/matrix.long.test.ts` tries every cell.
 *
 * Take the row of `unique`. `given.step` is 0, so `ctx.run` takes no key, only `false`.
 * `defined.schedule` is `"yes"`, so a schedule applies the `unique` of the task's definition.
 * `steps.run` is `"refuses:join"`, so `ctx.run` refuses such a task, for the reason that
 * {@link EFFECT_REASONS} gives.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { type Duration, durationMs, TEN_YEARS_MS } from "../../base/time/duration.ts";
import { requireBoolean, requireOneOf, shown } from "../../base/values/options.ts";
import { DEFAULT_PRIORITY, DEFAULT_QUEUE, requirePriority, requireQueue } from "../keys/names.ts";
import type { TaskView } from "../read/view.ts";
import type {
  RetentionRecord,
  RetryRecord,
  TaskSettings,
  TimeoutRecord,
} from "../records/records.ts";
import { requireTags } from "../tags.ts";
import { requireTaskHeaders, type TaskHeaders } from "./headers.ts";
import { type RetentionOptions, resolveRetention } from "./retention-options.ts";
import { resolveStoredRetry, type StoredRetryOptions } from "./retry-policy.ts";
import type { DelayOptions, TaskOptions } from "./task-options.ts";
import { resolveTimeout, type TimeoutOptions } from "./timeout.ts";

/** Why a call refuses an option of the definition, warns of it, or ignores it. */
export const EFFECT_REASONS = {
  "refuses:start": "the call must be able to start the task at any time",
  "refuses:tags": "if the new input gives other tags",
  "refuses:keyed": "if the value depends on the input",
  "refuses:shared": "each input needs a task of its own",
  "refuses:join": "a step always gets a task of its own, so it needs `unique: false`",
  "warns:pass": "the call has to pass the option itself",
  "warns:key": "the task keeps the key of its first input",
  "ignores:kept": "a step is kept as long as its workflow, which needs its result",
  "ignores:manual": "a manual retry is meant to run the task, so nothing may expire or merge it",
  "ignores:id": "the id is given, or follows from that of the schedule or the workflow",
  "ignores:caller": "the caller generates the id, and does not know the prefix",
  "refuses:cancels": "a signal or a tick must not cancel the task that has the key",
} as const;

/**
 * What a call does with an option of the task's definition. `yes`: it applies it as `delay` does.
 * `late`: it applies from the moment that a worker with the definition takes the task.
 */
export type OptionEffect = "yes" | "late" | keyof typeof EFFECT_REASONS;

/** The calls that take options as an argument. */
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
 * The calls, besides `delay`, that apply a definition to a top-level task. `start` is
 * `signalOrStart`, and `byName` is any call from a process that has neither the definition nor a
 * declaration. `edit` and `retry` are an edit and a manual retry that give the task a new input.
 */
export type TopLevelUse = "start" | "schedule" | "byName" | "edit" | "retry";

/**
 * The calls that apply a definition to a step. `run` is `ctx.run` or `ctx.map`, `chunk` is
 * `ctx.map` with the option `chunk`, and `part` is a member of a `chain` or `group`.
 */
export type StepUse = "run" | "chunk" | "part";

/** The row of an option. `defined` and `steps` say what happens to the value in a definition. */
export type OptionRow = CommonColumns &
  (
    | {
        readonly defined: Readonly<Record<TopLevelUse, OptionEffect>>;
        readonly steps: Readonly<Record<StepUse, OptionEffect>>;
      }
    /** The option is only for calls; a definition cannot have it. */
    | { readonly defined: "refuses"; readonly steps?: undefined }
  );

interface CommonColumns {
  /** For each kind of call: 1 if it accepts the option as an argument, 0 if it refuses it. */
  readonly given: Readonly<Record<OptionCall, 0 | 1>>;
  readonly reaches: {
    /** Whether a `chain` or `group` passes the option on to the members that do not set it. */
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
   * this flag, as for `timeout` and `retry`, the worker reads it from its own definition.
   */
  readonly inherits?: true;
  readonly default?: unknown;
}

/** One `OptionRow` for each option. The order is that of the stored settings. */
export const OPTION_TABLE = {
  queue: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 1 },
    defined: { start: "yes", schedule: "yes", byName: "yes", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "yes", part: "yes" },
    reaches: { parts: false, view: "queue" },
    stored: "queue",
    check: (given: unknown): string => requireQueue(given),
    inherits: true,
    default: DEFAULT_QUEUE as string,
  },
  priority: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 1 },
    defined: { start: "yes", schedule: "yes", byName: "yes", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "yes", part: "yes" },
    reaches: { parts: false, view: "priority" },
    stored: "priority",
    check: (given: unknown): number => requirePriority(given),
    inherits: true,
    default: DEFAULT_PRIORITY as number,
  },
  headers: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 0 },
    defined: "refuses",
    reaches: { parts: true, view: "headers" },
    stored: "headers",
    check: (given: unknown): TaskHeaders => requireTaskHeaders(given),
  },
  tags: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 0 },
    defined: {
      start: "yes",
      schedule: "yes",
      byName: "late",
      edit: "refuses:tags",
      retry: "refuses:tags",
    },
    steps: { run: "yes", chunk: "refuses:keyed", part: "late" },
    reaches: { parts: false, view: "tags" },
    stored: "tags",
    check: (given: unknown): readonly string[] | undefined => {
      const tags = requireTags(given);
      return tags.length > 0 ? tags : undefined;
    },
  },
  totalTimeout: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "late", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "yes", part: "yes" },
    reaches: { parts: false, view: "deadlineAt" },
    stored: "totalMs",
    check: (given: Duration): number => durationMs("totalTimeout", given, 1_000, TEN_YEARS_MS),
    inherits: true,
  },
  warnAfter: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "late", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "yes", part: "yes" },
    reaches: { parts: false, view: false },
    stored: "warnMs",
    check: (given: Duration): number => durationMs("warnAfter", given, 1_000, TEN_YEARS_MS),
    inherits: true,
  },
  when: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "late", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "yes", part: "yes" },
    reaches: { parts: true, view: "when" },
    stored: "when",
    check: (given: unknown): "idle" | undefined =>
      requireOneOf("when", given, ["always", "idle"]) === "idle" ? "idle" : undefined,
    inherits: true,
    default: "always",
  },
  preempt: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "late", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "yes", part: "yes" },
    reaches: { parts: true, view: "preempt" },
    stored: "preempt",
    check: (given: unknown): true | undefined => requireBoolean("preempt", given) || undefined,
    inherits: true,
    default: false,
  },
  atMostOnce: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "late", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "refuses:shared", part: "yes" },
    reaches: { parts: true, view: "atMostOnce" },
    stored: "atMostOnce",
    check: (given: unknown): 1 | undefined => (requireBoolean("atMostOnce", given) ? 1 : undefined),
    inherits: true,
    default: false,
  },
  whileDrained: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "late", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "yes", part: "yes" },
    reaches: { parts: false, view: "whileDrained" },
    stored: "whileDrained",
    check: (given: unknown): 1 | undefined =>
      requireBoolean("whileDrained", given) ? 1 : undefined,
    inherits: true,
    default: false,
  },
  timeout: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "yes", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "yes", part: "yes" },
    reaches: { parts: true, view: false },
    stored: "timeout",
    check: (given: Duration | TimeoutOptions): TimeoutRecord => resolveTimeout(given),
  },
  retry: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "yes", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "yes", part: "yes" },
    reaches: { parts: true, view: false },
    stored: "retry",
    check: (given: StoredRetryOptions): RetryRecord => resolveStoredRetry(given),
  },
  retention: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 0, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "yes", edit: "yes", retry: "yes" },
    steps: { run: "ignores:kept", chunk: "ignores:kept", part: "ignores:kept" },
    reaches: { parts: false, view: false },
    stored: "retention",
    check: (given: Duration | RetentionOptions): RetentionRecord => resolveRetention(given),
    inherits: true,
  },
  expiresIn: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 0 },
    defined: {
      start: "yes",
      schedule: "yes",
      byName: "late",
      edit: "yes",
      retry: "ignores:manual",
    },
    steps: { run: "yes", chunk: "yes", part: "yes" },
    reaches: { parts: false, view: "expiresAt" },
  },
  unique: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 0, change: 0 },
    defined: {
      start: "yes",
      schedule: "yes",
      byName: "late",
      edit: "warns:key",
      retry: "warns:key",
    },
    steps: { run: "refuses:join", chunk: "refuses:join", part: "refuses:join" },
    reaches: { parts: false, view: "unique" },
  },
  throttle: {
    given: { delay: 1, remote: 1, cli: 0, start: 0, schedule: 0, step: 0, change: 0 },
    defined: {
      start: "refuses:start",
      schedule: "yes",
      byName: "late",
      edit: "warns:key",
      retry: "ignores:manual",
    },
    steps: { run: "refuses:join", chunk: "refuses:join", part: "refuses:join" },
    reaches: { parts: false, view: "throttle" },
  },
  debounce: {
    given: { delay: 1, remote: 1, cli: 0, start: 0, schedule: 0, step: 0, change: 0 },
    defined: {
      start: "refuses:start",
      schedule: "yes",
      byName: "warns:pass",
      edit: "warns:key",
      retry: "ignores:manual",
    },
    steps: { run: "refuses:join", chunk: "refuses:join", part: "refuses:join" },
    reaches: { parts: false, view: "debounce" },
  },
  limit: {
    given: { delay: 1, remote: 1, cli: 0, start: 1, schedule: 1, step: 0, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "late", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "refuses:keyed", part: "yes" },
    reaches: { parts: false, view: false },
  },
  isolate: {
    given: { delay: 0, remote: 0, cli: 0, start: 0, schedule: 0, step: 0, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "yes", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "refuses:shared", part: "yes" },
    reaches: { parts: false, view: false },
  },
  onFailed: {
    given: { delay: 0, remote: 0, cli: 0, start: 0, schedule: 0, step: 0, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "yes", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "refuses:shared", part: "yes" },
    reaches: { parts: false, view: "hook" },
    stored: "onFailed",
    check: (given: unknown): 1 => {
      if (typeof given === "function") return 1;
      throw new InvalidOptionsError(`onFailed must be a function or omitted; got ${shown(given)}.`);
    },
    inherits: true,
  },
  idPrefix: {
    given: { delay: 1, remote: 1, cli: 1, start: 0, schedule: 0, step: 0, change: 0 },
    defined: {
      start: "ignores:id",
      schedule: "ignores:id",
      byName: "ignores:caller",
      edit: "yes",
      retry: "yes",
    },
    steps: { run: "ignores:id", chunk: "ignores:id", part: "ignores:id" },
    reaches: { parts: false, view: "id" },
  },
  id: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 0, step: 0, change: 0 },
    defined: "refuses",
    reaches: { parts: false, view: "id" },
  },
  in: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 0, step: 0, change: 1 },
    defined: "refuses",
    reaches: { parts: false, view: "dueAt" },
  },
  at: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 0, step: 0, change: 1 },
    defined: "refuses",
    reaches: { parts: false, view: "dueAt" },
  },
  expiresAt: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 0, step: 1, change: 0 },
    defined: "refuses",
    reaches: { parts: false, view: "expiresAt" },
  },
  allowPlain: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 0, change: 0 },
    defined: "refuses",
    reaches: { parts: false, view: false },
  },
  tx: {
    given: { delay: 1, remote: 0, cli: 0, start: 1, schedule: 0, step: 0, change: 0 },
    defined: "refuses",
    reaches: { parts: false, view: false },
  },
} as const;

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
    steps: { run: "refuses:join", chunk: "refuses:join", part: "refuses:join" },
    reaches: { parts: false, view: false },
  },
};

type Table = typeof OPTION_TABLE;

/** The names of the options whose row has this shape. */
export type OptionWith<Shape> = {
  [Option in keyof Table]: Table[Option] extends Shape ? Option : never;
}[keyof Table];

/** The names of the options that a kind of call accepts, as a type. */
export type OptionFor<Call extends OptionCall> = OptionWith<{ given: Record<Call, 1> }>;

// The compiler reports an option without a row, and a row without one of its cells.
const ROWS: Readonly<Record<keyof TaskOptions | keyof DelayOptions, OptionRow>> = OPTION_TABLE;
/** The rows of the table, each with the name of its option. */
export const OPTION_ROWS = Object.entries(ROWS) as readonly [keyof DelayOptions, OptionRow][];
/** The names of the options whose row passes a test. */
export function optionsWhere(passes: (row: OptionRow) => unknown): readonly (keyof DelayOptions)[] {
  return OPTION_ROWS.flatMap(([option, row]) => (passes(row) ? [option] : []));
}

/** The names of the options that a kind of call accepts. */
export function optionsFor(call: OptionCall): readonly string[] {
  return optionsWhere(({ given }) => given[call]);
}

/** What a call does with a definition's value; `undefined` if no definition can have one. */
export function optionEffectIn(
  row: OptionRow,
  call: TopLevelUse | StepUse,
): OptionEffect | undefined {
  return row.steps && { ...row.defined, ...row.steps }[call];
}

/** The names of all {@link TaskOptions}. */
export const TASK_OPTIONS: readonly string[] = optionsWhere(({ defined }) => defined !== "refuses");
/** The {@link DelayOptions} that a schedule can set for its tasks. */
export const SCHEDULED_TASK_OPTIONS: readonly string[] = optionsFor("schedule");
/**
 * The options that a worker adds to a task which was enqueued without its definition, unless the
 * call has set them. It adds tags in any case.
 */
export const WORKER_ADDED_OPTIONS = optionsWhere(
  (row) => optionEffectIn(row, "byName") === "late" && row.stored !== "tags",
) as readonly Exclude<OptionWith<{ defined: { byName: "late" } }>, "tags">[];
/** The options of `delay`. */
export const DELAY_OPTIONS: readonly string[] = optionsFor("delay");
