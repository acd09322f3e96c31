/**
 * Applies a task's retry policy: decides what happens after an attempt that has not succeeded. The
 * *verdict* is an `Outcome`: `retry` after a delay, `failed` for good, or `snoozed` (postponed
 * without using an attempt). The same functions decide about one try of a workflow's `ctx.step`.
 *
 * There is one entry point for each way to end: the handler threw, timed out, or returned
 * `retryAt()` or `snooze()`. Each gets the facts as a {@link Judged}, and none uses the store.
 *
 * A `RetryRecord` is the storable part of a policy, such as its attempts and delays. A
 * `RetryPolicy` comes from the task's definition, and may add code: `retryIf`, error classes and a
 * backoff function.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { durationMs } from "../../base/time/duration.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { totalTimeout } from "../../broker/moves/overdue.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { failureWithFields } from "../../task/attempts/error-fields.ts";
import { isRetryAt, isSnooze, type RetryAt, type Snooze } from "../../task/define/outcome.ts";
import {
  NO_RETRY,
  PAUSE_MS_MAX,
  type RetryPolicy,
  refusesRetry,
  resolveRetry,
  retryDelayMs,
} from "../../task/define/retry-policy.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import {
  failureOf,
  hintsOf,
  isFinalFailure,
  mayHideFinal,
  type TaskFailure,
  TimeoutError,
  warnOfInvalidRetryAfter,
} from "../../task/failure.ts";
import { countedAttempts } from "../../task/records/current.ts";
import type { FailReason } from "../../task/records/entry-records.ts";
import type { QueueRecord } from "../../task/records/queue-record.ts";
import type {
  AttemptOutcome,
  RetryRecord,
  SpecRecord,
  TimeoutRecord,
} from "../../task/records/records.ts";
import { wasJudgedThere } from "../isolation/thrown-elsewhere.ts";
import type { QueueSettingsView } from "../take/queue-settings.ts";

/** The facts from which the outcome of an attempt is decided. */
export interface Judged {
  readonly attempt: Attempt;
  /** What was enqueued; `undefined` if that record could not be read. */
  readonly spec: SpecRecord | undefined;
  readonly task: RegisteredTask | undefined;
  /** The settings of the task's queue. */
  readonly settings: QueueRecord;
  readonly now: number;
  readonly timeout?: TimeoutRecord | undefined;
  /** The task has `atMostOnce` and has begun, so it gets no automatic retry. */
  readonly isSpent?: boolean;
  /** Names the agent that has accepted a call of this attempt. */
  readonly agentCalls?: { readonly facts: { readonly agent: string } | undefined } | undefined;
  /** A random number in [0, 1), for the jitter of the delay. */
  readonly chance: number;
  /** Set for a try of a `ctx.step`: its number of failures, and its own retry policy, if any. */
  readonly step?: {
    readonly tries: number;
    readonly retry: RetryRecord | undefined;
    /** `totalTimeout` does not apply to an undo (rule 11 in `worker/steps/engine/README.md`). */
    readonly isUndo: boolean;
  };
}

/** Dependencies of {@link judgedNow}. */
export interface JudgingDeps {
  readonly runtime: Runtime;
  readonly settings: QueueSettingsView;
}

/** Collects the facts about a running attempt, with the current time and settings. */
export function judgedNow(
  {
    attempt,
    spec,
    task,
    timeout,
    isSpent = false,
    agentCalls,
  }: Omit<Judged, "settings" | "now" | "chance" | "step">,
  { runtime, settings }: JudgingDeps,
): Judged {
  return {
    attempt,
    spec,
    task,
    timeout,
    isSpent,
    agentCalls,
    settings: settings.of(attempt.position.queue).record,
    now: runtime.clock.now(),
    chance: runtime.random.next(),
  };
}

/** The outcome after a handler threw; `timedOut` if it had been told that its time was over. */
export function verdictOf(judged: Judged, thrown: unknown, timedOut: boolean): Outcome {
  const isStep = judged.step !== undefined || judged.spec?.parent !== undefined;
  const hasHook = judged.task?.onFailed !== undefined || judged.spec?.onFailed === 1;
  // Store the error's custom fields only if a workflow's `catch` or a hook may read them.
  const error = isStep || hasHook ? failureWithFields(thrown) : failureOf(thrown);
  if (timedOut) {
    const why = error.code === "AGENT_BUSY" ? `: ${error.message}` : ".";
    const ms = judged.timeout?.softMs ?? judged.timeout?.hardMs;
    const after = ms === undefined ? "" : ` after ${ms} ms`;
    return timeoutVerdict(judged, `The attempt timed out${after}${why}`, thrown);
  }
  warnOfInvalidRetryAfter(thrown, judged.attempt.id);
  // An error of etask itself that every attempt would repeat fails the task at once.
  return isFinalFailure(thrown)
    ? failed(error, "invalid")
    : applyRetryPolicy(judged, thrown, error, false);
}

/**
 * The outcome after a step gave no result. `end` is its error, or its `snooze()` or `retryAt()`.
 */
export function stepVerdict(judged: Judged, end: unknown, timedOut: boolean): Outcome {
  if (isSnooze(end)) return snoozeVerdict(judged, end);
  return isRetryAt(end) ? retryAtVerdict(judged, end) : verdictOf(judged, end, timedOut);
}

/**
 * The outcome after an attempt took too long; `cause` is what its handler threw, if it has ended.
 */
export function timeoutVerdict(judged: Judged, message: string, cause?: unknown): Outcome {
  const thrown = new TimeoutError(message, cause === undefined ? {} : { cause });
  const { stack: _ours, ...error } = failureOf(thrown);
  return applyRetryPolicy(judged, thrown, withNode(judged, error), true);
}

/** Adds the agent's node to a timeout error. An error of the call itself would name it already. */
function withNode({ agentCalls, step }: Judged, error: TaskFailure): TaskFailure {
  const node = step ? undefined : agentCalls?.facts?.agent;
  return node === undefined ? error : { node, ...error };
}

/** Decides between a retry and a failure. `error` is the storable form of `thrown`. */
function applyRetryPolicy(
  judged: Judged,
  thrown: unknown,
  error: TaskFailure,
  timedOut: boolean,
): Outcome {
  const policy = policyOf(judged.task);
  const record = effectiveRetryRecord(judged, policy);
  try {
    if (hintsOf(thrown).final || rulesOutRetry(policy, record, thrown, error)) {
      // If the error has its code from a cause, `no-retry` alone would suggest that a wrapper above
      // that cause was final. `isFinal: false` records that none was.
      return failed(mayHideFinal(error) ? { ...error, isFinal: false } : error, "no-retry");
    }
    if (judged.isSpent && !judged.step?.retry) return failed(error, timedOut ? "timeout" : "error");
    const outcome = retryOrFail(judged, error, timedOut, (failures) =>
      nextRetryDelayMs(policy, record, failures, thrown, judged),
    );
    return markExhausted(judged, outcome, thrown);
  } catch (policyError) {
    // The definition contains user code, which may throw or return nonsense.
    return failed({ ...failureOf(policyError), cause: error }, "error");
  }
}

/** The outcome of a task that has exceeded its total time. */
export function totalTimeoutVerdict(judged: Judged): Outcome {
  const end = totalTimeout(judged.spec?.totalMs ?? 0);
  return { kind: "failed", ...end, error: withNode(judged, end.error) };
}

/** The outcome when a handler itself chose the time of the next attempt. */
export function retryAtVerdict(judged: Judged, { when, reason }: RetryAt): Outcome {
  const record = effectiveRetryRecord(judged, policyOf(judged.task));
  const message = reason ?? "The handler requested a retry.";
  const error: TaskFailure = { name: "RetryAt", message };
  const delayMs = "at" in when ? Math.max(0, when.at - judged.now) : when.delayMs;
  const outcome = retryOrFail(judged, error, false, (failures) =>
    failures >= record.attempts ? undefined : delayMs,
  );
  // `dated`: the handler has given a date, and not a delay.
  if (outcome.kind === "retry" && "at" in when) return { ...outcome, dated: true };
  return markExhausted(judged, outcome, undefined);
}

/**
 * Marks a failure that would have been a retry if attempts were left. A worker that is stopping for
 * a signal may requeue such a task instead (`steps/interrupted.ts`).
 */
function markExhausted({ isSpent }: Judged, outcome: Outcome, thrown: unknown): Outcome {
  if (outcome.kind !== "failed" || outcome.reason !== "error" || isSpent) return outcome;
  // A step's timeout arrives here as an error. No stop signal has caused that.
  return thrown instanceof TimeoutError ? outcome : { ...outcome, exhausted: { thrown } };
}

/** The outcome when a handler postponed its task: a failure if its time would run out meanwhile. */
export function snoozeVerdict(judged: Judged, given: Snooze): Outcome {
  const { delayMs, reason, calls, stopped, unbegun } = given;
  // `stopped` is the error of a call whose agent has stopped. Too many in a row count as a failure.
  if (stopped !== undefined && (judged.attempt.state.stopped ?? 0) >= STOPS_MAX) {
    return verdictOf(judged, stopped, false);
  }
  // A task that waits for an agent (`calls`) may resume early, so it may still meet its deadline.
  if (!calls && missesDeadline(judged, delayMs)) return totalTimeoutVerdict(judged);
  return {
    kind: "snoozed",
    delayMs,
    ...(reason === undefined ? undefined : { waitsFor: reason }),
    ...(calls && { calls }),
    ...(stopped !== undefined && { stopped: true }),
    ...(unbegun && { unbegun }),
  };
}

/**
 * How often in a row an agent may stop while it has a task. After that, the task may be the cause.
 */
const STOPS_MAX = 3;

/** Whether the task's total timeout would be over after `delayMs`. */
function missesDeadline({ spec, now, step }: Judged, delayMs: number): boolean {
  return !step?.isUndo && spec?.deadlineAt !== undefined && now + delayMs >= spec.deadlineAt;
}

/** `delayAfter` gives the delay after so many failures, or `undefined` if no attempt is left. */
function retryOrFail(
  judged: Judged,
  error: TaskFailure,
  timedOut: boolean,
  delayAfter: (failures: number) => number | undefined,
): Outcome {
  const delayMs = delayAfter(judged.step?.tries ?? countedAttempts(judged.attempt.state));
  if (delayMs === undefined) return failed(error, timedOut ? "timeout" : "error");
  // No further attempt if the task's time would run out before it.
  if (missesDeadline(judged, delayMs)) return failed(error, "total-timeout");
  const outcome: AttemptOutcome = timedOut ? "timeout" : "failed";
  return { kind: "retry", error, delayMs, outcome };
}

function failed(error: TaskFailure, reason: FailReason): Outcome {
  return { kind: "failed", error, reason };
}

function policyOf(task: RegisteredTask | undefined): RetryPolicy | undefined {
  return task?.retry === undefined ? undefined : resolveRetry(task.retry);
}

/** The first policy that is set: of the step, the enqueue, the definition or the queue. */
function effectiveRetryRecord(
  { spec, settings, step }: Judged,
  policy: RetryPolicy | undefined,
): RetryRecord {
  return step?.retry ?? spec?.retry ?? policy?.record ?? settings.retry ?? NO_RETRY;
}

/**
 * Whether `noRetry` or `retryIf` rules out a retry. If `record` lists no error names in `noRetry`,
 * those of the definition apply.
 */
function rulesOutRetry(
  policy: RetryPolicy | undefined,
  record: RetryRecord,
  thrown: unknown,
  { name, code }: TaskFailure,
): boolean {
  const noRetry = record.noRetry ?? policy?.record.noRetry ?? [];
  // An isolated handler's error has lost its class, so its thread or process has made this check.
  if (policy && !wasJudgedThere(thrown) && refusesRetry(policy, thrown)) return true;
  return noRetry.includes(name) || (code !== undefined && noRetry.includes(code));
}

/**
 * The delay before the next attempt; `undefined` if none is left. The definition's backoff function
 * applies unless the enqueue has set a policy. The error's `retryAfterMs` is a minimum.
 */
function nextRetryDelayMs(
  policy: RetryPolicy | undefined,
  record: RetryRecord,
  failures: number,
  thrown: unknown,
  { spec, chance }: Judged,
): number | undefined {
  const usual = retryDelayMs(record, failures, chance);
  if (usual === undefined) return undefined;
  const { retryAfterMs = 0 } = hintsOf(thrown);
  const chosen = policy?.backoff && !spec?.retry ? policy.backoff(failures, thrown) : usual;
  const pause = durationMs("retry.backoff", chosen, 0, PAUSE_MS_MAX);
  return Math.min(Math.max(pause, Math.ceil(retryAfterMs)), PAUSE_MS_MAX);
}
