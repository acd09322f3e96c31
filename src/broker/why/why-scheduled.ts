/**
 * Explains for `why` a task whose state is `scheduled`. That state covers several waits, which are
 * tested in this order: a workflow that is asleep until a step ends, a task that is deferred until
 * earlier tasks have ended, a wait for an agent, a pause for a missing key or a failed replay, a
 * call that `beforeCall` has postponed, and a plain due time.
 *
 * The Beat is what makes a due task ready, so the answer also says if no Beat is running. `seen` is
 * the task as redacted for the reader, and `whyStep` explains a child task.
 */
import { ageText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import { summaryOf, type TaskSummary } from "../../task/read/summary.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../../task/read/view.ts";
import { currentState, hasYielded, isDeferred, pauseCauseOf } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { isCallbackSignal } from "../../task/steps/callback-token.ts";
import { isPaused } from "../../task/steps/paused.ts";
import { CHANGES } from "./changes.ts";
import {
  because,
  type WhyReason,
  type WhyRemedy,
  withDetails,
  withError,
  withRemedy,
} from "./reason.ts";
import { GRACE_MS } from "./rules.ts";
import { leftText } from "./time-left.ts";
import { whyCalled } from "./why-called.ts";
import { type WhyStep, whyDeferred } from "./why-deferred.ts";
import { isHeldCall, whyHeldCall } from "./why-held-call.ts";
import { whyNoBeat } from "./why-no-beat.ts";
import { whyPaused } from "./why-paused.ts";

/** The text before the database error for which a transactional step waits. */
export const BLOCKED = "A transactional step cannot use its database, and waits until it can";

/** The text before the error of a worker that could not start a task. */
export function unstartedText({ worker }: Pick<TaskView, "worker">): string {
  return `Worker ${worker} could not start it, which uses no attempt. Fix or restart that worker`;
}

/** Why a task is scheduled, and whether there is a Beat that will make it ready. */
export async function whyScheduled(
  store: Store,
  now: number,
  task: StoredTask,
  seen: TaskView,
  whyStep: WhyStep,
): Promise<readonly WhyReason[]> {
  const { asleep, calls } = currentState(task.spec, task.state);
  const summary = summaryOf(task);
  const noBeat = await whyNoBeat(store);
  if (asleep) {
    const ofSteps = await whySteps(store, now, task.id, summary, whyStep);
    const what = asleep.failing?.blocked ? BLOCKED : "Its last try failed";
    const error = asleep.failing && seen.error;
    const reason = error
      ? withError({ ...ofSteps, text: `${ofSteps.text}. ${what}` }, error)
      : ofSteps;
    const isInBackoff = asleep.failing && !asleep.failing.blocked && (asleep.until ?? 0) > now;
    return [
      isInBackoff ? withRetryNow(reason, task.id) : reason,
      ...(summary.until === undefined ? [] : noBeat),
    ];
  }
  if (isDeferred(task.state)) return [await whyDeferred(store, task, seen, whyStep), ...noBeat];
  const view = viewOf(task);
  // Of the redacted view, only `waitsFor` is used: it decides whether the agent is named.
  const called = { ...view, waitsFor: seen.waitsFor };
  if (calls !== undefined) return [await whyCalled(store, now, calls, called), ...noBeat];
  const leftMs = (summary.until ?? 0) - now;
  if (isPaused(task.state)) return [await whyPaused(store, now, task, seen), ...noBeat];
  if (isHeldCall(task) && leftMs > -GRACE_MS) {
    return [await whyHeldCall(store, now, seen, leftText(Math.max(0, leftMs))), ...noBeat];
  }
  if (leftMs > 0) return [laterReason(task, seen, leftText(leftMs)), ...noBeat];
  if (noBeat.length > 0) return noBeat;
  return [because("due", `It was due ${ageText(-leftMs)} ago, and the Beat has not queued it yet`)];
}

function withRetryNow(reason: WhyReason, id: string): WhyReason {
  const explained = withDetails(reason, ["Once the cause is fixed, a retry tries it now"]);
  return withRemedy(explained, CHANGES.retryStepsNow(id));
}

const IN_PROGRESS = "It is in progress and ";
const STOPPING = "It is stopping after a failure: no further task starts. It ";

/**
 * Says which step a workflow waits for, and what will wake it. If only the end of a child task can,
 * and `whyStep` is given, the text includes the child's own reason.
 */
export async function whySteps(
  store: Store,
  now: number,
  id: string,
  { steps, until, waitsFor = "" }: TaskSummary,
  whyStep?: WhyStep,
): Promise<WhyReason> {
  const { on = [], signals = [], next = [] } = steps ?? {};
  const [first] = on;
  const task = first === undefined ? undefined : await readTask(store, first);
  const isNext = next.some(({ spec }) => spec.id === first);
  const ifMissing = isNext ? "not started yet" : "gone";
  const stepState = task ? currentState(task.spec, task.state).state : ifMissing;
  const signal = signals.find((name) => !isCallbackSignal(name));
  const wakes = [
    ...(first === undefined ? [] : [`the end of ${first}, which is ${stepState}`]),
    ...(signal === undefined ? [] : [`signal ${signal}`]),
    ...(signals.some(isCallbackSignal) ? ["a call with the token of its callback"] : []),
    ...(until === undefined ? [] : [`a timer in ${leftText(until - now)}`]),
  ];
  const remedy: WhyRemedy =
    signal === undefined ? `etask tasks tree ${id}` : CHANGES.sendSignal(id, signal);
  const waits = `${steps?.stopping ? STOPPING : IN_PROGRESS}is waiting for step ${waitsFor}`;
  if (wakes.length === 0 && steps?.stopping) return because("steps", waits, remedy);
  const isOpen = task && !isFinal(currentState(task.spec, task.state).state);
  const why = isOpen && wakes.length === 1 ? await whyStep?.(task) : undefined;
  if (!why) {
    const reason = because("steps", `${waits}; it resumes on ${wakes.join(", or ")}`, remedy);
    return signal === undefined ? reason : { ...reason, subject: { kind: "signal", name: signal } };
  }
  // Nested workflows read as one sentence: "is waiting for step a, which is waiting for step b".
  const text = why.text.startsWith(IN_PROGRESS)
    ? `${waits}, which ${why.text.slice(IN_PROGRESS.length)}`
    : `${waits}: ${why.text.charAt(0).toLowerCase()}${why.text.slice(1)}`;
  return because("steps", text, why.remedy ? why : remedy, why.limit);
}

/**
 * Whether a workflow's reason already contains the text of `cause`, as `whySteps` embeds it. The
 * first letter is ignored, because it may have been lowercased.
 */
export function quotesReason({ code, text }: WhyReason, cause: WhyReason): boolean {
  return code === "steps" && text.includes(cause.text.replace(IN_PROGRESS, "").slice(1));
}

/** Explains a due time in the future: a retry's backoff, a snooze, a debounce or a delay. */
function laterReason({ id, spec, state }: StoredTask, seen: TaskView, left: string): WhyReason {
  // Somebody has chosen that time, so starting the task early is no remedy.
  const remedy = `etask tasks get ${id}` as const;
  if (pauseCauseOf(state) === "worker") {
    const text = `${unstartedText(seen)}. The next try starts in ${left}`;
    return withError(because("retry-later", text, remedy), seen.error);
  }
  if (state?.error) {
    const next =
      pauseCauseOf(state) === "release"
        ? "It waits up to 10 minutes for a release that accepts its input. The next try"
        : `Attempt ${state.attempt + 1}`;
    return withError(because("retry-later", `${next} starts in ${left}`, remedy), seen.error);
  }
  if (hasYielded(state)) {
    const what = seen.waitsFor ? `: ${seen.waitsFor}` : "";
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
