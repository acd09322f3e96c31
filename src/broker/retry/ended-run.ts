/**
 * Reads the history of an ended task into memory as an {@link EndedRun}, and answers questions
 * about its steps. The decision and the plan of a manual retry are computed from it.
 *
 * Each step has a record under a key, which is derived from its name. The record's `kind` is
 * `function` (`ctx.step`), `task` (`ctx.run`), `tasks` (`ctx.map`), `time` or `signal`. Races and
 * undos have records too. A step of the kind `task` normally has its outcome in its child task. A
 * child that has not ended will be cancelled, and is shown as it will end (`open-tasks.ts`). A
 * task's *generation* is 1 plus its manual retries. A *chunk* is one task for several inputs of a
 * map.
 */

import { readBounded } from "../../store/bounded-reads.ts";
import type { Revision, Store } from "../../store/store.ts";
import type { TaskFailure } from "../../task/failure.ts";
import { isNonStepKey } from "../../task/keys/step-keys.ts";
import { outlineOf } from "../../task/read/outline.ts";
import { readRecords, type StoredTask } from "../../task/read/task-reader.ts";
import { generationOf, hasSteps, UNDO } from "../../task/records/current.ts";
import { amendedEnd } from "../../task/records/next-state.ts";
import { isCallbackSeed } from "../../task/steps/callback-token.ts";
import { atFirstEnd } from "../../task/steps/first-end.ts";
import { attachedKey, extractForgotten } from "../../task/steps/forgotten-steps.ts";
import { compare, endOf, eventPosition } from "../../task/steps/history-position.ts";
import type { StepTask } from "../../task/steps/manual-retry.ts";
import {
  chunkKey,
  isSuccessItem,
  type Position,
  readAllSteps,
  type StoredStep,
} from "../../task/steps/step-record.ts";
import { undosIn } from "../../task/steps/undo.ts";
import { type Amendment, amendedTask, amendSteps } from "./amendment.ts";
import { asEnded, resultOfUndo, type TaskAtEnd } from "./open-tasks.ts";

/** The task, its steps and its children: all that the decision about a retry depends on. */
export interface EndedRun {
  readonly task: TaskAtEnd;
  /** The records of its steps, races and undos, without forgotten ones, the oldest first. */
  readonly records: ReadonlyMap<string, StoredStep>;
  /** The tasks that are its steps, without those of maps. Open ones are shown as they will end. */
  readonly tasks: ReadonlyMap<string, TaskAtEnd & StepTask>;
  /** The steps whose failures ended the workflow: for each key, the generation of that end. */
  readonly fatal: Readonly<Record<string, number>>;
  readonly error: TaskFailure | undefined;
  /** The handler was stopped before it returned or threw, so a retry continues it. */
  readonly wasStopped: boolean;
  /**
   * The uncommitted writes of a resolve, which gives a failed step a result. They are applied to
   * `records` and `tasks`, and must also be applied to any task that is read below these.
   */
  readonly amendment?: Amendment | undefined;
  /** How the steps that the resolve gives a result had ended before it, by their keys. */
  readonly resolvedEnds?: ReadonlyMap<string, StepEnd>;
}

/** How a step has ended. */
export interface StepEnd {
  readonly position: Position;
  readonly revision: Revision;
  readonly hasSucceeded: boolean;
}

/** Reads the history of a task. A task without steps costs no read. */
export async function readEndedRun(
  store: Store,
  stored: StoredTask,
  amendment?: Amendment,
): Promise<EndedRun> {
  const task = asEnded(stored);
  const { id, spec, state } = task;
  const hasThrown = state.reason === "error" || state.reason === "no-retry";
  const tasks = new Map<string, TaskAtEnd & StepTask>();
  const wasStopped = state.state !== "succeeded" && !hasThrown;
  const run = { task, tasks, error: state.error, wasStopped, amendment };
  if (!hasSteps(state)) return { ...run, records: new Map(), fatal: {} };
  const { records, notes } = await readAllSteps(store, id);
  if (amendment) amendSteps(id, records, amendment);
  // Removes the records of forgotten steps from the map.
  extractForgotten(spec, records);
  const sorted = [...records].sort(([, one], [, other]) => one.created - other.created);
  await readBounded(store, sorted, async ([key, { record }], store) => {
    if (record.kind !== "task" || record.error) return;
    const read = await readRecords(store, `${id}/${key}`);
    const child = read.task && asEnded(amendedTask(outlineOf(read.task), amendment));
    const failed = child?.state.state === "succeeded" ? undefined : child;
    if (child) tasks.set(key, { ...child, failed });
  });
  const withRecords = { ...run, records: new Map(sorted), fatal: notes.fatal ?? {} };
  const whole = task.open ? afterUndos(withRecords) : withRecords;
  return amendment ? withResolvedEnds(store, whole, stored) : whole;
}

/** Adds the ends that a resolve replaces. They are read from the history without its writes. */
async function withResolvedEnds(store: Store, run: EndedRun, stored: StoredTask) {
  const isResolved = (key: string) =>
    !isNonStepKey(key) && endOfStep(run, key)?.revision === run.amendment?.revision;
  const keys = [...run.records.keys()].filter(isResolved);
  if (keys.length === 0) return run;
  const before = await readEndedRun(store, stored);
  const ends = keys.flatMap((key) => {
    const end = endOfStep(before, key);
    return end ? [[key, end] as const] : [];
  });
  return { ...run, resolvedEnds: new Map(ends) };
}

/**
 * Predicts the history of an open child workflow after it has undone its steps: its pending undos
 * count as done. If an undo has failed in this generation, the workflow ends as failed.
 */
function afterUndos(run: EndedRun): EndedRun {
  const records = new Map(run.records);
  let { task } = run;
  for (const [key, stored] of undosIn(run.records)) {
    const { error, ...undo } = stored.record;
    // An undo that failed in an earlier generation is being retried, so it counts as pending.
    if (error && undo.generation === task.state.generation) {
      // A task whose undo has failed ends with its undoing unfinished.
      task = { ...task, state: amendedEnd(task.state, { undo: UNDO.running }, "failed") };
    } else if (error || !undo.done) {
      const result = resultOfUndo(undo, records.get(key)?.record, run.tasks.get(key));
      records.set(attachedKey(key, "undo"), { ...stored, record: { ...undo, done: 1, result } });
    }
  }
  return { ...run, task, records };
}

/** The steps whose undos have run. */
export function undoneSteps({ records }: Pick<EndedRun, "records">): string[] {
  const undos = [...undosIn(records)];
  return undos.filter(([, { record }]) => record.result === "undone").map(([key]) => key);
}

/**
 * Splits the history of a chunk into one for each input, and returns those of the inputs that run
 * again. The key of a step begins with its input's index, and `items` has each input's outcome.
 */
export function inputsOfChunk(run: EndedRun): EndedRun[] {
  const { state } = run.task.state;
  const generation = generationOf(run.task.state);
  const progress = run.records.get(chunkKey(run.task.spec))?.record;
  const { items = [] } = (progress?.result ?? {}) as { items?: readonly unknown[] };
  const inputs = new Map<number, Map<string, StoredStep>>();
  for (const [key, stored] of run.records) {
    const index = Number.parseInt(key, 10);
    if (index >= 0) inputs.set(index, (inputs.get(index) ?? new Map()).set(key, stored));
  }
  return [...inputs].flatMap(([index, records]) => {
    const item = items[index];
    if (isSuccessItem(item)) return [];
    // A chunk without failures does not update its progress record at the end. So if it succeeded,
    // a missing item or an item from an earlier generation is no failure.
    if (state === "succeeded" && (!item || progress?.generation !== generation)) return [];
    return [{ ...run, records, error: Object(item).error, wasStopped: !item }];
  });
}

/** The name that the handler has given a step. */
export function nameOfStep({ records }: Pick<EndedRun, "records">, key: string): string {
  return (records.get(key) ?? records.get(attachedKey(key, "undo")))?.record.name ?? key;
}

/** When and how a step has ended; `undefined` if it has not. */
export function endOfStep({ records, tasks }: EndedRun, key: string): StepEnd | undefined {
  const stored = records.get(key);
  if (stored?.record.done) {
    const position = eventPosition(key, stored);
    return { position, revision: stored.revision, hasSucceeded: !stored.record.error };
  }
  const task = tasks.get(key);
  // If a child's undos were retried later, its first end is the one that the parent saw.
  const { state, stateRevision: revision = 0 } = (task && atFirstEnd(task)) ?? task ?? {};
  if (!state) return undefined;
  return { position: [revision, key, 0], revision, hasSucceeded: state.state === "succeeded" };
}

/** Whether a step has had effects that stay. Sleeps, waits and callbacks have none. */
export function hasDoneWork(run: EndedRun, key: string): boolean {
  const record = run.records.get(key)?.record;
  if (!record || record.kind === "time" || record.kind === "signal") return false;
  if (isCallbackSeed(record)) return false;
  if (record.kind !== "tasks") return endOfStep(run, key)?.hasSucceeded === true;
  // A map has done work if any input succeeded. A chunk that counts as failed may still contain
  // successes, so with chunks any input counts.
  const { chunk, begun = 0, inputs = begun, failed = 0 } = record;
  return chunk ? inputs > 0 : inputs > failed;
}

/** The position of the last event that the handler had received when it requested a step. */
export function requestedAfter({ records, tasks }: EndedRun, key: string): Position {
  const { record, created } = records.get(key) as StoredStep;
  // Without a stored position, the request counts as made just before its record was created.
  return tasks.get(key)?.spec.askedAfter ?? record.askedAfter ?? endOf(created - 1);
}

/** Whether a recorded step started after the end of another one. */
export function startedAfter(run: EndedRun, key: string, end: StepEnd): boolean {
  const { record, created } = run.records.get(key) as StoredStep;
  // A task whose input is another step is not `direct`: it is requested early but created later,
  // so its creation counts.
  if (record.kind === "task" && !record.direct && created >= end.revision) return true;
  return compare(requestedAfter(run, key), end.position) >= 0;
}

/** Whether a step's failure in generation `failedIn` ended the workflow, even as a `cause`. */
export function wasFatal(run: EndedRun, key: string, failedIn: number): boolean {
  if (Object.hasOwn(run.fatal, key) && (run.fatal[key] ?? 0) >= failedIn) return true;
  // compat(data): releases before 0.4.0 have recorded that in the task's error alone.
  return isFailureOf(nameOfStep(run, key), run.error);
}

/** Whether `error` or one of its causes is the failure of the step with this name. */
function isFailureOf(step: string, error: TaskFailure | undefined): boolean {
  if (!error) return false;
  // The search stops here: deeper causes are from within that step, which may have steps of the
  // same name.
  if (error.code === "STEP_FAILED") return error.message.startsWith(`The step ${step} failed: `);
  return [error.cause, ...(error.errors ?? [])].some((cause) => isFailureOf(step, cause));
}
