/**
 * The retry of a workflow that has not ended: its steps that wait in a backoff are tried now.
 *
 * A function or an undo has the time of its next try in its record, and a child task in its state.
 * Only that time changes, so there is no new generation, and the try counts as usual. Each task has
 * its own commit. If the caller dies between two, the remaining backoffs run out by themselves.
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

/** Most records in one part, which also has the writes of an edit. */
const RECORDS_MAX = 8;
/** Most tasks whose backoffs one retry ends. */
const TASKS_MAX = 10_000;

/** The plan of a retry, with the work that follows its commit. */
export interface BackoffPlan extends RetryPlan {
  /** The ids of further tasks, for {@link endBackoffs}. */
  readonly others?: readonly string[];
}

/**
 * Plans the next tries in a workflow and below it; `undefined` if no step is in a backoff.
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
 * Adds to a part that wakes a workflow that its functions and undos are tried now. Records that do
 * not fit are committed here. If the task has changed, both commits are refused.
 */
export async function withStepsDue(
  store: Store,
  task: StoredTask,
  part: Part,
  now: number,
): Promise<Part> {
  const steps = await stepsInBackoff(store, task, now);
  // The backoffs of a chunk's inputs are in its record's result, which may be encrypted. Its worker
  // ends them when it finds `until` beside that.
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

async function dueNowPart(store: Store, task: StoredTask, now: number): Promise<Part> {
  const part = await holdingPermits(store, task, editPart(task, { dueAt: now }, now));
  return withStepsDue(store, task, part, now);
}

async function findBackoffs(store: Store, workflow: StoredTask, now: number) {
  let first: StoredTask | undefined;
  const others: string[] = [];
  const reruns: string[] = [];
  const held: string[] = [];
  const warnings: string[] = [];
  for await (const task of activeTasks(store, workflow)) {
    const path = task.id.slice(workflow.id.length).split("/").slice(1).map(ownKey);
    const steps = await stepsInBackoff(store, task, now);
    const names = steps.map(({ name }) => [...path, name].join("/"));
    if (task !== workflow && isInBackoff(task, now)) names.push(path.join("/"));
    if (names.length === 0) continue;
    if (task.state?.state === "running") {
      held.push(...names);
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
  if (held.length > 0) {
    warnings.push(
      `The backoff of ${quotedNames(held)} cannot be ended while its workflow's handler is ` +
        `running. Once that sleeps, run etask tasks retry ${workflow.id} again.`,
    );
  }
  return { first, others, reruns, warnings };
}

/** A workflow and the open tasks below it, without those that are about to be cancelled. */
async function* activeTasks(store: Store, workflow: StoredTask): AsyncGenerator<StoredTask, void> {
  yield workflow;
  const closed = new Set<string | undefined>();
  if (cancelsSteps(currentState(workflow.spec, workflow.state))) closed.add(workflow.id);
  for await (const { task } of tasksBelow(store, workflow.id)) {
    const state = currentState(task.spec, task.state);
    const isOrphan = closed.has(task.spec.parent?.id);
    if (isOrphan || cancelsSteps(state)) closed.add(task.id);
    if (!isFinal(state.state) && (!isOrphan || isUndoing(state))) yield task;
  }
}

function isInBackoff({ state }: StoredTask, now: number): boolean {
  return state?.error !== undefined && waitOf(state) === "time" && (state.dueAt ?? 0) > now;
}

async function stepsInBackoff(store: Store, task: StoredTask, now: number): Promise<NamedStep[]> {
  const steps = await readNamedSteps(store, task);
  return steps.filter(({ isOpen, record }) => {
    const isCurrent = generationOf(record) === generationOf(task.state);
    return isOpen && isCurrent && record.failure && (record.until ?? 0) > now;
  });
}
