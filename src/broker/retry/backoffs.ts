/**
 * Handles a manual retry of a workflow that has not ended. Steps of it that have failed and are
 * waiting in a backoff for their next try are tried now, at any depth.
 *
 * For a `ctx.step` or an undo, the time of the next try is `until` in the step's record. For a
 * child task, it is `dueAt` in the task's state. Only these times change, so the workflow starts no
 * new run, and the try counts as usual.
 *
 * Each task is changed by its own part. {@link retryBackoffs} returns the part for the first task,
 * and the caller passes the others to {@link endBackoffs}. If the caller dies in between, the
 * remaining backoffs simply run out.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import type { Part } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { changeTask, type Decision, stateAsRead, taskAsRead } from "../../task/changes/change.ts";
import type { RetryPlan } from "../../task/define/control.ts";
import { TaskNotEndedError, TaskNotFoundError } from "../../task/failure.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState, generationOf, isUndoing, waitOf } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { ownKey } from "../../task/steps/forgotten-steps.ts";
import { chunkKey } from "../../task/steps/step-record.ts";
import { cancelsSteps } from "../../task/steps/undo.ts";
import { holdingPermits } from "../limits/held-permits.ts";
import { type Edit, editPart, editText } from "../moves/edit.ts";
import { stepsOfRun } from "./decision.ts";
import { endOfStep, readEndedRun } from "./ended-run.ts";
import { type NamedStep, readNamedSteps } from "./open-steps.ts";
import { recordWrite } from "./resolution.ts";
import { namesInPlan, quotedNames } from "./warnings.ts";

/** Most step records in one part, which also has to hold the writes that reschedule the task. */
const RECORDS_MAX = 8;
const TASKS_MAX = 10_000;

/** The plan of a retry, with the work that follows its commit. */
export interface BackoffPlan extends RetryPlan {
  /** The ids of further tasks, for {@link endBackoffs}. */
  readonly others?: readonly string[];
}

/**
 * Plans the retry: returns its plan (`answer`), and unless `edit` is a dry run, the part for the
 * first task. Returns `undefined` if no step is in a backoff.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if the retry would change anything else.
 * @throws TaskNotEndedError (`TASK_NOT_ENDED`) if all such steps belong to running handlers.
 */
export async function retryBackoffs(
  store: Store,
  workflow: StoredTask,
  edit: Edit,
  now: number,
): Promise<Decision<BackoffPlan> | undefined> {
  const { first, others, reruns, warnings } = await findBackoffs(store, workflow, now);
  if (!first && warnings[0]) throw new TaskNotEndedError(`${warnings[0]} Nothing was changed.`);
  if (!first) return undefined;
  const changes = editText(edit);
  if (changes !== undefined) {
    throw new InvalidOptionsError(
      `Task ${workflow.id} has not ended, so a retry only tries ${quotedNames(reruns)} now, and ` +
        `takes no changes; got ${changes}. Run: etask tasks retry ${workflow.id}`,
    );
  }
  // The plan lists the steps that have ended already as kept.
  const run = await readEndedRun(store, workflow);
  const ended = stepsOfRun(run).filter((key) => endOfStep(run, key) && !run.tasks.get(key)?.open);
  const answer = { reruns, keeps: namesInPlan(run, ended, []), warnings, others };
  if (edit.dryRun) return { answer };
  const part = await dueNowPart(store, first, now);
  const guards = first === workflow ? part.guards : [...part.guards, stateAsRead(workflow)];
  return { part: { ...part, guards }, answer };
}

/** Ends the backoffs of these tasks below a workflow, unless they have moved on meanwhile. */
export async function endBackoffs(
  store: Store,
  ids: readonly string[],
  now: number,
): Promise<void> {
  const decide = async (task: StoredTask): Promise<Decision<void>> => {
    const waits = task.state !== undefined && waitOf(task.state) !== undefined;
    const hasBackoff =
      isInBackoff(task, now) || (await stepsInBackoff(store, task, now)).length > 0;
    if (!waits || !hasBackoff) return { answer: undefined };
    return { part: await dueNowPart(store, task, now), answer: undefined };
  };
  await mapConcurrent(ids, (id) =>
    changeTask(store, id, decide).catch((error) => {
      if (!(error instanceof TaskNotFoundError)) throw error;
    }),
  );
}

/**
 * Extends `part`, which wakes a workflow, so that the workflow's steps and undos in a backoff are
 * due now. Records that do not fit into the part are committed here. All of these commits are
 * refused if the task has changed.
 */
export async function withStepsDue(
  store: Store,
  task: StoredTask,
  part: Part,
  now: number,
): Promise<Part> {
  const steps = await stepsInBackoff(store, task, now);
  // A chunk is one task for several inputs of a map. Their backoffs are inside the result of its
  // progress record, which may be encrypted. So only `until` is set on that record, which tells the
  // worker to end them.
  if (task.spec.chunk && isInBackoff(task, now)) {
    const all = await readNamedSteps(store, task);
    steps.push(...all.filter(({ key }) => key === chunkKey(task.spec)));
  }
  const due = steps.map(({ key, record }) => recordWrite(task.id, key, { ...record, until: now }));
  while (due.length > RECORDS_MAX) {
    await store.commit([{ guards: taskAsRead(task), writes: due.splice(0, RECORDS_MAX) }]);
  }
  return { ...part, writes: [...part.writes, ...due] };
}

/** The part that makes a waiting task, and its steps in a backoff, due now. */
async function dueNowPart(store: Store, task: StoredTask, now: number): Promise<Part> {
  const part = await holdingPermits(store, task, editPart(task, { dueAt: now }, now));
  return withStepsDue(store, task, part, now);
}

/**
 * Finds the backoffs in a workflow and below it. Returns the `first` task that has any, the ids of
 * the `others`, and the names of the steps (`reruns`), such as `child/step`.
 */
async function findBackoffs(store: Store, workflow: StoredTask, now: number) {
  let first: StoredTask | undefined;
  const others: string[] = [];
  const reruns: string[] = [];
  const inRunningHandlers: string[] = [];
  const warnings: string[] = [];
  for await (const task of activeTasks(store, workflow)) {
    // A child's id is `{parent}/{step key}`, so this gives the names of the steps that lead to it.
    const path = task.id.slice(workflow.id.length).split("/").slice(1).map(ownKey);
    const steps = await stepsInBackoff(store, task, now);
    const names = steps.map(({ name }) => [...path, name].join("/"));
    if (task !== workflow && isInBackoff(task, now)) names.push(path.join("/"));
    if (names.length === 0) continue;
    if (task.state?.state === "running") {
      inRunningHandlers.push(...names);
      continue;
    }
    if (others.length + 1 === TASKS_MAX) {
      warnings.push(`Only ${TASKS_MAX} tasks are tried now. Retry again for the others.`);
      break;
    }
    reruns.push(...names);
    if (first) others.push(task.id);
    first ??= task;
  }
  if (inRunningHandlers.length > 0) {
    warnings.push(
      `The backoff of ${quotedNames(inRunningHandlers)} cannot be ended while its workflow's handler is ` +
        `running. Once that sleeps, run etask tasks retry ${workflow.id} again.`,
    );
  }
  return { first, others, reruns, warnings };
}

/**
 * A workflow and the unfinished tasks below it, without those that are about to be cancelled
 * because a task above them has stopped. One that is undoing its steps is included all the same.
 */
async function* activeTasks(store: Store, workflow: StoredTask): AsyncGenerator<StoredTask, void> {
  yield workflow;
  const stoppedParents = new Set<string | undefined>();
  if (cancelsSteps(currentState(workflow.spec, workflow.state))) stoppedParents.add(workflow.id);
  for await (const { task } of tasksBelow(store, workflow.id)) {
    const state = currentState(task.spec, task.state);
    const isOrphan = stoppedParents.has(task.spec.parent?.id);
    if (isOrphan || cancelsSteps(state)) stoppedParents.add(task.id);
    if (!isFinal(state.state) && (!isOrphan || isUndoing(state))) yield task;
  }
}

/** Whether the task itself has failed an attempt, and waits for a time in the future. */
function isInBackoff({ state }: StoredTask, now: number): boolean {
  return state?.error !== undefined && waitOf(state) === "time" && (state.dueAt ?? 0) > now;
}

/** The task's unfinished steps and undos that failed in this run, and wait for their next try. */
async function stepsInBackoff(store: Store, task: StoredTask, now: number): Promise<NamedStep[]> {
  const steps = await readNamedSteps(store, task);
  return steps.filter(({ isOpen, record }) => {
    const isCurrent = generationOf(record) === generationOf(task.state);
    return isOpen && isCurrent && record.failure && (record.until ?? 0) > now;
  });
}
