/**
 * Explains for `why` a task whose state is `scheduled`. That state covers several waits, which are
 * tested in this order: a workflow that is asleep until a step ends, a task that is deferred until
 * earlier tasks have ended, a wait for an agent, a pause for a missing key or a failed replay, a
 * call that `beforeCall` has postponed, and a plain due time. The Beat is what makes a due task
 * ready, so the answer also says if no Beat is running.
 */

import { ageText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import { summaryOf } from "../../task/read/summary.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../../task/read/view.ts";
import {
  currentState,
  hasSnoozedOrSlept,
  isDeferred,
  pauseCauseOf,
} from "../../task/records/current.ts";
import type { AsleepRecord } from "../../task/records/records.ts";
import { isPaused } from "../../task/steps/paused.ts";
import { CHANGES } from "./changes.ts";
import { because, type WhyReason, withError, withRemedy, withStep } from "./reason.ts";
import { GRACE_MS } from "./rules.ts";
import type { StepSearch } from "./step-search.ts";
import { TASK_STEPS } from "./task-steps.ts";
import { leftText } from "./time-left.ts";
import { whyCalled } from "./why-called.ts";
import { whyDeferred } from "./why-deferred.ts";
import { whyNoBeat } from "./why-no-beat.ts";
import { whyNoSpace } from "./why-no-space.ts";
import { whyPaused } from "./why-paused.ts";
import { isPostponedCall, whyPostponedCall } from "./why-postponed-call.ts";
import { whySteps, withChildren } from "./why-steps.ts";

/** The text before the database error for which a transactional step waits. */
export const BLOCKED = "A transactional step cannot use its database, and waits until it can";

/** The text before the error of a worker that could not start a task. */
export function unstartedText({ worker }: Pick<TaskView, "worker">): string {
  return `Worker ${worker} could not start it, which uses no attempt`;
}

/**
 * Why a task is scheduled, and whether there is a Beat that will make it ready. Without `search`,
 * its child tasks are not explained.
 */
export async function whyScheduled(
  store: Store,
  now: number,
  task: StoredTask,
  redacted: TaskView,
  search?: StepSearch,
): Promise<readonly WhyReason[]> {
  const { asleep, calls: awaitedAgent } = currentState(task.spec, task.state);
  const summary = summaryOf(task);
  const noBeat = await whyNoBeat(store);
  if (asleep) {
    const ofSteps = await whySteps(store, now, task.id, summary);
    const own = withFailedStep(ofSteps, asleep, { id: task.id, error: redacted.error }, now);
    const reason = withChildren(own, task, (await search?.childrenOf(task)) ?? []);
    if (summary.until === undefined) return [reason];
    const noSpace = summary.until <= now ? await whyNoSpace(store, task) : [];
    return [...noSpace, reason, ...noBeat];
  }
  if (isDeferred(task.state)) return [await whyDeferred(store, task, redacted, search), ...noBeat];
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
  reason: WhyReason,
  { failing, until = 0 }: AsleepRecord,
  { id, error }: Pick<TaskView, "id" | "error">,
  now: number,
): WhyReason {
  if (!failing) return reason;
  const waitsForDatabase = failing.blocked;
  const text = `${reason.text}. ${waitsForDatabase ? BLOCKED : "Its last try failed"}`;
  const failed = error ? withError({ ...reason, text }, error) : reason;
  if (waitsForDatabase || until <= now) return failed;
  const explained = withStep(failed, TASK_STEPS.retryStepNow());
  return withRemedy(explained, CHANGES.retryStepsNow(id));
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
  if (debounce && spec.collected) {
    return because("due-later", `It is due in ${left}, and collects items until then`);
  }
  if (debounce) {
    const until = new Date(debounce.latestAt).toISOString();
    const text =
      `It is due in ${left}; further calls with its debounce key can postpone it until ` +
      `${until} at the latest`;
    return because("debounced", text);
  }
  return because("due-later", `It is due in ${left}`);
}
