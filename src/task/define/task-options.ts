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
   * Limits how many such tasks run at once or start within a period. One limit, or a list of up to
   * 3, which all apply. Default: no limit.
   */
  readonly limit?: LimitsOption<In> | undefined;
  /**
   * Labels such as `"tenant:acme"`, for listing and erasing tasks: a list of up to 8 strings of up
   * to 200 characters, or a function of the input.
   */
  readonly tags?: TagsOption<In> | undefined;
}

/** Options for a task's definition or a single enqueue. The enqueue's options take precedence. */
export interface TaskOptions extends KeyedOptions {
  /** The queue's name: 1 to 64 ASCII letters, digits and `_ . -`. Default `"default"`. */
  readonly queue?: string | undefined;
  /** Which tasks of a queue start first, from 0 to 9; 9 runs first. Default 5. */
  readonly priority?: number | undefined;
  /**
   * Prefix of the generated id, such as `"node-7/"`; tasks can be listed and watched by it. Up to
   * 150 of the characters that an `id` may have.
   */
  readonly idPrefix?: string | undefined;
  /**
   * How often a failed task is tried again, and after which pauses, as in `{ attempts: 5 }`.
   * Default: the queue's policy, or else one attempt.
   */
  readonly retry?: RetryOptions | undefined;
  /**
   * How long a task is kept after its end, from 0 to 10 years: one duration, or
   * `{ succeeded, failed }`. Default: the queue's setting, or else 1 hour after a success and 7
   * days after any other end. A success is then kept for 4 days if the call gave an `id`, unless
   * the queue has `keep`.
   */
  readonly retention?: Duration | RetentionOptions | undefined;
  /**
   * How long one attempt may take, from 10 ms to 24 days: one duration, which is the soft limit, or
   * `{ soft, hard }`. Default: the queue's setting, or else no limit.
   */
  readonly timeout?: Duration | TimeoutOptions | undefined;
  /**
   * Time limit for the whole task, counted from when it first becomes ready. It includes time in
   * the queue, all attempts and retry delays. From 1 s to 10 years. Default: no limit.
   */
  readonly totalTimeout?: Duration | undefined;
  /**
   * Reports the task as a finding if it has not ended this long after it first became ready. It
   * keeps running. From 1 s to 10 years. Default: derived from the statistics of its type.
   */
  readonly warnAfter?: Duration | undefined;
  /**
   * The task expires if it has not started this long after it was enqueued. From 1 s to 10 years.
   * Default: it never expires.
   */
  readonly expiresIn?: Duration | undefined;
  /**
   * With `"idle"`, the task runs only on a host with spare capacity, and after all regular tasks.
   * Default `"always"`.
   */
  readonly when?: "always" | "idle" | undefined;
  /**
   * Whether an idle task can be stopped while it runs, when its host becomes busy or another task
   * needs its slot or permit. `ctx.signal` then aborts with the reason
   * `"preempted"`, and the task waits again; the attempt is not counted. Default false.
   */
  readonly preempt?: boolean | undefined;
  /**
   * Once the task has begun, only a manual retry starts it again. If its worker dies or stops, or
   * the task is preempted, it fails with `OUTCOME_UNKNOWN`; `retry` applies only to attempts that
   * fail before it has begun. Default false.
   */
  readonly atMostOnce?: boolean | undefined;
  /**
   * An `rpcTask` runs even if its node is drained. Use it for maintenance,
   * such as a reboot. Default false.
   */
  readonly whileDrained?: boolean | undefined;
  /**
   * Where the handler runs: in the worker (`"inline"`, the default), or in a `"thread"` or
   * `"process"` of its own, which etask can kill.
   */
  readonly isolate?: IsolateKind | IsolateOptions | undefined;
  /** Runs as a task of its own when the task has failed or expired. */
  readonly onFailed?: ((failed: never, context: never) => unknown) | undefined;
}

/** Options of a single enqueue. */
export interface DelayOptions extends Omit<TaskOptions, "isolate" | "onFailed"> {
  /**
   * The task's full id: 1 to 200 ASCII letters, digits and `. _ : @ / -`. It starts with a letter
   * or digit, and does not end with `/`. If a task with this id exists, its handle is returned with
   * `created: false`, and nothing is enqueued. Default: a generated id.
   */
  readonly id?: string | undefined;
  /**
   * Replaces the definition's policy, except for `attempts` if it leaves them out. It is stored,
   * so it holds no functions.
   */
  readonly retry?: StoredRetryOptions | undefined;
  /** The task starts after this delay, from 0 to 10 years. Not together with `at`. */
  readonly in?: Duration | undefined;
  /** The task starts at this time; a time in the past means now. At most 10 years from now. */
  readonly at?: Instant | undefined;
  /**
   * The task expires if it has not started by then. For `delay`, it must be after `at` and now. Not
   * together with `expiresIn`.
   */
  readonly expiresAt?: Instant | undefined;
  readonly unique?: string | (UniqueOptions & { readonly key: string }) | false | undefined;
  readonly throttle?: (ThrottleOptions & { readonly key: string }) | undefined;
  readonly debounce?: (DebounceOptions & { readonly key: string }) | undefined;
  /** Replaces the definition's limits; `false` means none. */
  readonly limit?: FixedLimit | readonly FixedLimit[] | false | undefined;
  /** Adds tags to those of the definition; at most 8 in all. */
  readonly tags?: readonly string[] | undefined;
  /** Up to 32 strings, 4 KiB in total, that the handler reads from `ctx.headers`. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /**
   * A process without a codec may store the input in plain text, although the task's workers
   * encrypt. Default false: such a call is refused.
   */
  readonly allowPlain?: boolean | undefined;
  /**
   * An open transaction of your SQL library or ORM. The task is enqueued if and only if the
   * transaction commits. Requires a PostgreSQL store.
   */
  readonly tx?: object | undefined;
}

/** A limit with a fixed key. */
export type FixedLimit = LimitOptions & {
  readonly key?: string | undefined;
  readonly cost?: number | undefined;
};
