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

/** The facts that {@link rescuePart} needs. */
export interface RescueFacts {
  readonly at: number;
  /** The worker that rescues. */
  readonly by: string;
  readonly failedMs: number;
  /** Holds while the task's worker is gone, or is the one that rescues. */
  readonly from: Guard;
  /** The tasks that the vanished worker held. */
  readonly remains: Remains;
  /** The parent, if the task is a step. */
  readonly parent?: ParentSeen | undefined;
  /** The lost attempt has recorded a step, so earlier losses no longer count. */
  readonly hasProgressed?: boolean;
  /** The rescuer has just seen an outage of the store, which explains the loss of the worker. */
  readonly isAfterOutage?: boolean;
  /** The store has seeds, so a hook gets one; see `task/steps/seeds.ts`. */
  readonly seeds?: boolean;
}

/**
 * Returns the running task of a vanished worker to its old position in the queue, or ends it: as
 * failed if it is blamed for the loss of its workers ({@link blameFor}) or must not begin again, as
 * cancelled if that was requested.
 *
 * It applies if the worker is gone, the task still runs under it, and no cancellation was requested
 * or answered meanwhile. Any number of rescuers may try.
 */
export function rescuePart(
  stateEntry: Pick<Entry, "key" | "modRevision">,
  state: StateRecord,
  { spec, cancel, attempts }: Pick<StoredTask, "spec" | "cancel" | "attempts">,
  facts: RescueFacts,
): { part: Part; state: "pending" | "failed" | "cancelled" } {
  const from = state.worker as string;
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
  const ends = (as: "failed" | "cancelled") => (undoesFirst(state, as) ? "pending" : as);
  if (cancel) {
    const ending = { ...changes, cancel: cancelFacts(cancel) };
    const final = toEnded(state, "cancelled", at, failedMs, ending);
    const also = acknowledgeWrites(spec.id, from);
    return {
      part: movePart(spec, state, final, { guards, also, parent, seeds }),
      state: ends("cancelled"),
    };
  }
  if ((guilty && !facts.isAfterOutage) || state.began) {
    const error = state.began
      ? outcomeUnknown(spec, `its worker ${from} was lost`)
      : workerLost([...losses.map(({ worker }) => worker), from], lost);
    const failing = { ...changes, error, reason: "worker-lost" } as const;
    const final = toEnded(state, "failed", at, failedMs, failing);
    return { part: movePart(spec, state, final, { guards, parent, seeds }), state: ends("failed") };
  }
  const position = { ...positionOf(spec, state), reserved: state.reserved };
  const pending = toPending(state, at, { ...changes, ...position });
  const outcome = facts.remains.stopping ? "shutdown" : "worker-lost";
  const also = [attemptWrite(spec.id, state, facts.at, outcome)];
  return { part: movePart(spec, state, pending, { guards, also }), state: "pending" };
}

/**
 * The lost attempts that still count. Because clocks differ, one that seems to lie in the future
 * counts like one that is equally long ago.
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

/** The failure of a task with `atMostOnce` that was cut off; see {@link OutcomeUnknownError}. */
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
 * Records that a live worker was told to stop. If it is killed before it has returned all its
 * tasks, its rescuer returns them without blame.
 */
export function stoppingPart(worker: string, alive: Guard): Part {
  const key = stoppingKey(worker);
  return { guards: [alive], writes: [put(key, encodeRecord(NO_TASKS))], witness: key };
}

/** Records that a worker's process exits without revoking its lease; see {@link Remains}. */
export function exitedPart(worker: string, alive: Guard): Part {
  return { guards: [alive], writes: [put(exitedKey(worker), encodeRecord(NO_TASKS))] };
}

/**
 * Records, when an unhandled error ends a worker's process, which task caused it: one of this
 * worker, or of another worker in the process. The other tasks are returned without blame.
 */
export function strayPart(
  worker: string,
  { id, position, state }: Pick<Attempt, "id" | "position" | "state">,
  alive: Guard,
): Part {
  const queues = state.worker === worker ? { [position.queue]: [id] } : {};
  return { guards: [alive], writes: [put(strayKey(worker), encodeRecord({ queues }))] };
}

/** Deletes the list of one batch of a vanished worker, once none of its tasks runs any more. */
export function forgetInFlightPart(key: string, worker: string): Part {
  return { guards: [keyAbsent(workerKey(worker))], writes: [del(key)] };
}

/** The known facts of a task whose spec is missing or damaged. */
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
