/**
 * The cases of `app.tasks.resolve` in which the work still waits in a paused queue. After a restore
 * from a backup, for example, an operator finds that a waiting task has in fact been done, and
 * supplies its result so that it does not run twice.
 *
 * There are three cases: a whole waiting task, one open step of a waiting workflow, and a failed
 * child task whose workflow has not yet seen the failure. Each builds a part (a transaction) that
 * writes what a worker would have written after a success, so nothing is retried. It applies only
 * if the queue is still paused and the task is unchanged, so no worker can have started the work
 * meanwhile.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";
import { type Guard, keyUnchanged, type Part } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { stateAsRead } from "../../task/changes/change.ts";
import { TaskNotEndedError } from "../../task/failure.ts";
import { queueKey, taskKey } from "../../task/keys/keyspace.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import { bytesMaxOf, givenResultOf } from "../../task/read/task-payloads.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import {
  currentState,
  hasSteps,
  isDeferred,
  isUndoing,
  waitOf,
} from "../../task/records/current.ts";
import { toEnded } from "../../task/records/next-state.ts";
import { positionOf } from "../../task/records/position.ts";
import { isFinal } from "../../task/records/state.ts";
import { stepOfRecord, stepOfTask } from "../../task/steps/forgotten-steps.ts";
import { holdingPermits } from "../limits/held-permits.ts";
import { editPart } from "../moves/edit.ts";
import { move } from "../moves/move.ts";
import { readParent } from "../moves/parent-update.ts";
import { readRetention } from "../moves/retention.ts";
import { readQueueSettings } from "../queues/queue-settings.ts";
import { type NamedStep, readNamedSteps } from "./open-steps.ts";
import {
  type GivenResult,
  recordWrite,
  resolvedRecord,
  runningCallWarnings,
  taskResolution,
} from "./resolution.ts";
import { choiceText, missingNumberAdvice } from "./step-selectors.ts";

/** The commit of such a resolve. */
export interface WaitingResolution {
  readonly part: Part;
  readonly warnings: readonly string[];
  /** The ids of the `onFailed` hooks that the commit cancels, and that may still be running. */
  readonly stopping?: readonly string[] | undefined;
}

/**
 * Resolves a task, or its step `name`. Returns `undefined` if the task has ended and none of the
 * three cases applies; the caller then resolves it as an ended task.
 */
export async function resolveWaiting(
  store: Store,
  task: StoredTask,
  name: string | undefined,
  given: GivenResult,
): Promise<WaitingResolution | undefined> {
  if (hasEnded(task))
    return name === undefined ? resolveFailedChild(store, task, given) : undefined;
  if (name === undefined) return resolveWholeTask(store, task, given);
  const step = requireOpenStep(task, await readNamedSteps(store, task), name);
  if (step.record.kind === "function") return resolveFunction(store, task, step, given);
  const child = await readTask(store, `${task.id}/${step.key}`);
  const resolution = child && (await resolveWaiting(store, child, undefined, given));
  if (!resolution) throw stepError(task, name, "does not wait");
  return { ...resolution, part: guarded(resolution.part, stateAsRead(task)) };
}

/** Ends a waiting task as succeeded, and wakes its parent workflow if it has one. */
async function resolveWholeTask(store: Store, task: StoredTask, given: GivenResult) {
  const { id, spec } = task;
  const paused = await requirePaused(store, task);
  const current = currentState(spec, task.state);
  if (isUndoing(current)) {
    throw new InvalidOptionsError(
      `Task ${id} is undoing its steps, so it cannot succeed, and nothing was changed. For an ` +
        `undo that is done, run: etask tasks resolve ${id} --step 'undo of STEP'`,
    );
  }
  requireNoChunk(task);
  const warnings = [
    ...(await runningCallWarnings(store, task)),
    ...(hasSteps(current) ? [await remainingStepsWarning(store, task)] : []),
  ];
  const { succeededMs, forId } = await readRetention(store, spec, positionOf(spec, current).queue);
  const { resolved } = given;
  const result = givenResultOf(id, given.result, bytesMaxOf(spec, given.bytesMax));
  // A child task keeps the time of its last state. With a later time, a timer that has fired since
  // would win a race against it.
  const at = spec.parent ? current.at : resolved.at;
  const changes = { result, resolved, error: undefined, forId };
  const end = toEnded(current, "succeeded", at, succeededMs, changes);
  const parent = await readParent(store, spec);
  const part = move(task, end, { parent: parent && { ...parent, mustWake: true } });
  return { part: guarded(await holdingPermits(store, task, part), paused), warnings };
}

/**
 * The warning for resolving a whole workflow, which cancels its open child tasks.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if that cancel would start a child's undos.
 */
async function remainingStepsWarning(store: Store, { id }: StoredTask) {
  for await (const { task } of tasksBelow(store, id)) {
    if (hasEnded(task) || !task.state?.undo) continue;
    throw new InvalidOptionsError(
      `The end of task ${id} would cancel its step ${task.id} and run the undos of that, so ` +
        `nothing was changed. Run this first: etask tasks resolve ${task.id} --result JSON`,
    );
  }
  return `The remaining steps of task ${id} never run, and its open child tasks are cancelled.`;
}

/**
 * Stores the result of an open `ctx.step` or undo, and makes the workflow due now. The record of a
 * step's undo was written before the step's first try, so the undo still runs after a later
 * failure.
 */
async function resolveFunction(
  store: Store,
  task: StoredTask,
  step: NamedStep,
  given: GivenResult,
): Promise<WaitingResolution> {
  const { key, name } = step;
  const paused = await requirePaused(store, task);
  const child = await readTask(store, `${task.id}/${stepOfRecord(key)}`);
  if (child?.spec.parent?.id === task.id && !hasEnded(child)) {
    throw stepError(task, name, `waits for the end of ${child.id}`);
  }
  // Drop the fields that describe the step's failed tries and its backoff.
  const { until: _until, failure: _failure, tries: _tries, ...withoutBackoff } = step.record;
  const { unsettled: _unsettled, refusal: _refusal, ...lasting } = withoutBackoff;
  const done = { ...lasting, done: 1, ...(isUndoing(task.state) && { afterEnd: 1 }) };
  const record = resolvedRecord({ key, name, stored: { ...step, record: done } }, given);
  const { at } = given.resolved;
  const woken = await holdingPermits(store, task, editPart(task, { dueAt: at }, at));
  const write = recordWrite(task.id, key, record);
  const part = { ...woken, writes: [...woken.writes, write], witness: write.key };
  return { part: guarded(part, paused), warnings: [] };
}

/**
 * Resolves a failed child task before its workflow has responded to the failure. This happens after
 * a restore, to an `atMostOnce` step that was running when the backup was made. The failure has
 * already woken the workflow, so the commit need not.
 */
async function resolveFailedChild(store: Store, child: StoredTask, given: GivenResult) {
  const { id, spec, state, stateRevision } = child;
  const hasFailed = state?.state === "failed" || state?.state === "expired";
  const workflow = hasFailed && spec.parent && (await readTask(store, spec.parent.id));
  if (!workflow || hasEnded(workflow)) return undefined;
  const subject = `The workflow of ${id}, task ${workflow.id},`;
  const paused = await requirePaused(store, workflow, subject);
  requireNoChunk(child);
  const steps = await readNamedSteps(store, workflow);
  const recordedKeys = new Set(steps.map(({ key }) => key));
  const stepKey = stepOfTask(id.slice(workflow.id.length + 1), recordedKeys);
  // A step record written after the failure shows that the workflow has run since, unless a resolve
  // wrote it.
  const hasMovedOn = steps.some(
    ({ revision, record }) => revision > stateRevision && !record.resolved,
  );
  if (hasMovedOn || !steps.some(({ key, isOpen }) => key === stepKey && isOpen)) {
    throw new TaskNotEndedError(
      `Task ${workflow.id} has continued since its step ${id} failed, so nothing was changed. To ` +
        `see what it has done: etask tasks tree ${workflow.id}`,
    );
  }
  const { guards, writes, warnings, stopping } = await taskResolution(store, child, given);
  const all = [...guards, stateAsRead(workflow), paused];
  return { part: { guards: all, writes, witness: taskKey(id, "state") }, warnings, stopping };
}

/** Returns the guard for the pause. @throws unless the task waits in a paused queue. */
async function requirePaused(store: Store, task: StoredTask, subject = `Task ${task.id}`) {
  const current = currentState(task.spec, task.state);
  if (waitOf(current) === undefined || isDeferred(current)) {
    const does = isDeferred(current) ? "waits for earlier tasks to stop" : "is running";
    throw new TaskNotEndedError(
      `${subject} ${does}, so nothing was changed. Resolve it once it has failed, or waits only ` +
        `for its paused queue. Run: etask tasks why ${task.id}`,
    );
  }
  const { queue } = positionOf(task.spec, current);
  const { record, revision } = await readQueueSettings(store, queue);
  if (record.paused) return keyUnchanged(queueKey(queue), revision);
  throw new TaskNotEndedError(
    `${subject} is ${current.state}, and a worker may start it, so nothing was changed. To ` +
      `resolve work that waits, pause its queue first: etask queues pause ${queue}`,
  );
}

function requireOpenStep(task: StoredTask, steps: readonly NamedStep[], name: string): NamedStep {
  const open = steps.filter(({ isOpen }) => isOpen);
  const advice = missingNumberAdvice(task.id, name, open);
  if (advice) throw new TaskNotEndedError(advice);
  const step = steps.find((each) => each.name === name);
  if (!step) {
    // Only the code knows whether there is such a step, of which kind, and with which undo.
    const known = open.map((each) => each.name);
    const hint = known.length > 0 ? ` (unlike ${choiceText(known, 5)})` : "";
    throw stepError(task, name, `has no record${hint}`);
  }
  const { kind } = step.record;
  if (!step.isOpen) throw stepError(task, name, "does not wait");
  if (kind === "function" || kind === "task") return step;
  const nouns = {
    tasks: "a map, whose tasks are resolved by their ids",
    signal: "a wait, which needs its signal",
    time: "a sleep",
  };
  throw stepError(task, name, `is ${nouns[kind]}`);
}

function requireNoChunk({ id, spec }: StoredTask): void {
  if (!spec.chunk) return;
  throw new InvalidOptionsError(
    `Task ${id} runs several inputs of a map, so it cannot be resolved, and nothing was changed. ` +
      "Let it run, or resolve its whole workflow.",
  );
}

function stepError({ id }: StoredTask, name: string, why: string): TaskNotEndedError {
  return new TaskNotEndedError(
    `step: The step ${shown(name)} of task ${id} ${why}, so nothing was changed. To see the ` +
      `steps: etask tasks tree ${id}`,
  );
}

function hasEnded({ spec, state }: StoredTask): boolean {
  return isFinal(currentState(spec, state).state);
}

function guarded(part: Part, guard: Guard): Part {
  return { ...part, guards: [...part.guards, guard] };
}
