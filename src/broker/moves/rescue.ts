/**
 * Builds the parts for the *rescue* of a task whose worker has died: {@link rescuePart} requeues
 * the task, or ends it if it must not run again. `task-rescue.ts` commits them.
 *
 * A task that keeps killing its workers must finally fail, so each loss may count against it
 * (`suspects.ts`). So that no other task is blamed, a worker records why it ends, if it can:
 * {@link stoppingPart}, {@link exitedPart} and {@link unhandledErrorPart}. Their guard `alive`
 * holds while the worker is registered. These records are read with the worker's in-flight lists,
 * which name the tasks that it has taken. So they have the form of such a list, which is empty
 * (`EMPTY_IN_FLIGHT_LIST`) unless it names the task to blame.
 */

import {
  del,
  type Guard,
  keyAbsent,
  keyPresent,
  type Part,
  put,
  type Write,
} from "../../store/part.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import {
  failureOf,
  OutcomeUnknownError,
  type TaskFailure,
  type TaskInTree,
} from "../../task/failure.ts";
import { taskKey, workerKey } from "../../task/keys/keyspace.ts";
import { DEFAULT_PRIORITY, DEFAULT_QUEUE } from "../../task/keys/names.ts";
import {
  EMPTY_IN_FLIGHT_LIST,
  exitedKey,
  overtakenKey,
  stoppingKey,
  unhandledErrorKey,
} from "../../task/processes/stopping-key.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasBegunInLayer, hasSteps, lossesOf } from "../../task/records/current.ts";
import { afterLoss } from "../../task/records/next-counts.ts";
import { type Changes, toEnded, toPending } from "../../task/records/next-state.ts";
import { positionOf } from "../../task/records/position.ts";
import { type AttemptRecord, encodeRecord, type SpecSummary } from "../../task/records/records.ts";
import type { EndedState, StateRecord } from "../../task/records/state-record.ts";
import { undoesFirst } from "./begin-undo.ts";
import { cancelFacts } from "./cancel-facts.ts";
import { cancelRequestDeletes } from "./finish.ts";
import { movePart } from "./move.ts";
import type { ParentSnapshot } from "./parent-update.ts";
import { type Beside, blameFor, type WorkerEnd } from "./suspects.ts";
import { attemptWrite } from "./wait-again.ts";

/** How long the loss of a worker counts against the tasks that it ran. */
const LOSS_COUNTS_MS = 86_400_000;

/** What is the same for all tasks that are rescued from one worker. */
export interface RescueScope {
  /** The id of the process that rescues. */
  readonly by: string;
  readonly workerEnd: WorkerEnd;
  /** The rescuer has just seen an outage of the store, which explains the loss of the worker. */
  readonly isAfterOutage?: boolean;
}

/** What the rescue of one task needs besides its records. */
interface RescueContext {
  readonly at: number;
  /** How long the task is retained if the rescue ends it. */
  readonly failedMs: number;
  /** They hold while the task may be taken from its worker, and its state is unchanged. */
  readonly guards: readonly Guard[];
  readonly parent?: ParentSnapshot | undefined;
  /** The lost attempt has recorded a step, so earlier losses no longer count. */
  readonly hasProgressed?: boolean;
  /** Whether an `onFailed` hook that the rescue creates gets a seed; see `hook.ts`. */
  readonly seeds?: boolean;
}

/** The part that rescues a task, and the state to which it leads. */
export interface RescuePart {
  readonly part: Part;
  readonly state: "pending" | "failed" | "cancelled";
}

/**
 * Builds the rescue of a task in the running `state`. The first case applies:
 *
 * 1. A cancel was requested: the task is cancelled.
 * 2. It has begun under `atMostOnce` (`state.began`): it fails, because its outcome is unknown.
 *    The job of a layer only gets that error in its history, so that the layer ends it by its own
 *    rules. One with steps fails here, because the layer could not replay them without going on.
 * 3. It is blamed for killing its workers, and no outage explains the loss: it fails.
 * 4. Otherwise it returns to its old position in the queue.
 */
export function rescuePart(
  { spec, cancel, attempts }: StoredTask,
  state: StateRecord,
  { by, workerEnd, isAfterOutage }: RescueScope,
  context: RescueContext,
): RescuePart {
  const lostWorker = state.worker as string;
  const { at, failedMs, parent, seeds, hasProgressed } = context;
  const earlierLosses = hasProgressed ? [] : countedLosses(state, attempts, at);
  const timesStartedLast = hasProgressed ? 0 : (state.accused ?? 0);
  const blame = blameFor(spec.id, { losses: earlierLosses.length, timesStartedLast }, workerEnd);
  const changes = {
    ...afterLoss(state, blame.losses),
    ...((blame.timesStartedLast > 0 || state.accused) && { accused: blame.timesStartedLast }),
    // The next attempt has a start time of its own.
    ...(state.attemptAt && { attemptAt: 0 }),
    // Only the lost worker knew whether the attempt wrote a log, so this assumes that it did.
    logged: 1,
    by,
  };
  const cancelKey = taskKey(spec.id, "cancel");
  const guards = [...context.guards, cancel ? keyPresent(cancelKey) : keyAbsent(cancelKey)];
  const endAs = (to: "failed" | "cancelled", cause: Changes<EndedState>, writes: Write[] = []) => {
    const final = toEnded(state, to, at, failedMs, { ...changes, ...cause });
    const part = movePart(spec, state, final, { guards, also: writes, parent, seeds });
    // A workflow with steps to undo becomes pending first, and ends after its undos.
    return { part, state: undoesFirst(state, to) ? "pending" : to } as const;
  };

  if (cancel) {
    const cancelDeletes = cancelRequestDeletes(spec.id, lostWorker);
    return endAs("cancelled", { cancel: cancelFacts(cancel) }, cancelDeletes);
  }
  const cutOff = hasBegunInLayer(spec, state) ? jobCutOff(lostWorker) : undefined;
  if (state.began && (!cutOff || hasSteps(state))) {
    const error = cutOff ?? outcomeUnknown(spec, `its worker ${lostWorker} was lost`);
    return endAs("failed", { error, reason: "worker-lost" });
  }
  if (blame.mustFail && !isAfterOutage) {
    const workers = [...earlierLosses.map(({ worker }) => worker), lostWorker];
    return endAs("failed", { error: workerLost(workers, blame.losses), reason: "worker-lost" });
  }
  const position = positionOf(spec, state);
  const pending = toPending(state, at, { ...changes, ...position, reserved: state.reserved });
  const outcome = workerEnd.wasStopping && !cutOff ? "shutdown" : "worker-lost";
  const history = attemptWrite(spec.id, state, at, outcome, cutOff);
  return { part: movePart(spec, state, pending, { guards, also: [history] }), state: "pending" };
}

/**
 * The records of the lost attempts that still count against the task: the last `lossesOf(state)` of
 * them, unless they are too old. Clocks differ, so the age is taken as an absolute value.
 */
function countedLosses(
  state: StateRecord,
  attempts: readonly AttemptRecord[],
  now: number,
): readonly AttemptRecord[] {
  const losses = attempts.filter(({ outcome }) => outcome === "worker-lost");
  return losses
    .slice(Math.max(0, losses.length - lossesOf(state)))
    .filter(({ endedAt }) => Math.abs(now - endedAt) < LOSS_COUNTS_MS);
}

/** The error of a task with `atMostOnce` that was interrupted; see {@link OutcomeUnknownError}. */
export function outcomeUnknown(task: TaskInTree, why: string): TaskFailure {
  const { stack: _ours, ...failure } = failureOf(new OutcomeUnknownError(task, why));
  return failure;
}

function jobCutOff(worker: string): TaskFailure {
  return {
    name: "OutcomeUnknownError",
    code: "OUTCOME_UNKNOWN",
    message: `The job had already started when its worker ${worker} was lost.`,
  };
}

function workerLost(workers: readonly string[], lost: number): TaskFailure {
  return {
    name: "WorkerLostError",
    code: "WORKER_LOST",
    message:
      `${lost} workers were lost while running this task, most recently: ` +
      `${workers.join(", ")}. It will not be retried, because it may be crashing them.`,
  };
}

/**
 * Records that a live worker was told to stop. If it is killed before it has requeued all its
 * tasks, its rescuer requeues them without blame.
 */
export function stoppingPart(worker: string, alive: Guard): Part {
  const key = stoppingKey(worker);
  return { guards: [alive], writes: [put(key, encodeRecord(EMPTY_IN_FLIGHT_LIST))], witness: key };
}

/** Records that a worker's process exits without revoking its lease. */
export function exitedPart(worker: string, alive: Guard): Part {
  return { guards: [alive], writes: [put(exitedKey(worker), encodeRecord(EMPTY_IN_FLIGHT_LIST))] };
}

/** Records what another worker of the process takes after this worker's `batch`. */
export function overtakenPart(
  worker: string,
  { batch, by }: { readonly batch: number; readonly by: Beside },
  alive: Guard,
): Part {
  const record = encodeRecord({ ...EMPTY_IN_FLIGHT_LIST, batch, beside: by });
  return { guards: [alive], writes: [put(overtakenKey(worker), record)] };
}

/**
 * Records which task's unhandled error is ending the worker's process, so that only this task is
 * blamed. If it belongs to another worker in the same process, the record names no task.
 */
export function unhandledErrorPart(
  worker: string,
  { id, position, state }: Pick<Attempt, "id" | "position" | "state">,
  alive: Guard,
): Part {
  const queues = state.worker === worker ? { [position.queue]: [id] } : {};
  return { guards: [alive], writes: [put(unhandledErrorKey(worker), encodeRecord({ queues }))] };
}

/** Deletes a dead worker's list of the tasks of one batch, once none of them runs any more. */
export function deleteInFlightPart(key: string, worker: string): Part {
  return { guards: [keyAbsent(workerKey(worker))], writes: [del(key)] };
}

/** A stand-in for a spec that is missing or damaged, with the fields that index entries need. */
export function unknownTask(id: string, state: StateRecord): SpecSummary {
  const { queue = DEFAULT_QUEUE, priority = DEFAULT_PRIORITY } = state;
  return { id, name: "unknown", queue, priority };
}

/** Fails a task whose spec is missing or damaged, so that it does not wait or run for ever. */
export function damagedSpecPart(
  id: string,
  state: StateRecord,
  { at, failedMs, guards }: RescueContext,
  changes?: Changes<EndedState>,
): Part {
  const message = `The record ${taskKey(id, "spec")} is missing or damaged.`;
  const error = { name: "RecordMalformedError", code: "RECORD_MALFORMED", message };
  const failed = toEnded(state, "failed", at, failedMs, { ...changes, error, reason: "invalid" });
  return movePart(unknownTask(id, state), state, failed, { guards });
}
