/**
 * Computes a task's "allowance": the time that it may take before `why` and the diagnosis count it
 * as late. That is its `warnAfter` option if it has one. Otherwise it is a multiple of the time
 * that successful tasks of its type usually take, or a default if there are too few of them.
 */

import { ageText, durationText } from "../../base/time/duration.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { type TimesByType, type UsualTime, usualTime } from "../../task/read/usual-times.ts";
import { generationOf, loopRound, roundOf, snoozesOf, waitOf } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { isPaused } from "../../task/steps/paused.ts";
import { SLOW_TASK_RULES, STALL_MS } from "./rules.ts";

/** With fewer successes, a type's usual time can only lengthen the default allowance. */
const SAMPLES_MIN = 5;
/** A wait with a timeout may be meant to expire, so calling it late needs this many successes. */
const TIMED_SAMPLES_MIN = 20;
/** A task with fewer snoozes is never late for snoozing, however long they are. */
const SNOOZES_MIN = 10;

/** The period after which a task counts as late: its `warnAfter`, or one learned from its type. */
export interface Allowance {
  /** What lasts too long: running, waiting for a signal (`steps`), or snoozing (`put-off`). */
  readonly code: keyof typeof SLOW_TASK_RULES;
  readonly since: number;
  readonly until: number;
  /** A sentence that says where `until` comes from. */
  readonly basis: string;
}

/**
 * The allowance of a task; `undefined` if it may go on for any time. If both the task and its
 * current wait for a signal have a `warnAfter`, the one that ends first applies.
 */
export function allowanceOf(task: StoredTask, types: TimesByType): Allowance | undefined {
  const { spec, state } = task;
  if (state && (isFinal(state.state) || isPaused(state))) return undefined;
  const { warnAt, warnMs } = state?.asleep ?? {};
  const waitAllowance =
    warnAt && warnMs ? byWarnAfter("steps", warnAt - warnMs, warnMs) : undefined;
  if (spec.warnMs === undefined) return waitAllowance ?? learnedAllowance(task, types);
  // After a manual retry or `again()`, the time counts from the new run, not from the enqueue.
  const isRerun = state && (generationOf(state) > 1 || roundOf(spec) > 1);
  const since = isRerun ? state.attemptAt || state.at : (spec.dueAt ?? spec.createdAt);
  const code = state?.state === "running" ? "running" : "late";
  const taskAllowance = byWarnAfter(code, since, spec.warnMs);
  return waitAllowance && waitAllowance.until < taskAllowance.until ? waitAllowance : taskAllowance;
}

function byWarnAfter(code: Allowance["code"], since: number, ms: number): Allowance {
  return { code, since, until: since + ms, basis: `warnAfter is ${durationText(ms)}` };
}

/**
 * The allowance of a task without `warnAfter`, from the statistics of its type. It exists only for
 * a task that runs, waits for nothing but a signal, or keeps snoozing.
 */
function learnedAllowance(task: StoredTask, types: TimesByType): Allowance | undefined {
  const { spec, state } = task;
  // A third party may take the task's whole timeout.
  if (!state || (spec.thirdParty && state.state === "running")) return undefined;
  const perAttempt = usualTime(types, spec.name, "ran");
  if (state.state === "running") {
    return byUsualTime("running", lastProgressAt(task), perAttempt, spec.timeout?.hardMs);
  }
  // A workflow that loops with `again()` is meant to go on. A wait for an agent has its own rules.
  if (loopRound(spec) > 1 || waitOf(state) === "agent") return undefined;
  const perTask = usualTime(types, spec.name, "lasted");
  if (state.asleep) {
    const { signals, on: childTasks, failing: stepInBackoff, until: timeoutAt } = state.asleep;
    const waitsOnlyForSignal = signals && childTasks.length === 0 && !stepInBackoff;
    const mayBeMeantToExpire = timeoutAt !== undefined && perTask.count < TIMED_SAMPLES_MIN;
    if (!waitsOnlyForSignal || mayBeMeantToExpire) return undefined;
    return byUsualTime("steps", state.at, perTask);
  }
  const keepsSnoozing = !state.error && snoozesOf(state) >= SNOOZES_MIN;
  if (!keepsSnoozing) return undefined;
  const since = state.firstAt ?? spec.dueAt ?? spec.createdAt;
  return byUsualTime("put-off", since, perTask.count > 0 ? perTask : perAttempt, spec.totalMs);
}

/**
 * Allows a multiple of the usual time. With too few samples, it allows at least the rule's default
 * and `limitMs`, the task's own timeout.
 */
function byUsualTime(
  code: Allowance["code"],
  since: number,
  usual: UsualTime,
  limitMs = 0,
): Allowance {
  const { factor, afterMs } = SLOW_TASK_RULES[code];
  const isKnown = usual.count >= SAMPLES_MIN;
  const ms = Math.max(factor * usual.ms, isKnown ? STALL_MS : Math.max(afterMs, limitMs));
  const basis = isKnown
    ? `This type usually takes up to ${ageText(Math.max(1_000, usual.ms))}`
    : "This type has too few successes to compare with";
  return { code, since, until: since + ms, basis };
}

/** When a running task was taken, or has last reported progress. */
export function lastProgressAt({ state, progress }: StoredTask): number {
  return Math.max(state?.takenAt ?? Infinity, progress?.at ?? 0);
}
