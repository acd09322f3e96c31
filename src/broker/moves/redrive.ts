/**
 * Runs ended tasks again, as a new generation with the same id.
 *
 * One part, guarded by the spec and the state as they were read, puts the task at the end of its
 * queue. Its attempts, its total timeout and its count of lost workers start afresh; attempt
 * numbers go on, and the records of earlier attempts stay. If several callers retry a task, one
 * succeeds, and the others find that it has not ended. A workflow keeps its steps, unless it gets
 * another input; see `begin-anew.ts`. A unique task takes its key again, if no other task has it. A
 * cancellation that came too late for the old generation does not affect the new one.
 */
import type { Clock } from "../../base/clock.ts";
import { del, keyAbsent, keyPresent, type Part, type Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { taskAsRead } from "../../task/change.ts";
import { currentState } from "../../task/current.ts";
import { deadlineWrites } from "../../task/deadline-entries.ts";
import { TaskHasParentError, TaskNotEndedError, TaskNotFoundError } from "../../task/failure.ts";
import { formOf } from "../../task/form.ts";
import { taskKey } from "../../task/keyspace.ts";
import { positionOf } from "../../task/position.ts";
import {
  type AttemptOutcome,
  countsOf,
  type ParentRecord,
  type SpecRecord,
  type StateRecord,
} from "../../task/records.ts";
import { isFinal } from "../../task/state.ts";
import { overKey, removingKey } from "../../task/step-keys.ts";
import type { StoredTask } from "../../task/task-reader.ts";
import { beginsAnew, forgetRun } from "./begin-anew.ts";
import { requireFree } from "./claim-holder.ts";
import { type Edit, editedSpec, movedTo } from "./edit.ts";
import { move } from "./move.ts";
import { waitingState } from "./next-state.ts";
import { runAgain } from "./scheduled-run.ts";
import { attemptWrite } from "./wait-again.ts";

/** The clock and the place of the new generation. */
export interface RedriveFacts {
  readonly clock: Clock;
  /** A fresh ULID: its place in the queue. */
  readonly sequence: string;
  /** For a step: the expiry that its workflow gives it now. */
  readonly expiresAt?: number | undefined;
}

/**
 * Builds the part that runs an ended task again. Reads the holder of its unique key, and its
 * schedule if it is a scheduled run.
 *
 * @throws TaskHasParentError (`TASK_HAS_PARENT`) when it is a step, unless its parent retries it.
 * @throws TaskNotUniqueError (`TASK_NOT_UNIQUE`) when another task has its `unique` key.
 * @throws TaskNotEndedError (`TASK_NOT_ENDED`) when it waits or runs.
 * @throws TaskNotFoundError (`TASK_NOT_FOUND`) when its removal has begun.
 */
export async function redrivePart(
  store: Store,
  task: StoredTask,
  edit: Edit,
  { clock, sequence, expiresAt }: RedriveFacts,
  parent?: ParentRecord,
): Promise<Part> {
  if (task.spec.parent && !parent) throw new TaskHasParentError(task.spec.id, task.spec.parent.id);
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
  const next = nextSpec(task.spec, edit, dueAt ?? at);
  const anew = beginsAnew(task, next);
  if (anew) await forgetRun(store, clock, task);
  const removing = removingKey(id);
  const kept = ended.steps === 1 ? [anew ? keyPresent(removing) : keyAbsent(removing)] : [];
  if (ended.steps === 1 && !anew && (await store.get(removing))) throw new TaskNotFoundError(id);
  const spec = parent ? { ...next, parent, ...(expiresAt && { expiresAt }) } : next;
  const place = { ...positionOf(task.spec, ended), ...movedTo(edit), sequence };
  const state = waitingState(
    { ...nextCounts(ended, anew), state: "pending", at, ...place },
    dueAt,
    at,
    edit.dated,
  );
  return move(task, state, {
    spec,
    guards: [...taskAsRead(task), ...kept, ...free, ...run.guards],
    also: [
      ...deadlineWrites(spec, formOf(spec, state)),
      ...lastAttempt(task, ended),
      del(taskKey(id, "cancel")),
      ...(anew ? [del(removing)] : []),
      // Its remaining steps may start again.
      ...(ended.steps === 1 ? [del(overKey(id))] : []),
      ...run.writes,
    ],
  });
}

/** The counts of the new generation; nothing of the old one counts against it. */
function nextCounts({ attempt, generation = 1, ...rest }: StateRecord, anew: boolean) {
  const { logged = 0, steps = 0, told = 0, toldAt = 0, awakeMs = 0, accepted = 0, trace } = rest;
  const kept = {
    logged,
    accepted,
    ...(anew ? { steps: 0 } : { steps, told, toldAt, awakeMs }),
    ...(trace === undefined ? undefined : { trace }),
  };
  return countsOf({ attempt, spent: attempt, generation: generation + 1, ...kept });
}

/**
 * The spec of the next generation. Its total timeout starts afresh, `expiresAt` is removed, and of
 * its claims only `unique` stays.
 */
function nextSpec(spec: SpecRecord, edit: Edit, readyAt: number): SpecRecord {
  const { dueAt: _due, expiresAt: _expires, deadlineAt: _deadline, ...kept } = spec;
  const { throttle: _throttle, debounce: _debounce, ...rest } = kept;
  const next = editedSpec(rest, edit);
  const { totalMs } = next;
  return totalMs === undefined ? next : { ...next, deadlineAt: readyAt + totalMs };
}

/** Records the last attempt, which until now only the state described. */
function lastAttempt({ spec, attempts }: StoredTask, ended: StateRecord): Write[] {
  const { attempt, worker, takenAt, error } = ended;
  if (attempt === 0 || worker === undefined || takenAt === undefined) return [];
  if (attempts.at(-1)?.attempt === attempt) return [];
  return [attemptWrite(spec.id, ended, ended.at, outcomeOf(ended), error)];
}

function outcomeOf({ state, reason }: StateRecord): AttemptOutcome {
  if (state === "succeeded" || state === "cancelled") return state;
  return reason === "timeout" || reason === "worker-lost" ? reason : "failed";
}
