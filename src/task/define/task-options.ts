/** The public types of a task's options, for its definition and for a single enqueue. */
import type { Instant } from "../../base/time/date.ts";
import type { Duration } from "../../base/time/duration.ts";
import type { TagsOption } from "../tags.ts";
import type { ClaimOptions, DebounceOptions, ThrottleOptions, UniqueOptions } from "./claim.ts";
import type { IsolateKind, IsolateOptions } from "./isolate.ts";
import type { LimitOptions, LimitsOption } from "./limit-options.ts";
import type { RetentionOptions } from "./retention-options.ts";
import type { RetryOptions, StoredRetryOptions } from "./retry-policy.ts";
import type { TimeoutOptions } from "./timeout.ts";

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
   * Default: 1 hour after a success, or 4 days if the call gave an `id`; otherwise 7 days.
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
   * A process without a codec may store the input in plain text, although the task's workers
   * encrypt. Default false: such a call is refused.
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
