/**
 * The options of a task: their public types, and their validation.
 *
 * Options come from two places, the task's definition and the call that enqueues it, and the call
 * takes precedence. {@link resolveDelayOptions} merges and validates them for each enqueue. Its
 * result includes the `settings` that are stored in the task's *spec*, the record of the task as it
 * was enqueued. A call *by name* comes from a process that does not have the definition.
 *
 * Most of the work is driven by {@link OPTION_TABLE}, which has one row for each option.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { type Instant, instantMs } from "../../base/time/date.ts";
import { type Duration, durationMs, TEN_YEARS_MS } from "../../base/time/duration.ts";
import {
  requireBoolean,
  requireKnownKeys,
  requireOneOf,
  shown,
} from "../../base/values/options.ts";
import {
  DEFAULT_PRIORITY,
  DEFAULT_QUEUE,
  requireId,
  requireIdPrefix,
  requirePriority,
  requireQueue,
} from "../keys/names.ts";
import type {
  RetentionRecord,
  RetryRecord,
  TaskSettings,
  TimeoutRecord,
} from "../records/records.ts";
import { checkTagsOption, requireTags, type TagsOption } from "../tags.ts";
import {
  type ClaimOptions,
  checkClaims,
  type DebounceOptions,
  type ThrottleOptions,
  type UniqueOptions,
} from "./claim.ts";
import { requireTaskHeaders, type TaskHeaders } from "./headers.ts";
import { type IsolateKind, type IsolateOptions, resolveIsolate } from "./isolate.ts";
import type { LimitOptions, LimitsOption } from "./limit-options.ts";
import type { Cell, OptionCall, OptionRow, StepWay, TopLevelWay } from "./option-cells.ts";
import {
  type RetryOptions,
  resolveRetry,
  resolveStoredRetry,
  type StoredRetryOptions,
} from "./retry-policy.ts";
import { resolveTimeout, type TimeoutOptions } from "./timeout.ts";

const SECOND_MS = 1_000;

/** Options that can depend on the input of a task. */
export interface KeyedOptions<In = never> extends ClaimOptions<In> {
  /**
   * Limits how many such tasks run at once or start within a period; see the guide on limits. Up to
   * 3 limits, which all apply.
   */
  readonly limit?: LimitsOption<In>;
  /**
   * Labels such as `"tenant:acme"`, for listing and erasing tasks: a list of up to 8 strings of up
   * to 200 characters, or a function of the input.
   */
  readonly tags?: TagsOption<In>;
}

/** Options for a task's definition or a single enqueue. The enqueue's options take precedence. */
export interface TaskOptions extends KeyedOptions {
  /** The queue's name: 1 to 64 ASCII letters, digits and `_ . -`. Default `"default"`. */
  readonly queue?: string;
  /** 0 to 9; 9 runs first. Default 5. */
  readonly priority?: number;
  /** Prefix of the generated id, such as `"node-7/"`; tasks can be listed and watched by it. */
  readonly idPrefix?: string;
  /** `{ attempts, backoff, delay, max, jitter, noRetry, retryIf }`. Default: one attempt. */
  readonly retry?: RetryOptions;
  /**
   * How long a task is kept after its end: one duration, or one for success and one for other ends.
   * Default: 1 hour after a success, otherwise 7 days.
   */
  readonly retention?: Duration | RetentionOptions;
  /** How long one attempt may take. Default: no limit. */
  readonly timeout?: Duration | TimeoutOptions;
  /**
   * Time limit for the whole task, counted from when it first becomes ready. It includes time in
   * the queue, all attempts and retry delays. From 1 s to 10 years. Default: no limit.
   */
  readonly totalTimeout?: Duration;
  /**
   * Reports the task as a finding if it has not ended this long after it first became ready. It
   * keeps running. From 1 s to 10 years. Default: derived from the statistics of its type.
   */
  readonly warnAfter?: Duration;
  /**
   * The task expires if it has not started this long after it was enqueued. From 1 s to 10 years.
   */
  readonly expiresIn?: Duration;
  /**
   * `"idle"`: runs only on a host with spare capacity, and after all regular tasks. Default
   * `"always"`.
   */
  readonly when?: "always" | "idle";
  /**
   * Whether an idle task can be stopped while it runs, when its host becomes busy or another task
   * needs its slot or permit. `ctx.signal` then aborts with the reason
   * `"preempted"`, and the task waits again; the attempt is not counted. Default false.
   */
  readonly preempt?: boolean;
  /**
   * Once the task has begun, only a manual retry starts it again. If its worker dies or stops, or
   * the task is preempted, it fails with `OUTCOME_UNKNOWN`; `retry` applies only to attempts that
   * fail before it has begun. Default false.
   */
  readonly atMostOnce?: boolean;
  /**
   * An `rpcTask` runs even if its node is drained. Use it for maintenance,
   * such as a reboot. Default false.
   */
  readonly whileDrained?: boolean;
  /**
   * Where the handler runs: in the worker (`"inline"`, the default), in a thread or in a process of
   * its own, which etask can kill. Only for definitions.
   */
  readonly isolate?: IsolateKind | IsolateOptions;
  /** Runs as a task of its own when the task has failed or expired. Only for definitions. */
  onFailed?(failed: never, context: never): unknown;
}

/** Options of a single enqueue. */
export interface DelayOptions extends Omit<TaskOptions, "isolate" | "onFailed"> {
  /**
   * The task's full id. If a task with this id exists, its handle is returned with `created:
   * false`, and nothing is enqueued.
   */
  readonly id?: string;
  /** Replaces the definition's policy. It is stored, so it holds no functions. */
  readonly retry?: StoredRetryOptions;
  /** Starts after this delay. At most 10 years. */
  readonly in?: Duration;
  /** Starts at this time; a time in the past means now. At most 10 years from now. */
  readonly at?: Instant;
  /** The task expires if it has not started by then. For `delay`, it must be after `at` and now. */
  readonly expiresAt?: Instant;
  readonly unique?: string | (UniqueOptions & { readonly key: string }) | false;
  readonly throttle?: ThrottleOptions & { readonly key: string };
  readonly debounce?: DebounceOptions & { readonly key: string };
  /** Replaces the definition's limits; `false` means none. */
  readonly limit?: FixedLimit | readonly FixedLimit[] | false;
  /** Tags in addition to those of the definition; at most 8 in all. */
  readonly tags?: readonly string[];
  /** Up to 32 strings, 4 KiB in total, that the handler reads from `ctx.headers`. */
  readonly headers?: Readonly<Record<string, string>>;
  /**
   * A call by name from a process without the workers' codec may store the input unencoded, and
   * gets no warning. It changes nothing else. Default false.
   */
  readonly allowPlain?: boolean;
  /**
   * An open transaction of your SQL library or ORM. The task is enqueued if and only if the
   * transaction commits. Requires a PostgreSQL store.
   */
  readonly tx?: object | undefined;
}

/** A limit with a fixed key. */
export type FixedLimit = LimitOptions & { readonly key?: string; readonly cost?: number };

/** {@link DelayOptions} with every default filled in and every bound checked. */
export interface ResolvedDelayOptions {
  readonly id: string | undefined;
  readonly idPrefix: string;
  readonly delayMs: number | undefined;
  readonly at: number | undefined;
  readonly expiresInMs: number | undefined;
  readonly expiresAt: number | undefined;
  readonly settings: TaskSettings;
}

/**
 * All options of a task, and what each way of enqueueing (`delay`, HTTP, a schedule, a step…) does
 * with each. The columns, which `option-cells.ts` describes in full, are:
 *
 * - `given`: which calls accept the option as an argument (1), and which refuse it (0).
 * - `defined`: what happens to the definition's value in `signalOrStart`, a schedule, a call by
 *   name, an edit and a manual retry. `"yes"` applies it, and `"late"` applies it once a worker
 *   takes the task. Other values are an action and the id of its reason, as in `"warns:key"`. A
 *   plain `"refuses"` means that no definition can have the option.
 * - `steps`: the same for `ctx.run`, a chunked `ctx.map`, and a member of a `chain` or `group`.
 * - `reaches`: whether a `chain` or `group` passes the option on to its members, and which field of
 *   the task's view shows it.
 * - `check` and `stored`: the function that validates the value, and the setting for its result.
 * - `inherits` and `default`: if the call gives no value, the definition's is stored, or else this
 *   default.
 *
 * `test/system/options/matrix.long.test.ts` tries every cell.
 */
export const OPTION_TABLE = {
  queue: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 1 },
    defined: { start: "yes", schedule: "yes", byName: "warns:pass", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "yes", part: "yes" },
    reaches: { parts: false, view: "queue" },
    stored: "queue",
    check: (given: unknown): string => requireQueue(given),
    inherits: true,
    default: DEFAULT_QUEUE as string,
  },
  priority: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 1 },
    defined: { start: "yes", schedule: "yes", byName: "warns:pass", edit: "yes", retry: "yes" },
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
    check: (given: Duration): number => durationMs("totalTimeout", given, SECOND_MS, TEN_YEARS_MS),
    inherits: true,
  },
  warnAfter: {
    given: { delay: 1, remote: 1, cli: 1, start: 1, schedule: 1, step: 1, change: 0 },
    defined: { start: "yes", schedule: "yes", byName: "late", edit: "yes", retry: "yes" },
    steps: { run: "yes", chunk: "yes", part: "yes" },
    reaches: { parts: false, view: false },
    stored: "warnMs",
    check: (given: Duration): number => durationMs("warnAfter", given, SECOND_MS, TEN_YEARS_MS),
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
      byName: "warns:pass",
      edit: "warns:key",
      retry: "warns:key",
    },
    steps: { run: "warns:join", chunk: "warns:join", part: "warns:join" },
    reaches: { parts: false, view: "unique" },
  },
  throttle: {
    given: { delay: 1, remote: 1, cli: 0, start: 0, schedule: 0, step: 0, change: 0 },
    defined: {
      start: "refuses:start",
      schedule: "yes",
      byName: "warns:pass",
      edit: "warns:key",
      retry: "ignores:manual",
    },
    steps: { run: "warns:join", chunk: "warns:join", part: "warns:join" },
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
    steps: { run: "warns:join", chunk: "warns:join", part: "warns:join" },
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

type Table = typeof OPTION_TABLE;

/** The names of the options whose row has this shape. */
export type OptionWith<Shape> = {
  [Option in keyof Table]: Table[Option] extends Shape ? Option : never;
}[keyof Table];

/** The names of the options that a kind of call accepts, as a type. */
export type OptionFor<Call extends OptionCall> = OptionWith<{ given: Record<Call, 1> }>;

// The compiler reports an option without a row, and a row without one of its cells.
const ROWS: Readonly<Record<keyof TaskOptions | keyof DelayOptions, OptionRow>> = OPTION_TABLE;
const OPTIONS = Object.entries(ROWS) as readonly [keyof DelayOptions, OptionRow][];
/** The options that are stored as settings. `otherwise` is the validated default, if any. */
const STORED_OPTIONS = OPTIONS.flatMap(
  ([option, { stored, check, inherits = false, default: defaultValue }]) => {
    if (!stored || !check) return [];
    const hasDefault = defaultValue !== undefined;
    const otherwise = hasDefault ? check(defaultValue as never) : undefined;
    return [{ option, stored, check, inherits, hasDefault, otherwise }];
  },
);

/** The names of the options whose row passes a test. */
export function optionsWhere(passes: (row: OptionRow) => unknown): readonly (keyof DelayOptions)[] {
  return OPTIONS.flatMap(([option, row]) => (passes(row) ? [option] : []));
}

/** The names of the options that a kind of call accepts. */
export function optionsFor(call: OptionCall): readonly string[] {
  return optionsWhere(({ given }) => given[call]);
}

/**
 * What a way of enqueueing does with a definition's value of this option; `undefined` if no
 * definition can have the option.
 */
export function cellOf(
  { defined, steps }: OptionRow,
  way: TopLevelWay | StepWay,
): Cell | undefined {
  return steps && { ...defined, ...steps }[way];
}

/** The names of all {@link TaskOptions}. */
export const TASK_OPTIONS: readonly string[] = optionsWhere(({ defined }) => defined !== "refuses");
/** The {@link DelayOptions} that a schedule can set for its tasks. */
export const SCHEDULED_TASK_OPTIONS: readonly string[] = optionsFor("schedule");
/**
 * The options that a worker adds to a task which was enqueued without its definition, unless the
 * call has set them. It adds tags in any case.
 */
export const LATE = optionsWhere(
  (row) => cellOf(row, "byName") === "late" && row.stored !== "tags",
) as readonly Exclude<OptionWith<{ defined: { byName: "late" } }>, "tags">[];
/** The options of `delay`. */
export const DELAY_OPTIONS: readonly string[] = optionsFor("delay");

/**
 * Merges a definition's options with those of one enqueue; `undefined`: the definition is unknown.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function resolveDelayOptions(
  known: TaskOptions | undefined,
  given: DelayOptions = {},
): ResolvedDelayOptions {
  const definition = known ?? {};
  requireKnownKeys("delay", given, DELAY_OPTIONS);
  requireNotBoth(given, "id", "idPrefix");
  if (given.allowPlain !== undefined) requireBoolean("allowPlain", given.allowPlain);
  requireNotBoth(given, "in", "at");
  requireNotBoth(given, "expiresIn", "expiresAt");
  const idPrefix = given.idPrefix ?? definition.idPrefix;
  const settings = resolveSettings(definition, given);
  const { at, expiresAt } = given;
  const expiresIn = expiresAt === undefined ? (given.expiresIn ?? definition.expiresIn) : undefined;
  return {
    id: given.id === undefined ? undefined : requireId(given.id),
    idPrefix: idPrefix === undefined ? "" : requireIdPrefix(idPrefix),
    delayMs: optionalMs("in", given.in, 0),
    at: at === undefined ? undefined : instantMs("at", at),
    expiresInMs: optionalMs("expiresIn", expiresIn, SECOND_MS),
    expiresAt: expiresAt === undefined ? undefined : instantMs("expiresAt", expiresAt),
    settings: known ? settings : { ...settings, byName: explicitOptionsOf(given) },
  };
}

/**
 * The options that a call by name has set explicitly, where the spec alone would not show that. For
 * example, `queue: "default"` is stored just like no queue at all. The list tells the worker which
 * options of the definition the caller has overridden.
 */
function explicitOptionsOf(given: DelayOptions): string[] {
  const stated: string[] = LATE.filter((option) => given[option] !== undefined);
  if (given.queue === DEFAULT_QUEUE) stated.push("queue");
  if (given.priority === DEFAULT_PRIORITY) stated.push("priority");
  if (given.unique === false) stated.push("unique");
  return stated;
}

/**
 * Builds the stored settings: for each option the call's value, an inherited one, or the default.
 */
function resolveSettings(definition: TaskOptions, given: DelayOptions): TaskSettings {
  const settings: Record<string, unknown> = {};
  // Every enqueue runs this, so it creates no iterator and does not check defaults again.
  for (let index = 0; index < STORED_OPTIONS.length; index += 1) {
    const row = STORED_OPTIONS[index] as (typeof STORED_OPTIONS)[number];
    let value: unknown = given[row.option];
    if (row.inherits) value ??= (definition as DelayOptions)[row.option];
    const isStated = value !== undefined && !(value === null && row.hasDefault);
    const checked = isStated ? row.check(value as never) : row.otherwise;
    if (checked !== undefined) settings[row.stored] = checked;
  }
  if (definition.atMostOnce && !settings.atMostOnce) {
    throw new InvalidOptionsError(
      "atMostOnce cannot be false for a task defined with atMostOnce: true. Remove the option.",
    );
  }
  // `preempt` needs an idle task. It is an error in the call, and dropped if the definition set it.
  if (settings.preempt && settings.when === undefined) {
    if (given.preempt) {
      throw new InvalidOptionsError(
        'preempt only applies to idle tasks. Set when: "idle", or remove preempt.',
      );
    }
    delete settings.preempt;
  }
  return settings as unknown as TaskSettings;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) when a definition's options are not allowed. */
export function checkTaskOptions(definition: TaskOptions): void {
  resolveDelayOptions(definition);
  checkClaims(definition);
  const { tags } = definition;
  if (tags !== undefined) checkTagsOption(tags);
  if (definition.retry !== undefined) resolveRetry(definition.retry);
  if (definition.timeout !== undefined) resolveTimeout(definition.timeout);
  resolveIsolate(definition.isolate);
}

function requireNotBoth(given: DelayOptions, a: keyof DelayOptions, b: keyof DelayOptions): void {
  if (given[a] === undefined || given[b] === undefined) return;
  throw new InvalidOptionsError(`Set either ${a} or ${b}, not both.`);
}

function optionalMs(option: string, duration: Duration | undefined, min: number) {
  return duration === undefined ? undefined : durationMs(option, duration, min, TEN_YEARS_MS);
}

/** How long a task is kept after its end; 0 removes it as soon as its end is known. */
export interface RetentionOptions {
  /** After success. Default 1 h, at most 10 years. */
  readonly succeeded?: Duration;
  /** After any other end. Default 7 d, at most 10 years. */
  readonly failed?: Duration;
}

/** The default retention. */
export const DEFAULT_RETENTION: RetentionRecord = {
  succeededMs: 3_600_000,
  failedMs: 7 * 86_400_000,
};

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the invalid field. */
export function resolveRetention(given: Duration | RetentionOptions): RetentionRecord {
  if (typeof given !== "object") {
    const ms = durationMs("retention", given, 0, TEN_YEARS_MS);
    return { succeededMs: ms, failedMs: ms };
  }
  requireKnownKeys("retention", given, ["succeeded", "failed"]);
  const succeeded = given.succeeded ?? DEFAULT_RETENTION.succeededMs;
  const failed = given.failed ?? DEFAULT_RETENTION.failedMs;
  return {
    succeededMs: durationMs("retention.succeeded", succeeded, 0, TEN_YEARS_MS),
    failedMs: durationMs("retention.failed", failed, 0, TEN_YEARS_MS),
  };
}
