/**
 * Builds the transactions for the *rescue* of a task whose worker has died: {@link rescuePart}
 * requeues the task, or ends it if it must not run again. `task-rescue.ts` commits them.
 *
 * A task that keeps killing its workers must finally fail, so each loss may count against it
 * (`suspects.ts`). To keep innocent tasks from being blamed, a worker records why it ends, if it
 * can: {@link stoppingPart}, {@link exitedPart} and {@link strayPart}. Their guard `alive` holds
 * while the worker is registered.
 *
 * A `Part` is one conditional transaction: writes that apply only if all of its guards hold. A
 * `witness` is a key whose value shows, after a lost response, whether the part was applied.
 */

import {
  del,
  type Guard,
  keyAbsent,
  keyPresent,
  keyUnchanged,
  type Part,
  put,
} from "../../store/part.ts";
import type { Entry } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import {
  failureOf,
  OutcomeUnknownError,
  type TaskFailure,
  type TaskInTree,
} from "../../task/failure.ts";
import { taskKey, workerKey } from "../../task/keys/keyspace.ts";
import { DEFAULT_PRIORITY, DEFAULT_QUEUE } from "../../task/keys/names.ts";
import { exitedKey, NO_TASKS, stoppingKey, strayKey } from "../../task/processes/stopping-key.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { lossesOf } from "../../task/records/current.ts";
import { afterLoss } from "../../task/records/next-counts.ts";
import { toEnded, toPending } from "../../task/records/next-state.ts";
import { positionOf } from "../../task/records/position.ts";
import { type AttemptRecord, encodeRecord, type SpecSummary } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { undoesFirst } from "./begin-undo.ts";
import { cancelFacts } from "./cancel-facts.ts";
import { acknowledgeWrites } from "./finish.ts";
import { movePart } from "./move.ts";
import type { ParentSeen } from "./parent-update.ts";
import { blameFor, type Remains } from "./suspects.ts";
import { attemptWrite } from "./wait-again.ts";

/** How long the loss of a worker counts against the tasks that it ran. */
export const LOSS_COUNTS_MS = 86_400_000;

/** What {@link rescuePart} needs to know besides the task. */
export interface RescueFacts {
  /** The time of the rescue. */
  readonly at: number;
  /** The worker that rescues. */
  readonly by: string;
  /** How long the task is retained if the rescue ends it. */
  readonly failedMs: number;
  /** A guard that holds while the task's worker is gone, or is itself the rescuer. */
  readonly from: Guard;
  /** The tasks that the dead worker held and how it ended, from which the blame is assigned. */
  readonly remains: Remains;
  /** The parent, if the task is a step. */
  readonly parent?: ParentSeen | undefined;
  /** The lost attempt has recorded a step, so earlier losses no longer count. */
  readonly hasProgressed?: boolean;
  /** The rescuer has just seen an outage of the store, which explains the loss of the worker. */
  readonly isAfterOutage?: boolean;
  /** The store's layout supports seeds for idempotency keys, so an `onFailed` hook gets one. */
  readonly seeds?: boolean;
}

/**
 * Builds the rescue of a running task, and says which state it leads to. The first case applies:
 *
 * 1. A cancel was requested: the task is cancelled.
 * 2. It has begun under `atMostOnce` (`state.began`), or is found guilty of killing its workers
 *    ({@link blameFor}) and no outage explains the loss: it fails.
 * 3. Otherwise it returns to its old position in the queue.
 *
 * The part applies if the worker is gone, the task still runs under it, and no cancellation was
 * requested or answered meanwhile. So any number of rescuers may try.
 */
export function rescuePart(
  stateEntry: Pick<Entry, "key" | "modRevision">,
  state: StateRecord,
  { spec, cancel, attempts }: Pick<StoredTask, "spec" | "cancel" | "attempts">,
  facts: RescueFacts,
): { part: Part; state: "pending" | "failed" | "cancelled" } {
  const lostWorker = state.worker as string;
  const { at, failedMs, parent, seeds, hasProgressed = false } = facts;
  const losses = hasProgressed ? [] : countedLosses(state, attempts, facts.at);
  const { lost, accused, guilty } = blameFor(
    spec.id,
    { lost: losses.length, accused: hasProgressed ? 0 : (state.accused ?? 0) },
    facts.remains,
  );
  // Only the lost worker knew whether the attempt wrote a log, so this assumes that it did.
  const changes = {
    ...afterLoss(state, lost),
    ...((accused > 0 || state.accused) && { accused }),
    ...(state.attemptAt && { attemptAt: 0 }),
    logged: 1,
    by: facts.by,
  };
  const cancelKey = taskKey(spec.id, "cancel");
  const guards = [
    facts.from,
    keyUnchanged(stateEntry.key, stateEntry.modRevision),
    cancel ? keyPresent(cancelKey) : keyAbsent(cancelKey),
  ];
  // A workflow with steps to undo becomes pending first, and ends after its undos.
  const nextState = (as: "failed" | "cancelled") => (undoesFirst(state, as) ? "pending" : as);
  if (cancel) {
    const ending = { ...changes, cancel: cancelFacts(cancel) };
    const final = toEnded(state, "cancelled", at, failedMs, ending);
    const also = acknowledgeWrites(spec.id, lostWorker);
    return {
      part: movePart(spec, state, final, { guards, also, parent, seeds }),
      state: nextState("cancelled"),
    };
  }
  if ((guilty && !facts.isAfterOutage) || state.began) {
    const error = state.began
      ? outcomeUnknown(spec, `its worker ${lostWorker} was lost`)
      : workerLost([...losses.map(({ worker }) => worker), lostWorker], lost);
    const failing = { ...changes, error, reason: "worker-lost" } as const;
    const final = toEnded(state, "failed", at, failedMs, failing);
    return {
      part: movePart(spec, state, final, { guards, parent, seeds }),
      state: nextState("failed"),
    };
  }
  const position = { ...positionOf(spec, state), reserved: state.reserved };
  const pending = toPending(state, at, { ...changes, ...position });
  const outcome = facts.remains.stopping ? "shutdown" : "worker-lost";
  const also = [attemptWrite(spec.id, state, facts.at, outcome)];
  return { part: movePart(spec, state, pending, { guards, also }), state: "pending" };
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
  return { guards: [alive], writes: [put(key, encodeRecord(NO_TASKS))], witness: key };
}

/** Records that a worker's process exits without revoking its lease; see {@link Remains.exited}. */
export function exitedPart(worker: string, alive: Guard): Part {
  return { guards: [alive], writes: [put(exitedKey(worker), encodeRecord(NO_TASKS))] };
}

/**
 * Records which task's unhandled error is ending the worker's process, so that only this task is
 * blamed. If it belongs to another worker in the same process, the record names no task.
 */
export function strayPart(
  worker: string,
  { id, position, state }: Pick<Attempt, "id" | "position" | "state">,
  alive: Guard,
): Part {
  const queues = state.worker === worker ? { [position.queue]: [id] } : {};
  return { guards: [alive], writes: [put(strayKey(worker), encodeRecord({ queues }))] };
}

/** Deletes a dead worker's list of the tasks of one batch, once none of them runs any more. */
export function forgetInFlightPart(key: string, worker: string): Part {
  return { guards: [keyAbsent(workerKey(worker))], writes: [del(key)] };
}

/** A stand-in for a spec that is missing or damaged, with the fields that index entries need. */
export function unknownTask(id: string, state: StateRecord): SpecSummary {
  const { queue = DEFAULT_QUEUE, priority = DEFAULT_PRIORITY } = state;
  return { id, name: "unknown", queue, priority };
}

/** The error of a task that fails because its spec is unreadable. */
export function specDamaged(id: string): TaskFailure {
  return {
    name: "RecordMalformedError",
    code: "RECORD_MALFORMED",
    message: `The record ${taskKey(id, "spec")} is missing or damaged.`,
  };
}

/** Fails a running task whose spec is missing or damaged, so that it does not run for ever. */
export function orphanPart(
  stateEntry: Pick<Entry, "key" | "modRevision">,
  id: string,
  state: StateRecord,
  facts: RescueFacts,
): Part {
  const failing = { logged: 1, error: specDamaged(id), reason: "invalid" } as const;
  const failed = toEnded(state, "failed", facts.at, facts.failedMs, failing);
  const guards = [facts.from, keyUnchanged(stateEntry.key, stateEntry.modRevision)];
  return movePart(unknownTask(id, state), state, failed, { guards });
}
