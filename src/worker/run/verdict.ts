/** Decides what happens to a task after an attempt without success. */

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
  readonly spec: SpecRecord | undefined;
  readonly task: RegisteredTask | undefined;
  readonly settings: QueueRecord;
  readonly now: number;
  readonly timeout?: TimeoutRecord | undefined;
  /** The task has `atMostOnce`, and this attempt has begun it. */
  readonly isSpent?: boolean;
  /** Names the agent that has accepted a call of this attempt. */
  readonly agentCalls?: { readonly facts: { readonly agent: string } | undefined } | undefined;
  /** A random number in [0, 1). */
  readonly chance: number;
  /** For a step that is a function: its number of failures, and its own retry policy, if any. */
  readonly step?: {
    readonly tries: number;
    readonly retry: RetryRecord | undefined;
    /** `totalTimeout` does not apply to it (rule 11). */
    readonly isUndo: boolean;
  };
}

/** Dependencies of {@link judgedNow}. */
export interface JudgingDeps {
  readonly runtime: Runtime;
  readonly settings: QueueSettingsView;
}

/** These facts about an attempt, as of now. */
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
  // Only a `catch` in a workflow and a hook read the error's own fields.
  const error = isStep || hasHook ? failureWithFields(thrown) : failureOf(thrown);
  if (timedOut) {
    const why = error.code === "AGENT_BUSY" ? `: ${error.message}` : ".";
    const ms = judged.timeout?.softMs ?? judged.timeout?.hardMs;
    const after = ms === undefined ? "" : ` after ${ms} ms`;
    return timeoutVerdict(judged, `The attempt timed out${after}${why}`, thrown);
  }
  warnOfInvalidRetryAfter(thrown, judged.attempt.id);
  return isFinalFailure(thrown) ? failed(error, "invalid") : judge(judged, thrown, error, false);
}

/** The outcome after a step gave no result: it threw, or returned a directive. */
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
  return judge(judged, thrown, withNode(judged, error), true);
}

/** A time limit ends the attempt without an error of the call, which would name the node. */
function withNode({ agentCalls, step }: Judged, error: TaskFailure): TaskFailure {
  const node = step ? undefined : agentCalls?.facts?.agent;
  return node === undefined ? error : { node, ...error };
}

function judge(judged: Judged, thrown: unknown, error: TaskFailure, timedOut: boolean): Outcome {
  const policy = policyOf(judged.task);
  const record = recordOf(judged, policy);
  try {
    if (hintsOf(thrown).final || isRefused(policy, record, thrown, error)) {
      return failed(mayHideFinal(error) ? { ...error, isFinal: false } : error, "no-retry");
    }
    if (judged.isSpent && !judged.step?.retry) return failed(error, timedOut ? "timeout" : "error");
    const outcome = retryOrFail(judged, error, timedOut, (failures) =>
      pauseMs(policy, record, failures, thrown, judged),
    );
    return markExhausted(judged, outcome, thrown);
  } catch (broken) {
    // The definition contains user code, which may throw or return nonsense.
    return failed({ ...failureOf(broken), cause: error }, "error");
  }
}

/** The outcome of a task that has exceeded its total time. */
export function totalTimeoutVerdict(judged: Judged): Outcome {
  const end = totalTimeout(judged.spec?.totalMs ?? 0);
  return { kind: "failed", ...end, error: withNode(judged, end.error) };
}

/** The outcome when a handler itself chose the time of the next attempt. */
export function retryAtVerdict(judged: Judged, { when, reason }: RetryAt): Outcome {
  const record = recordOf(judged, policyOf(judged.task));
  const message = reason ?? "The handler requested a retry.";
  const error: TaskFailure = { name: "RetryAt", message };
  const delayMs = "at" in when ? Math.max(0, when.at - judged.now) : when.delayMs;
  const outcome = retryOrFail(judged, error, false, (failures) =>
    failures >= record.attempts ? undefined : delayMs,
  );
  if (outcome.kind === "retry" && "at" in when) return { ...outcome, dated: true };
  return markExhausted(judged, outcome, undefined);
}

/** Marks a failure that is due only to the lack of attempts; see `steps/interrupted.ts`. */
function markExhausted({ isSpent }: Judged, outcome: Outcome, thrown: unknown): Outcome {
  if (outcome.kind !== "failed" || outcome.reason !== "error" || isSpent) return outcome;
  // The time limit of a step arrives here as an error.
  return thrown instanceof TimeoutError ? outcome : { ...outcome, exhausted: { thrown } };
}

/** The outcome when a handler postponed its task: a failure if its time would run out meanwhile. */
export function snoozeVerdict(judged: Judged, given: Snooze): Outcome {
  const { delayMs, reason, calls, stopped, unbegun } = given;
  if (stopped !== undefined && (judged.attempt.state.stopped ?? 0) >= STOPS_MAX) {
    return verdictOf(judged, stopped, false);
  }
  // An agent may be available before the pause is over.
  if (!calls && isOverAfter(judged, delayMs)) return totalTimeoutVerdict(judged);
  return {
    kind: "snoozed",
    delayMs,
    ...(reason === undefined ? undefined : { waitsFor: reason }),
    ...(calls && { calls }),
    ...(stopped !== undefined && { stopped: true }),
    ...(unbegun && { unbegun }),
  };
}

/** Most times in a row that an agent may stop while it has a task; then the task may be why. */
const STOPS_MAX = 3;

function isOverAfter({ spec, now, step }: Judged, delayMs: number): boolean {
  return !step?.isUndo && spec?.deadlineAt !== undefined && now + delayMs >= spec.deadlineAt;
}

function retryOrFail(
  judged: Judged,
  error: TaskFailure,
  timedOut: boolean,
  delayAfter: (failures: number) => number | undefined,
): Outcome {
  const delayMs = delayAfter(judged.step?.tries ?? countedAttempts(judged.attempt.state));
  if (delayMs === undefined) return failed(error, timedOut ? "timeout" : "error");
  // No further attempt if the task's time would run out before it.
  if (isOverAfter(judged, delayMs)) return failed(error, "total-timeout");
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
function recordOf({ spec, settings, step }: Judged, policy: RetryPolicy | undefined): RetryRecord {
  return step?.retry ?? spec?.retry ?? policy?.record ?? settings.retry ?? NO_RETRY;
}

/** Whether the policy rules out a retry. A `record` without names has the definition's. */
function isRefused(
  policy: RetryPolicy | undefined,
  record: RetryRecord,
  thrown: unknown,
  { name, code }: TaskFailure,
): boolean {
  const noRetry = record.noRetry ?? policy?.record.noRetry ?? [];
  // Errors from a runner have none of the definition's classes here; they were judged there.
  if (policy && !wasJudgedThere(thrown) && refusesRetry(policy, thrown)) return true;
  return noRetry.includes(name) || (code !== undefined && noRetry.includes(code));
}

function pauseMs(
  policy: RetryPolicy | undefined,
  record: RetryRecord,
  failures: number,
  thrown: unknown,
  { spec, chance }: Judged,
): number | undefined {
  const usual = retryDelayMs(record, failures, chance);
  if (usual === undefined) return undefined;
  const { retryAfterMs = 0 } = hintsOf(thrown);
  const own = policy?.backoff && !spec?.retry ? policy.backoff(failures, thrown) : usual;
  const pause = durationMs("retry.backoff", own, 0, PAUSE_MS_MAX);
  return Math.min(Math.max(pause, Math.ceil(retryAfterMs)), PAUSE_MS_MAX);
}
