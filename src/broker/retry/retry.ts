/**
 * Runs ended tasks again, as a new generation with the same id.
 *
 * One part, guarded by the spec and the state as they were read, puts the task at the end of its
 * queue. Its attempts, its total timeout and its count of lost workers start afresh; attempt
 * numbers go on, and the records of earlier attempts stay. If several callers retry a task, one
 * succeeds, and the others find that it has not ended. A workflow keeps its steps, unless it gets
 * another input; see {@link beginsAnew} and `broker/retry/decision.ts`. A unique task takes its key
 * again, if no other task has it. A cancellation that came too late for the old generation does not
 * affect the new one.
 */

import { isDeepStrictEqual } from "node:util";
import { InvalidOptionsError } from "../../base/errors.ts";
import type { Clock } from "../../base/time/clock.ts";
import { decodeJson } from "../../base/values/json.ts";
import {
  del,
  type Guard,
  keyAbsent,
  keyPresent,
  keyUnchanged,
  type Part,
  put,
  type Write,
} from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { taskAsRead } from "../../task/change.ts";
import { deadlineWrites } from "../../task/deadline-entries.ts";
import { TaskHasParentError, TaskNotEndedError, TaskNotFoundError } from "../../task/failure.ts";
import { scheduleKey, taskKey } from "../../task/keys/keyspace.ts";
import { overKey, removingKey } from "../../task/keys/step-keys.ts";
import { readOr, type StoredTask } from "../../task/read/task-reader.ts";
import { currentState, editionOf } from "../../task/records/current.ts";
import { formOf } from "../../task/records/form.ts";
import {
  type AttemptOutcome,
  countsOf,
  encodeRecord,
  type ParentRecord,
  type SpecRecord,
  type StateRecord,
} from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import { removeSteps } from "../../task/remove-steps.ts";
import { isUndoing, UNDO } from "../../task/undo.ts";
import { ownPosition, withoutDeadlines } from "../moves/begin-undo.ts";
import { cancelRemainingSteps } from "../moves/cancel-steps.ts";
import { requireFree } from "../moves/claim-holder.ts";
import { type Edit, editedSpec, movedTo } from "../moves/edit.ts";
import { inheritPermits, withInputSince, withOwnLimits } from "../moves/inherit-permits.ts";
import { move } from "../moves/move.ts";
import { firstStartOf, waitingState } from "../moves/next-state.ts";
import { attemptWrite } from "../moves/wait-again.ts";
import { decideRetry } from "./decision.ts";
import { readEndedRun } from "./ended-run.ts";
import { lateCallsPart } from "./late-calls.ts";

/** The clock and the place of the new generation. */
export interface RedriveFacts {
  readonly clock: Clock;
  /** A fresh ULID: its place in the queue. */
  readonly sequence: string;
  /** For a step: the expiry that its workflow gives it now. */
  readonly expiresAt?: number | undefined;
  /** For a step: where in its history the workflow has requested it again. */
  readonly askedAfter?: SpecRecord["askedAfter"];
}

/**
 * Builds the part that runs an ended task again. Reads the holder of its unique key, and its
 * schedule if it is a scheduled run.
 *
 * @throws TaskHasParentError (`TASK_HAS_PARENT`) when it is a step, unless its parent retries it
 *   or its undo has failed.
 * @throws TaskNotUniqueError (`TASK_NOT_UNIQUE`) when another task has its `unique` key.
 * @throws TaskNotEndedError (`TASK_NOT_ENDED`) when it waits or runs.
 * @throws TaskNotFoundError (`TASK_NOT_FOUND`) when its removal has begun.
 */
export async function redrivePart(
  store: Store,
  task: StoredTask,
  edit: Edit,
  { clock, sequence, expiresAt, askedAfter }: RedriveFacts,
  parent?: ParentRecord,
): Promise<Part> {
  const resumesUndo = isUndoing(task.state);
  if (task.spec.parent && !parent && !resumesUndo) {
    throw new TaskHasParentError(task.spec.id, task.spec.parent.id);
  }
  const at = clock.now();
  const free = await requireFree(store, task.spec, at);
  const run = await runAgain(store, task.spec);
  const { id } = task.spec;
  const ended = currentState(task.spec, task.state);
  if (!isFinal(ended.state)) {
    throw new TaskNotEndedError(
      `Task ${id} is ${ended.state}; only a task that has ended can be retried. Nothing was changed.`,
    );
  }
  const dueAt = edit.dueAt !== undefined && edit.dueAt > at ? edit.dueAt : undefined;
  const next = {
    ...nextSpec(withOwnLimits(task.spec), edit, dueAt ?? at),
    ...(askedAfter && { askedAfter }),
  };
  const anew = beginsAnew(task, edit);
  if (resumesUndo && (anew || edit.from !== undefined || edit.rerun)) {
    throw new InvalidOptionsError(
      `Task ${id} could not undo its steps, and that comes first. Retry it without from, ` +
        "rerun and input; nothing was changed.",
    );
  }
  if (anew && !edit.dryRun) await forgetRun(store, clock, task);
  if (!anew) await cancelStepsIfRetryWaits(store, clock, task, edit);
  const removing = removingKey(id);
  const kept = ended.steps === 1 ? [anew ? keyPresent(removing) : keyAbsent(removing)] : [];
  if (ended.steps === 1 && !anew && (await store.get(removing))) throw new TaskNotFoundError(id);
  const own = { ...next, ...(parent && { parent }), ...(parent && expiresAt && { expiresAt }) };
  const planned = resumesUndo
    ? withoutDeadlines(own)
    : await runsAgain(store, task, own, edit, anew);
  const undo = resumesUndo ? UNDO.running : ended.undo && !anew ? UNDO.declared : 0;
  const place = { ...ownPosition(task.spec, ended), ...movedTo(edit), sequence };
  const state = waitingState(
    { ...nextCounts(ended, anew, undo), state: "pending", at, ...place },
    dueAt,
    at,
    edit.dated,
  );
  const { spec, ...left } = await inheritance(store, task, planned, state, edit);
  return move(task, state, {
    spec,
    guards: [...taskAsRead(task), ...kept, ...free, ...run.guards, ...left.guards],
    also: [
      ...deadlineWrites(spec, formOf(spec, state)),
      ...lastAttempt(task, ended),
      del(taskKey(id, "cancel")),
      ...(anew ? [del(removing)] : []),
      // Its remaining steps may start again.
      ...(ended.steps === 1 ? [del(overKey(id))] : []),
      ...run.writes,
      ...left.writes,
    ],
  });
}

/**
 * Steps that are not cancelled yet can start as soon as their workflow is retried. That is too
 * early if the workflow has to wait for its due time, or for a permit that covers its steps.
 *
 * @throws TaskNotEndedError (`TASK_NOT_ENDED`) when a step could still start after 10 s.
 */
export async function cancelStepsIfRetryWaits(
  store: Store,
  clock: Clock,
  task: StoredTask,
  { dryRun, dueAt }: Edit,
): Promise<void> {
  if (dryRun || task.state?.steps !== 1) return;
  const needsPermit = withOwnLimits(task.spec).limits?.some(({ kind }) => kind === "unfinished");
  if (!needsPermit && dueAt === undefined) return;
  const until = clock.monotonic() + WAIT_MS;
  for (;;) {
    const step = await cancelRemainingSteps(store, { clock }, task);
    if (step === undefined) return;
    if (clock.monotonic() >= until) {
      throw new TaskNotEndedError(
        `Task ${task.id} cannot run again yet, because its step ${step} is still being ` +
          "cancelled. Try again after that step has ended.",
      );
    }
    await clock.sleep(POLL_MS);
  }
}

/** The permits and calls that the last run has left at nodes, and the spec that uses them. */
async function inheritance(
  store: Store,
  task: StoredTask,
  next: SpecRecord,
  state: StateRecord,
  { from }: Edit,
): Promise<Part & { readonly spec: SpecRecord }> {
  const isSameInput = isDeepStrictEqual(next.input, task.spec.input);
  const marked = withInputSince(task, next);
  const { spec, guards, writes } = await inheritPermits(store, task, marked, isSameInput);
  const retriedAs = isSameInput && from === undefined ? editionOf(spec, state) : undefined;
  const calls = await lateCallsPart(store, task, retriedAs);
  return { spec, guards: [...guards, ...calls.guards], writes: [...writes, ...calls.writes] };
}

/** The spec of a task whose handler runs again, with the steps that it forgets. */
async function runsAgain(
  store: Store,
  task: StoredTask,
  { ending: _past, ...next }: SpecRecord,
  edit: Edit,
  anew: boolean,
): Promise<SpecRecord> {
  // A transaction may have committed even if no step is recorded.
  const isNew = anew || !isDeepStrictEqual(next.input, task.spec.input);
  const spec = isNew ? { ...next, newInputs: (next.newInputs ?? 0) + 1 } : next;
  if (!anew) return { ...spec, ...decideRetry(await readEndedRun(store, task), edit).spec };
  const {
    round: _round,
    forgot: _steps,
    retried: _kept,
    origin: _input,
    signalsRead: _count,
    ...first
  } = spec;
  return first;
}

/** The counts of the new generation; nothing of the old one counts against it. */
function nextCounts(
  { attempt, generation = 1, ...rest }: StateRecord,
  anew: boolean,
  undo: number,
) {
  const { logged = 0, steps = 0, told = 0, toldAt = 0, awakeMs = 0, accepted = 0, trace } = rest;
  const kept = {
    logged,
    accepted,
    ...((attempt > 0 || rest.firstAt) && firstStartOf(rest)),
    ...(anew ? { steps: 0 } : { steps, told, toldAt, awakeMs }),
    ...(trace === undefined ? undefined : { trace }),
  };
  return countsOf({ attempt, spent: attempt, generation: generation + 1, undo, ...kept });
}

/**
 * The spec of the next generation. Its total timeout starts afresh, `expiresAt` is removed, and of
 * its claims only `unique` stays.
 */
function nextSpec(spec: SpecRecord, edit: Edit, readyAt: number): SpecRecord {
  const { dueAt: _due, expiresAt: _expires, deadlineAt: _deadline, ...kept } = spec;
  const { throttle: _throttle, debounce: _debounce, requestRevision: _outdated, ...rest } = kept;
  const next = editedSpec(rest, edit);
  const { totalMs } = next;
  return totalMs === undefined ? next : { ...next, deadlineAt: readyAt + totalMs };
}

/** Records the last attempt, which until now only the state described. */
export function lastAttempt({ spec, attempts }: StoredTask, ended: StateRecord): Write[] {
  const { attempt, worker, takenAt, error } = ended;
  if (attempt === 0 || worker === undefined || takenAt === undefined) return [];
  if (attempts.at(-1)?.attempt === attempt) return [];
  return [attemptWrite(spec.id, ended, ended.at, outcomeOf(ended), error)];
}

function outcomeOf({ state, reason }: StateRecord): AttemptOutcome {
  if (state === "succeeded" || state === "cancelled") return state;
  return reason === "timeout" || reason === "worker-lost" ? reason : "failed";
}

/*
 * A workflow that is retried with another input starts from the beginning, because the results of
 * its steps belong to the old input. So its steps are removed first, as a sweeper would. If the
 * process dies halfway, the task stays ended, and only a retry with another input can run it again.
 */

/** Longest wait for steps that still run. */
const WAIT_MS = 10_000;
const POLL_MS = 100;

/** Whether the next run has to start without the steps of the last one. */
export function beginsAnew({ spec, state }: StoredTask, edit: Edit): boolean {
  return state?.steps === 1 && !isDeepStrictEqual(editedSpec(spec, edit).input, spec.input);
}

/**
 * Removes the steps of an ended task. Returns early if another process has changed the task.
 *
 * @throws TaskNotEndedError (`TASK_NOT_ENDED`) when one of its steps still runs after 10 s.
 */
async function forgetRun(store: Store, clock: Clock, task: StoredTask): Promise<void> {
  const { id, stateRevision } = task;
  const ended = { id, since: stateRevision, guards: taskAsRead(task) };
  const until = clock.monotonic() + WAIT_MS;
  while (!(await removeSteps(store, ended))) {
    const state = await store.get(taskKey(id, "state"));
    if (state?.modRevision !== stateRevision) return;
    if (clock.monotonic() >= until) {
      throw new TaskNotEndedError(
        `Steps of task ${id} are still running with its old input, so it cannot restart with a ` +
          "new one. Retry it after they have ended; nothing was changed.",
      );
    }
    await clock.sleep(POLL_MS);
  }
}

/*
 * Updates the schedule of a run that is retried.
 *
 * A schedule stores how its last runs ended, so that it need not read their tasks at every instant.
 * The commit that retries such a task removes its end from the schedule, so that the run counts as
 * running again.
 */

/** What the part that retries a task needs to update its schedule. */
interface ScheduledRun {
  readonly guards: readonly Guard[];
  readonly writes: readonly Write[];
}

/**
 * Reads the schedule of a task. Empty if the task has none, or the schedule has not stored its end.
 */
export async function runAgain(store: Store, { id, schedule }: SpecRecord): Promise<ScheduledRun> {
  const entry = schedule && (await store.get(scheduleKey(schedule.name)));
  const record = entry && withoutEnd(entry, id);
  if (!record) return { guards: [], writes: [] };
  const { key, modRevision } = entry;
  return { guards: [keyUnchanged(key, modRevision)], writes: [put(key, encodeRecord(record))] };
}

/**
 * Copies the record without the end of this run. The other fields are left as they are, because
 * only `schedule/` knows them.
 */
function withoutEnd(entry: Entry, id: string): object | undefined {
  const { v: _version, ...record } = (readOr(entry, decodeJson) ?? {}) as Record<string, unknown>;
  const runs: readonly { id?: unknown; end?: unknown }[] = Array.isArray(record.runs)
    ? record.runs
    : [];
  if (!runs.some((run) => run.id === id && run.end !== undefined)) return undefined;
  return { ...record, runs: runs.map((run) => (run.id === id ? { ...run, end: undefined } : run)) };
}
