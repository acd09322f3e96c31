/**
 * The entry point of `app.tasks.why`, which explains the state of a task: why it does not run,
 * which worker runs it, how it ended, or what happened to it if it is gone.
 *
 * `whyOf` reads the task, and gets the main reasons from the `why-*.ts` file for its state. It then
 * appends further reasons, such as undone steps or unread signals. Each reason has a text and may
 * have a command that helps.
 *
 * Nothing is stored for this. The store may change during the reads, so the task is read again at
 * the end. If its state has changed, the reads are repeated.
 */

import { firstFew } from "../../base/text/first-few.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { Store } from "../../store/store.ts";
import { isOutcomeUnknown } from "../../task/failure.ts";
import { REQUEST_LEADER_KEY } from "../../task/keys/request-keys.ts";
import { treeStopKey } from "../../task/keys/step-keys.ts";
import { labelPart } from "../../task/read/label.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { type LocateDeps, locateTask, type RequestWait } from "../../task/read/locate-task.ts";
import { missingWhenDue } from "../../task/read/missing-worker.ts";
import { readPausedTypes } from "../../task/read/paused-types.ts";
import { isBeingRemoved, readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { currentState, hasSteps, isUndoing } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { stoppedBy } from "../../task/steps/above.ts";
import { readHistoryNotes } from "../../task/steps/step-record.ts";
import { readFailedWorkflow, wasUndone } from "../retry/failed-step.ts";
import { assessed } from "./assess.ts";
import { CHANGES, type CheckedRemedy, retryPlan, template } from "./changes.ts";
import { withCrashAdvice } from "./crashes.ts";
import { HoldUpSearch } from "./hold-up.ts";
import {
  because,
  type RedactTask,
  type TaskWhy,
  type WhyReason,
  withDetails,
  withStep,
} from "./reason.ts";
import { StepSearch } from "./step-search.ts";
import { TASK_STEPS } from "./task-steps.ts";
import { whyAtNode } from "./why-at-node.ts";
import { whyEnded } from "./why-ended.ts";
import { whyGone } from "./why-gone.ts";
import { withHoldUps } from "./why-held-up.ts";
import { whyOpenWaits } from "./why-open-waits.ts";
import { withResolveAdvice, withRetryAdvice } from "./why-retry.ts";
import { whyRunning } from "./why-running.ts";
import { whyScheduled } from "./why-scheduled.ts";
import { whyTypePaused } from "./why-type-paused.ts";
import { whyUndo } from "./why-undo.ts";
import { whyUndoBlocked } from "./why-undo-blocked.ts";
import { whyUnread } from "./why-unread.ts";
import { whyWaiting } from "./why-waiting.ts";

/** Most rounds of reads; after that, the answer may be out of date. */
const READS_MAX = 5;

const OUTCOME_UNKNOWN = "The interrupted work may have had its effect";

/**
 * Like {@link whyOf}, for an id that a user has given. Also says if a "request" for the task waits:
 * a call that was made in a user's SQL transaction, and that a worker has yet to carry out.
 */
export async function findWhy(
  deps: LocateDeps,
  given: string,
  redact?: RedactTask,
  wait?: RequestWait,
): Promise<TaskWhy> {
  const read = (store: Store, id: string) => whyOf(store, deps.clock, id, redact);
  const { value: why, isRequested } = await locateTask(deps, given, read, wait);
  if (!isRequested) return why;
  const isServed = (await deps.store.get(REQUEST_LEADER_KEY)) !== undefined;
  const text = isServed
    ? "A request for it has committed, and waits for a worker to carry it out"
    : "A request for it has committed, and waits: no worker is running to carry it out";
  const remedy = isServed ? "etask doctor" : template("etask worker --app FILE");
  const request = because("requested", text, remedy);
  if (why.state === undefined) return { ...why, reasons: [request] };
  if (isFinal(why.state)) return { ...why, reasons: [request, ...why.reasons] };
  return { ...why, reasons: [...why.reasons, request] };
}

/** Explains the state of a task. No text is made from what `redact` removes. */
export async function whyOf(
  store: Store,
  clock: Clock,
  id: string,
  redact: RedactTask = (task) => task,
): Promise<TaskWhy> {
  for (let reads = 1; ; reads += 1) {
    const task = await readTask(store, id);
    if (task && isBeingRemoved(task)) {
      const reason = because("removed", "It is being removed, so it cannot be retried");
      return { id, state: undefined, reasons: [reason], revision: 0 };
    }
    const reasons = task
      ? await allReasons(store, clock, task, redact)
      : [await whyGone(store, clock, id, redact)];
    const after = await readTask(store, id);
    if (reads < READS_MAX && after?.stateRevision !== task?.stateRevision) continue;
    const state = task && currentState(task.spec, task.state).state;
    const view = task && viewOf(task);
    const all = reasons.map((each) => assessed(each, view, redact)) as [WhyReason, ...WhyReason[]];
    const label = view?.labelField === undefined ? {} : labelPart(redact(view));
    return { id, ...label, state, reasons: all, revision: task?.revision ?? 0 };
  }
}

async function allReasons(store: Store, clock: Clock, task: StoredTask, redact: RedactTask) {
  const now = clock.now();
  const main = await reasonsOf(store, now, task, redact);
  const noWorker = await whyNoWorker(store, task);
  const explain = (step: StoredTask) => reasonsOf(store, now, step, redact);
  return [
    ...(await withRetryAdvice(store, now, task, main)),
    ...(await whyOpenWaits(store, now, task, main)),
    ...(await whyPausedWhenDue(store, now, task)),
    ...noWorker,
    ...(await whyOutcomeUnknown(store, clock, task)),
    ...(await whyUndo(store, task)),
    ...(await whyUndoBlocked(store, task, [...main, ...noWorker], explain)),
    ...(await whyStepsReplaced(store, task)),
    ...(await whyUnread(store, task)),
  ];
}

/** Explains the state of a task that has been read, the most important reason first. */
export async function reasonsOf(
  store: Store,
  now: number,
  task: StoredTask,
  redact: RedactTask,
): Promise<readonly WhyReason[]> {
  const search: StepSearch = new StepSearch(store, async (step) => [
    ...(await ownReasons(store, now, step, redact, search)),
    ...(await whyNoWorker(store, step)),
  ]);
  const reasons = await ownReasons(store, now, task, redact, search);
  return withHoldUps(new HoldUpSearch(store, now, redact), task, reasons);
}

/** The reasons that follow from the task's state, before the search for their root causes. */
async function ownReasons(
  store: Store,
  now: number,
  task: StoredTask,
  redact: RedactTask,
  search: StepSearch,
): Promise<readonly WhyReason[]> {
  const redacted = redact(viewOf(task));
  const { state } = currentState(task.spec, task.state);
  const waits = state === "pending" || state === "scheduled";
  const parentEnded = waits ? await whyParentEnded(store, task) : [];
  if (parentEnded.length > 0) return parentEnded;
  switch (state) {
    case "pending":
      return whyWaiting(store, now, task);
    case "scheduled":
      return whyScheduled(store, now, task, redacted, search);
    case "running":
      return whyRunning(store, now, task, redact, search);
    default:
      return [
        await withCrashAdvice(store, task, whyEnded(now, task, redacted)),
        ...(await whyAtNode(store, now, task, redacted)),
      ];
  }
}

/**
 * Explains a child task that will not start, because an ancestor has ended or starts over. The key
 * `over/{id}` records that until the Beat has cancelled the ancestor's children.
 */
async function whyParentEnded(store: Store, { spec, state }: StoredTask): Promise<WhyReason[]> {
  const above = stoppedBy(spec, state);
  const ends = await Promise.all(above.map((id) => store.get(treeStopKey(id))));
  const ended = above.find((_, index) => ends[index] !== undefined);
  if (ended === undefined) return [];
  const text = `Task ${ended}, of which it is a step, has ended or starts over, so the Beat will cancel it`;
  return [because("parent-ended", text, `etask tasks why ${ended}`)];
}

/** Why no worker will run a scheduled task when it is due. */
async function whyNoWorker(store: Store, task: StoredTask): Promise<readonly WhyReason[]> {
  if (currentState(task.spec, task.state).state !== "scheduled") return [];
  const missing = missingWhenDue(await readWorkers(store), task);
  return missing ? [missing] : [];
}

/** The pause of a scheduled task's type, for which it will wait when it is due. */
async function whyPausedWhenDue(store: Store, now: number, { spec, state }: StoredTask) {
  if (currentState(spec, state).state !== "scheduled") return [];
  const pause = (await readPausedTypes(store)).pauses.get(spec.name);
  return pause ? [whyTypePaused({ name: spec.name, pause }, now)] : [];
}

/** Names recorded steps in whose place the handler now requests others, as after a rename. */
async function whyStepsReplaced(store: Store, { id, state }: StoredTask): Promise<WhyReason[]> {
  if (!hasSteps(state)) return [];
  const { steps } = await readHistoryNotes(store, id);
  const renamed = Object.entries(steps).flatMap(([name, { instead }]) =>
    instead === undefined ? [] : [`${name} (replaced by ${instead})`],
  );
  if (renamed.length === 0) return [];
  const text =
    `Its handler no longer requests these recorded steps: ${firstFew(renamed, 5)}. A ` +
    "renamed step runs twice";
  return [because("steps-passed-by", text, `etask tasks tree ${id}`)];
}

/**
 * Advises on a task that has failed because work was interrupted, so that nobody knows whether it
 * took effect. A person must check, and then retry or resolve. If the interrupted work is in a
 * child task, the advice is about that step.
 */
async function whyOutcomeUnknown(
  store: Store,
  clock: Clock,
  task: StoredTask,
): Promise<readonly WhyReason[]> {
  const { id, state } = task;
  if (state?.state !== "failed" || isUndoing(state) || !isOutcomeUnknown(state.error)) return [];
  // A step can be resolved only while its workflow has failed.
  const parent = task.spec.parent && (await readTask(store, task.spec.parent.id));
  if (parent && parent.state?.state !== "failed") return [];
  if (state.error?.code === "OUTCOME_UNKNOWN") {
    if (hasSteps(state)) return [workflowAdvice(id)];
    return [await withResolveAdvice(store, clock, advice(id, CHANGES.resolveTask(id)), task)];
  }
  const workflow = await readFailedWorkflow(store, task);
  const step = workflow.causes.find(({ tasks }) => isOutcomeUnknown(tasks[0]?.state?.error));
  const child = step?.tasks[0];
  if (!child || wasUndone(workflow, step.name)) {
    const text = "Its interrupted step can no longer be resolved";
    const root = task.spec.parent?.root ?? task.spec.parent?.id ?? id;
    const reason = because("outcome-unknown", text, retryPlan(root, { dangerous: true }));
    return [withStep(reason, TASK_STEPS.checkPlan())];
  }
  if (child.state?.error?.code !== "OUTCOME_UNKNOWN") return whyOutcomeUnknown(store, clock, child);
  const reason = advice(child.id, CHANGES.resolveStep(id, step.name, child.id));
  if (!task.spec.ending) return [await withResolveAdvice(store, clock, reason, task, step.name)];
  const undone = "Steps were undone, so the command only shows the plan";
  return [{ ...withDetails(reason, [undone]), remedy: `${reason.remedy} --dry-run` }];
}

/** A resolve of the whole workflow would skip its remaining steps, so the command only reads. */
function workflowAdvice(id: string): WhyReason {
  const reason = because("outcome-unknown", OUTCOME_UNKNOWN, `etask tasks tree ${id}`);
  return withStep(reason, TASK_STEPS.checkInterruptedStep(id));
}

function advice(id: string, resolve: CheckedRemedy): WhyReason {
  const reason = because("outcome-unknown", OUTCOME_UNKNOWN, resolve);
  return withStep(reason, TASK_STEPS.checkOutcome(`task ${id}`));
}
