/**
 * Explains for `why` a task whose state is `scheduled`. That state covers several waits, which are
 * tested in this order: a workflow that is asleep until a step ends, a task that is deferred until
 * earlier tasks have ended, a wait for an agent, a pause for a missing key or a failed replay, a
 * call that `beforeCall` has postponed, and a plain due time. The Beat is what makes a due task
 * ready, so the answer also says if no Beat is running.
 */

import { ageText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import { summaryOf, type TaskSummary } from "../../task/read/summary.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../../task/read/view.ts";
import {
  currentState,
  hasSnoozedOrSlept,
  isDeferred,
  pauseCauseOf,
} from "../../task/records/current.ts";
import type { AsleepRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import { isCallbackSignal } from "../../task/steps/callback-token.ts";
import { isPaused } from "../../task/steps/paused.ts";
import { CHANGES } from "./changes.ts";
import {
  because,
  type WhyReason,
  withError,
  withoutStep,
  withRemedy,
  withStep,
  withStepOf,
} from "./reason.ts";
import { GRACE_MS } from "./rules.ts";
import { TASK_STEPS } from "./task-steps.ts";
import { leftText } from "./time-left.ts";
import { whyCalled } from "./why-called.ts";
import { type ExplainChild, whyDeferred } from "./why-deferred.ts";
import { whyNoBeat } from "./why-no-beat.ts";
import { whyNoSpace } from "./why-no-space.ts";
import { whyPaused } from "./why-paused.ts";
import { isPostponedCall, whyPostponedCall } from "./why-postponed-call.ts";

/** The text before the database error for which a transactional step waits. */
export const BLOCKED = "A transactional step cannot use its database, and waits until it can";

/** The text before the error of a worker that could not start a task. */
export function unstartedText({ worker }: Pick<TaskView, "worker">): string {
  return `Worker ${worker} could not start it, which uses no attempt`;
}

/** Why a task is scheduled, and whether there is a Beat that will make it ready. */
export async function whyScheduled(
  store: Store,
  now: number,
  task: StoredTask,
  redacted: TaskView,
  explainChild: ExplainChild,
): Promise<readonly WhyReason[]> {
  const { asleep, calls: awaitedAgent } = currentState(task.spec, task.state);
  const summary = summaryOf(task);
  const noBeat = await whyNoBeat(store);
  if (asleep) {
    const ofSteps = await whySteps(store, now, task.id, summary, explainChild);
    const reason = withFailedStep(ofSteps, asleep, { id: task.id, error: redacted.error }, now);
    const needsBeat = summary.until !== undefined;
    return needsBeat ? [reason, ...noBeat] : [reason];
  }
  if (isDeferred(task.state))
    return [await whyDeferred(store, task, redacted, explainChild), ...noBeat];
  if (awaitedAgent !== undefined) {
    // Of the redacted view, only `waitsFor` is used: it decides whether the agent is named.
    const view = { ...viewOf(task), waitsFor: redacted.waitsFor };
    return [await whyCalled(store, now, awaitedAgent, view), ...noBeat];
  }
  if (isPaused(task.state)) return [await whyPaused(store, now, task, redacted), ...noBeat];
  const leftMs = (summary.until ?? 0) - now;
  if (isPostponedCall(task) && leftMs > -GRACE_MS) {
    return [await whyPostponedCall(store, now, redacted, leftText(Math.max(0, leftMs))), ...noBeat];
  }
  if (leftMs > 0) return [laterReason(task, redacted, leftText(leftMs)), ...noBeat];
  if (noBeat.length > 0) return noBeat;
  const noSpace = await whyNoSpace(store, task);
  if (noSpace.length > 0) return noSpace;
  return [because("due", `It was due ${ageText(-leftMs)} ago, and the Beat has not queued it yet`)];
}

/** If a step waits for its next try, adds its error, and offers to end its backoff. */
function withFailedStep(
  ofSteps: WhyReason,
  { failing, until = 0 }: AsleepRecord,
  { id, error }: Pick<TaskView, "id" | "error">,
  now: number,
): WhyReason {
  if (!failing) return ofSteps;
  const { headline: _headline, ...reason } = withoutStep(ofSteps);
  const waitsForDatabase = failing.blocked;
  const text = `${reason.text}. ${waitsForDatabase ? BLOCKED : "Its last try failed"}`;
  const failed = error ? withError({ ...reason, text }, error) : reason;
  if (waitsForDatabase || until <= now) return failed;
  const explained = withStep(failed, TASK_STEPS.retryStepNow());
  return withRemedy(explained, CHANGES.retryStepsNow(id));
}

const IN_PROGRESS = "It is in progress and ";
const STOPPING = "It is stopping after a failure: no further task starts. It ";

/**
 * Says which step a workflow waits for, and what will wake it: "It is in progress and is waiting
 * for step pay; it resumes on signal paid, or a timer in 5m". If only the end of a child task can
 * wake it, `explainChild` supplies the second half.
 */
export async function whySteps(
  store: Store,
  now: number,
  id: string,
  { steps, until, waitsFor: stepName = "" }: TaskSummary,
  explainChild?: ExplainChild,
): Promise<WhyReason> {
  const { on: [childId] = [], signals = [], next: plannedSteps = [] } = steps ?? {};
  const child = childId === undefined ? undefined : await readTask(store, childId);
  const childState = child && currentState(child.spec, child.state).state;
  const signal = signals.find((name) => !isCallbackSignal(name));
  const events: string[] = [];
  if (childId !== undefined) {
    const isPlanned = plannedSteps.some(({ spec }) => spec.id === childId);
    const ifMissing = isPlanned ? "not started yet" : "gone";
    events.push(`the end of ${childId}, which is ${childState ?? ifMissing}`);
  }
  if (signal !== undefined) events.push(`signal ${signal}`);
  if (signals.some(isCallbackSignal)) events.push("a call with the token of its callback");
  if (until !== undefined) events.push(`a timer in ${leftText(until - now)}`);
  const remedy =
    signal === undefined ? (`etask tasks tree ${id}` as const) : CHANGES.sendSignal(id, signal);
  const waits = `${steps?.stopping ? STOPPING : IN_PROGRESS}is waiting for step ${stepName}`;
  if (events.length === 0 && steps?.stopping) return because("steps", waits, remedy);
  const waitsOnlyForChild = childState && !isFinal(childState) && events.length === 1;
  const ofChild = child && waitsOnlyForChild ? await explainChild?.(child) : undefined;
  if (!ofChild) {
    const reason = because("steps", `${waits}; it resumes on ${events.join(", or ")}`, remedy);
    return signal === undefined ? reason : { ...reason, subject: { kind: "signal", name: signal } };
  }
  const text = `${waits}${asClause(withoutStep(ofChild).text)}`;
  const reason = because("steps", text, ofChild.remedy ? ofChild : remedy, ofChild.limit);
  return withStepOf(reason, ofChild);
}

/** Nested workflows read as one sentence: "is waiting for step a, which is waiting for step b". */
function asClause(text: string): string {
  if (text.startsWith(IN_PROGRESS)) return `, which ${text.slice(IN_PROGRESS.length)}`;
  return `: ${text.charAt(0).toLowerCase()}${text.slice(1)}`;
}

/**
 * Whether a workflow's reason already contains the text of `cause`, as `asClause` embeds it. The
 * first letter is ignored, because it may have been lowercased.
 */
export function quotesReason({ code, text }: WhyReason, cause: WhyReason): boolean {
  const facts = withoutStep(cause).text;
  return code === "steps" && text.includes(facts.replace(IN_PROGRESS, "").slice(1));
}

/** Explains a due time in the future: a retry's backoff, a snooze, a debounce or a delay. */
function laterReason({ id, spec, state }: StoredTask, redacted: TaskView, left: string): WhyReason {
  // Somebody has chosen that time, so starting the task early is no remedy.
  const remedy = `etask tasks get ${id}` as const;
  // `pauseCauseOf` says what the task lacks: here a worker that can start it.
  if (pauseCauseOf(state) === "worker") {
    const text = `${unstartedText(redacted)}. The next try starts in ${left}`;
    return withError(because("retry-later", text, remedy), redacted.error);
  }
  if (state?.error) {
    const next =
      pauseCauseOf(state) === "release"
        ? "It waits up to 10 minutes for a release that accepts its input. The next try"
        : `Attempt ${state.attempt + 1}`;
    return withError(because("retry-later", `${next} starts in ${left}`, remedy), redacted.error);
  }
  if (hasSnoozedOrSlept(state)) {
    const what = redacted.waitsFor ? `: ${redacted.waitsFor}` : "";
    return because("put-off", `Its handler postponed it; it continues in ${left}${what}`, remedy);
  }
  const { debounce } = spec;
  if (debounce) {
    const until = new Date(debounce.latestAt).toISOString();
    const text =
      `It is due in ${left}; further calls with its debounce key can postpone it until ` +
      `${until} at the latest`;
    return because("debounced", text);
  }
  return because("due-later", `It is due in ${left}`);
}
