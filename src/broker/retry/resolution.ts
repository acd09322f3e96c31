/**
 * Builds the guards and writes by which `app.tasks.resolve` turns a failure into a success. A
 * person has found out the result of a failed task or step, and supplies it. Nothing is committed
 * here: the callers add these writes to their own transaction.
 *
 * A task is resolved by replacing its final state. A step that runs a child task is resolved by
 * resolving that task, and any other step by replacing its record. The step's undo is then "armed":
 * reset, so that it runs if the workflow fails later.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { shown } from "../../base/values/options.ts";
import { type BytesMax, enlarged } from "../../base/values/payload.ts";
import { type Guard, keyAbsent, put, type Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { hookHere } from "../../task/attempts/attempt-here.ts";
import { taskAsRead } from "../../task/changes/change.ts";
import { TaskNotFoundError } from "../../task/failure.ts";
import { isNonStepKey, recordKey, removingKey } from "../../task/keys/step-keys.ts";
import { isUnderWay, listAcceptances } from "../../task/nodes/acceptances.ts";
import { bytesMaxOf, givenResultOf } from "../../task/read/task-payloads.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState, hasSteps, isUndoing } from "../../task/records/current.ts";
import { toEnded } from "../../task/records/next-state.ts";
import { positionOf } from "../../task/records/position.ts";
import type { ResolvedRecord } from "../../task/records/records.ts";
import { WITH_STEPS } from "../../task/records/task-format.ts";
import { attachedKey, extractForgotten, isUndoKey } from "../../task/steps/forgotten-steps.ts";
import { START } from "../../task/steps/history-position.ts";
import { raceIn, readAllSteps, type StepRecord } from "../../task/steps/step-record.ts";
import { moveWrites } from "../moves/move-writes.ts";
import { readRetention } from "../moves/retention.ts";
import { lastAttempt } from "./begin-run.ts";
import { nameOfStep, undoneSteps } from "./ended-run.ts";
import type { FailedStep, FailedWorkflow } from "./failed-step.ts";
import { scheduleUpdatePart } from "./scheduled-run.ts";
import { stopHooks } from "./stop-hooks.ts";

/** The result that a person has given, with its author. */
export interface GivenResult {
  readonly result: unknown;
  readonly resolved: ResolvedRecord;
  /** The size limit for the result, unless the task or step has `largeResult`. */
  readonly bytesMax: BytesMax;
}

/** What a resolve adds to its commit and its plan. */
export interface Resolution {
  readonly guards: readonly Guard[];
  readonly writes: readonly Write[];
  readonly warnings: readonly string[];
  /** The ids of the `onFailed` hooks that the commit cancels, and that may still be running. */
  readonly stopping?: readonly string[] | undefined;
}

/** Makes an ended task succeed. Its last attempt keeps its error. */
export async function taskResolution(
  store: Store,
  task: StoredTask,
  given: GivenResult,
): Promise<Resolution> {
  const { id, spec } = task;
  const ended = currentState(spec, task.state);
  if (isUndoing(ended)) {
    throw new InvalidOptionsError(
      `Task ${id} could not undo its steps, so nothing was changed. Retry it, or undo a step ` +
        `yourself and run: etask tasks resolve ${id} --step 'undo of STEP'`,
    );
  }
  if (await store.get(removingKey(id))) throw new TaskNotFoundError(id);
  const { succeededMs, forId } = await readRetention(store, spec, positionOf(spec, ended).queue);
  // A child task keeps the time of its failure. With a later time, a timer that has fired since
  // would win a race against it.
  const at = spec.parent ? ended.at : given.resolved.at;
  const noFailure = { error: undefined, reason: undefined, cancel: undefined };
  // If an `onFailed` hook makes this call, that hook is not cancelled.
  const byHook = hookHere();
  const result = givenResultOf(id, given.result, bytesMaxOf(spec, given.bytesMax));
  const otherHooks = ended.hooks?.filter((id) => id !== byHook);
  const changes = { ...noFailure, result, resolved: given.resolved, hooks: otherHooks, forId };
  const state = toEnded(ended, "succeeded", at, succeededMs, changes);
  // If a schedule has started the task, the schedule's record of this run is updated.
  const run = await scheduleUpdatePart(store, spec, { isResolve: true });
  const hooks = await stopHooks(store, task, given.resolved.at, byHook);
  return {
    stopping: hooks.open,
    guards: [...taskAsRead(task), keyAbsent(removingKey(id)), ...run.guards, ...hooks.guards],
    writes: [
      ...moveWrites(spec, ended, state),
      ...lastAttempt(task, ended),
      ...run.writes,
      ...hooks.writes,
    ],
    warnings: [
      ...(await runningCallWarnings(store, task)),
      ...(ended.undo ? await undoneWarnings(store, task) : []),
    ],
  };
}

/**
 * Makes a failed step succeed, and arms its undo. If the step runs child tasks, `child` is the one
 * that gets the result.
 */
export async function stepResolution(
  store: Store,
  workflow: FailedWorkflow,
  step: FailedStep,
  given: GivenResult,
  child: StoredTask | undefined = step.tasks[0],
): Promise<Resolution> {
  const { task } = workflow;
  const { kind, chunk } = step.stored.record;
  const writes = [...armedUndo(workflow, step), ...reopenedRaces(workflow, step)];
  if (kind !== "task" && kind !== "tasks") {
    writes.push(recordWrite(task.id, step.key, resolvedRecord(step, given)));
    return { guards: [], writes, warnings: [] };
  }
  // `chunk` is set for a `ctx.map` that runs several inputs in each child task.
  if (!child || chunk !== undefined) {
    const root = task.spec.parent?.root ?? task.spec.parent?.id ?? task.id;
    const why = chunk === undefined ? "could not start its task" : "runs its inputs in chunks";
    throw new InvalidOptionsError(
      `step: The step ${shown(step.name)} ${why}, so it cannot be resolved, and nothing was ` +
        `changed. Fix the cause, then run: etask tasks retry ${root}`,
    );
  }
  const own = await taskResolution(store, child, given);
  return {
    ...own,
    writes: [...writes, ...own.writes],
    warnings: [...own.warnings, ...siblingWarnings(step, child)],
  };
}

/** Names the other failed tasks of a map. */
export function siblingWarnings({ name, tasks }: FailedStep, child: StoredTask): string[] {
  const others = tasks.filter(({ id, state }) => id !== child.id && state?.state === "failed");
  const ids = others.map(({ id }) => id);
  if (ids.length === 0) return [];
  return [`Only ${child.id} is resolved. These tasks of ${name} run again: ${firstFew(ids, 5)}.`];
}

/** The record of an ended `ctx.step`, wait or undo, with the given result. */
export function resolvedRecord(
  { key, name, stored }: Omit<FailedStep, "tasks">,
  given: GivenResult,
): StepRecord {
  const { error: _error, large, ...record } = stored.record;
  const { resolved, bytesMax } = given;
  const result = givenResultOf(`step ${name}`, given.result, large ? enlarged(bytesMax) : bytesMax);
  if (!isUndoKey(key)) {
    // A signal without a value must differ from a timeout.
    const isBareSignal = record.kind === "signal" && result === undefined;
    return { ...record, resolved, result: isBareSignal ? true : result };
  }
  if (result === undefined || result === null) return { ...record, resolved, result: "undone" };
  throw new InvalidOptionsError(`result: The ${name} has no result. Omit it.`);
}

/** Reopens the step's undo. When the step failed, its undo was marked as done without running. */
function armedUndo({ task, records }: FailedWorkflow, { key }: FailedStep): Write[] {
  const undo = records.get(attachedKey(key, "undo"));
  if (!undo) return [];
  const { done: _done, since: _since, result: _needless, ...open } = undo.record;
  return [recordWrite(task.id, attachedKey(key, "undo"), open)];
}

/**
 * Resets the records of the races that the step has won by failing. The step's branch continues
 * now, so those races must be decided again.
 */
function reopenedRaces({ task, records }: FailedWorkflow, step: FailedStep): Write[] {
  // A retry reopens the races of a map, which stays failed until it has counted its tasks again.
  if (step.stored.record.kind === "tasks") return [];
  return [...records]
    .filter(([key, stored]) => isNonStepKey(key) && raceIn(stored)?.failures?.includes(step.key))
    .map(([key, { record }]) => {
      const { kind, at, fence } = record;
      return recordWrite(task.id, key, { kind, at, fence, late: 0, askedAfter: START });
    });
}

/**
 * Warns of the calls to agents that the task or its descendants still have running. A method may
 * continue after its task has failed, and then fail or return another result than the given one.
 */
export async function runningCallWarnings(store: Store, task: StoredTask): Promise<string[]> {
  const isOwn = (id: string) =>
    id === task.id || (hasSteps(task.state) && id.startsWith(`${task.id}/`));
  const calls = await listAcceptances(store);
  return calls
    .filter((call) => isOwn(call.id) && isUnderWay(call))
    .slice(0, 5)
    .map(
      ({ id, agent }) =>
        `The call of ${id} still runs at node ${agent}, so its outcome is not known yet. Wait ` +
        "until it has ended, or retry instead, which takes its result.",
    );
}

/** Warns that a resolved workflow succeeds although some of its steps were undone. */
async function undoneWarnings(store: Store, task: StoredTask): Promise<string[]> {
  const { records } = await readAllSteps(store, task.id);
  extractForgotten(task.spec, records);
  const undone = undoneSteps({ records }).map((key) => nameOfStep({ records }, key));
  if (undone.length === 0) return [];
  return [`Task ${task.id} succeeds although these steps stay undone: ${firstFew(undone, 5)}.`];
}

/** Replaces the record of a step, an undo or a race. */
export function recordWrite(id: string, key: string, record: StepRecord): Write {
  return put(recordKey(id, key), WITH_STEPS.encode(record));
}
