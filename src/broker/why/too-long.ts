/**
 * Decides whether a task has taken too long, for `why` and the diagnosis.
 *
 * `allowanceOf` computes a task's "allowance": the time that it may take before it counts as late.
 * That is its `warnAfter` option if it has one. Otherwise it is a multiple of the time that
 * successful tasks of its type usually take, or a default if there are too few of them.
 *
 * `behind` uses the allowance for a task that waits for a slot or a permit. If all the running
 * tasks in its way have exceeded theirs, the wait is "stalled", and the advice changes.
 */

import { ageText, durationText } from "../../base/time/duration.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import type { Store } from "../../store/store.ts";
import { readOutline } from "../../task/read/outline.ts";
import type { RunningTask } from "../../task/read/running-view.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import {
  readTimesByType,
  type TimesByType,
  type UsualTime,
  usualTime,
} from "../../task/read/usual-times.ts";
import { generationOf, loopRound, roundOf, snoozesOf, waitOf } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { isPaused } from "../../task/steps/paused.ts";
import { cancelAdvice } from "./cancel-advice.ts";
import { stalled, type WhyReason, type WhyRemedy, withDetails, withRemedy } from "./reason.ts";
import { OWN_TIME, STALL_MS } from "./rules.ts";
import { findGone, findSilent, releaseText, silenceText } from "./silent-workers.ts";

/** With fewer successes, a type's usual time can only lengthen the default allowance. */
const SAMPLES_MIN = 5;
/** The successes needed to judge a wait with a timeout, which may be meant to expire. */
const TIMED_SAMPLES_MIN = 20;
/** A task with fewer snoozes is never late for snoozing, however long they are. */
const SNOOZES_MIN = 10;
/** Most running tasks that are read to decide whether a wait is stalled. */
const HOLDERS_MAX = 20;

/** The period after which a task counts as late: its `warnAfter`, or one learned from its type. */
export interface Allowance {
  /** What the task is doing for too long; selects the rule in `OWN_TIME`. */
  readonly code: keyof typeof OWN_TIME;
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
  const own = byWarnAfter(state?.state === "running" ? "running" : "late", since, spec.warnMs);
  return waitAllowance && waitAllowance.until < own.until ? waitAllowance : own;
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
  if (!state) return undefined;
  const ran = usualTime(types, spec.name, "ran");
  if (state.state === "running") {
    return byUsualTime("running", lastProgressAt(task), ran, spec.timeout?.hardMs);
  }
  // A workflow that loops with `again()` is meant to go on. A wait for an agent has its own rules.
  if (loopRound(spec) > 1 || waitOf(state) === "agent") return undefined;
  const lasted = usualTime(types, spec.name, "lasted");
  const { asleep } = state;
  if (asleep) {
    const mayExpire = asleep.until !== undefined && lasted.count < TIMED_SAMPLES_MIN;
    if (!asleep.signals || asleep.on.length > 0 || asleep.failing || mayExpire) return undefined;
    return byUsualTime("steps", state.at, lasted);
  }
  if (state.error || snoozesOf(state) < SNOOZES_MIN) return undefined;
  const since = state.firstAt ?? spec.dueAt ?? spec.createdAt;
  return byUsualTime("put-off", since, lasted.count > 0 ? lasted : ran, spec.totalMs);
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
  const { factor, afterMs } = OWN_TIME[code];
  const isKnown = usual.count >= SAMPLES_MIN;
  const ms = Math.max(factor * usual.ms, isKnown ? STALL_MS : Math.max(afterMs, limitMs));
  const basis = isKnown
    ? `This type usually takes up to ${ageText(Math.max(1_000, usual.ms))}`
    : "This type has too few successes to compare with";
  return { code, since, until: since + ms, basis };
}

function lastProgressAt({ state, progress }: StoredTask): number {
  return Math.max(state?.takenAt ?? Infinity, progress?.at ?? 0);
}

/**
 * Refines the `reason` of a task that waits behind the running `tasks`. If they all seem to hang,
 * the reason is marked as stalled, and suggests a cancel. It no longer offers a higher limit, which
 * would let tasks run together that must not.
 *
 * If the worker of one of those tasks is silent or gone, the reason says that instead. The workers'
 * leases are read before a cancel is advised, and always if `readsLeases` is set.
 */
export async function behind(
  store: Store,
  reason: WhyReason,
  tasks: readonly RunningTask[],
  now: number,
  readsLeases = false,
): Promise<WhyReason> {
  const judged = await behindHanging(store, reason, tasks, now);
  if (!readsLeases && !judged.stalled) return judged;
  const holder = await withoutWorker(store, tasks);
  if (!holder) return judged;
  // Do not advise a cancel: it would lose that task, and would free nothing until another worker
  // has recovered the dead worker's tasks.
  const held = withDetails(insteadOfRaising(reason, "etask doctor"), holder.details);
  const subject = { kind: "task", name: holder.id } as const;
  return { ...held, subject, ...(judged.stalled && { stalled: true }) };
}

/** One of the tasks whose worker is silent or gone, and what becomes of it. */
async function withoutWorker(store: Store, tasks: readonly RunningTask[]) {
  const workers = tasks.map(({ worker }) => worker);
  const [silent, gone] = await Promise.all([findSilent(store, workers), findGone(store, workers)]);
  const { id } = tasks.find(({ worker }) => worker === (silent?.id ?? gone)) ?? {};
  if (id === undefined) return undefined;
  const [state, outlook] = silent
    ? [silenceText(silent), releaseText(silent)]
    : ["worker is gone", "Any running worker releases its tasks and permits"];
  return { id, details: [`It waits for task ${id}, whose ${state}`, outlook] };
}

/** Marks the reason as stalled if each of `tasks` has gone too long without any progress. */
async function behindHanging(
  store: Store,
  reason: WhyReason,
  tasks: readonly RunningTask[],
  now: number,
): Promise<WhyReason> {
  const ages = tasks.map(({ takenAt }) => now - (takenAt?.getTime() ?? now));
  const leastMs = Math.min(...ages);
  if (!tasks[0] || leastMs < STALL_MS) return reason;
  const types = await readTimesByType(store, now);
  const hung = await readBounded(store, tasks.slice(0, HOLDERS_MAX), async ({ id }, store) => {
    const task = await readOutline(store, id);
    // The same threshold as that of `running-too-long`, but a task that reports progress is alive.
    const allowance = task && allowanceOf(task, types);
    if (!task || allowance?.code !== "running") return undefined;
    const ms = Math.max(STALL_MS, allowance.until - allowance.since);
    return now - lastProgressAt(task) >= ms ? task : undefined;
  });
  if (!hung[0] || hung.includes(undefined)) return reason;
  const { id } = hung[0];
  const { cautions, remedy } = await cancelAdvice(store, hung[0]);
  const others = tasks.length === 1 ? "has" : `and ${tasks.length - 1} more have`;
  const evidence = `Task ${id} ${others} been running for ${ageText(leastMs)}`;
  const held = stalled(insteadOfRaising(reason, remedy), [evidence, ...cautions].join(". "));
  return { ...held, subject: { kind: "task", name: id } };
}

/** Gives a reason another remedy, and removes its suggestion of a higher limit (`limit.more`). */
export function insteadOfRaising(reason: WhyReason, remedy: WhyRemedy): WhyReason {
  if (!reason.limit) return withRemedy(reason, remedy);
  const { more: _more, ...limit } = reason.limit;
  return withRemedy({ ...reason, limit }, remedy);
}
