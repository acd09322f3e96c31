/**
 * Builds the part that begins a new run of an ended task, for a manual `retry`, or a `restart` for
 * a signal from `signalOrStart`.
 *
 * `next-run.ts` computes the new spec and state. This file does the reads around that. Each of its
 * checks returns guards and writes, which are merged into one part. That is also guarded by the
 * spec and the state as they were read. So if several callers try, one succeeds, and the others
 * find that the task is no longer ended.
 *
 * Only `checkTasksBelow` commits anything here: it completes an earlier cancel of the task.
 */

import type { Clock } from "../../base/time/clock.ts";
import { del, keyAbsent, keyUnchanged, type Part, put, type Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { taskAsRead } from "../../task/changes/change.ts";
import { TaskNotFoundError } from "../../task/failure.ts";
import { deadlineWrites } from "../../task/indexes/deadline-entries.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { heldKey, parsePermitKey, semaphoreOf } from "../../task/keys/limit-keys.ts";
import { noUndoKey, removingKey } from "../../task/keys/step-keys.ts";
import { listHolds, type PermitHold } from "../../task/nodes/node-permits.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import { isBeingRemoved, type StoredTask } from "../../task/read/task-reader.ts";
import { currentState, editionOf, hasSteps, isUndoing } from "../../task/records/current.ts";
import type { AttemptOutcome } from "../../task/records/entry-records.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { stepEnded } from "../../task/removal/belongings.ts";
import { tasksAbove } from "../../task/steps/above.ts";
import { discardedSignals } from "../../task/steps/discarded-signals.ts";
import { isOtherInput } from "../moves/change-spec.ts";
import { requireKeyFree } from "../moves/claim-holder.ts";
import { claimAddition } from "../moves/claim-part.ts";
import { hasFailedBeforeDue } from "../moves/earlier-holders.ts";
import type { Edit } from "../moves/edit.ts";
import { move } from "../moves/move.ts";
import { terminateBelow } from "../moves/terminate.ts";
import { attemptWrite } from "../moves/wait-again.ts";
import { nextRunAfterHooks } from "./forgotten-hooks.ts";
import { EMPTY_PART, lateCallsPart } from "./late-calls.ts";
import { type NextRun, nextRun, nextRunWrites, type RunCause } from "./next-run.ts";
import { scheduleUpdatePart } from "./scheduled-run.ts";
import { hookRetryGuard, stopHooks } from "./stop-hooks.ts";

/** What the caller supplies for a new run. */
export interface BeginOptions {
  readonly clock: Clock;
  /** A fresh ULID, which gives the run its position in the queue. */
  readonly sequence: string;
  /** The part will not be committed. */
  readonly dryRun?: boolean | undefined;
  /** The hooks (tasks that run `onFailed`) of resolved steps; the same commit asks them to stop. */
  readonly stopping?: readonly string[];
  /** The id of the hook that asks for the new run, if one does; see `stop-hooks.ts`. */
  readonly byHook?: string | undefined;
}

/**
 * Builds the part that begins the next run. A unique task takes its key again.
 *
 * @throws TaskNotFoundError (`TASK_NOT_FOUND`) when the task's removal has begun.
 * @throws TaskNotUniqueError (`TASK_NOT_UNIQUE`) when another task has its `unique` key.
 */
export async function beginRun(
  store: Store,
  task: StoredTask,
  requestedCause: RunCause,
  { clock, sequence, dryRun, stopping = [], byHook }: BeginOptions,
): Promise<Part> {
  const cause = withKeptDueAt(task, requestedCause, clock.now());
  const { id, stateRevision } = task;
  const last = { ...task, state: currentState(task.spec, task.state) };
  const isWorkflow = hasSteps(last.state);
  const hasNewInput = cause.is === "retry" && isOtherInput(task.spec, cause.edit.input);
  const discardsAllSteps = hasNewInput && isWorkflow;
  const removalCheck = isWorkflow
    ? await checkNotRemoved(store, task, discardsAllSteps)
    : EMPTY_PART;
  // The task's `unique` key must be free, because the new run takes it again.
  const uniqueSpec = (cause.is === "restart" && cause.call) || task.spec;
  const keyGuards = await requireKeyFree(store, uniqueSpec, clock.now());
  // A new input discards the signals that are still unread.
  const unreadSignals = hasNewInput ? await discardedSignals(store, id, stateRevision) : [];
  const readsTasksBelow = isWorkflow && !dryRun;
  const { hasOpenSteps, ...noUndoCheck } = readsTasksBelow
    ? await checkTasksBelow(store, clock, task)
    : { ...EMPTY_PART, hasOpenSteps: false };
  // If this task is itself a hook, it may run again only while its task is still failed.
  const { hookOf } = task.spec;
  const hookCheck = hookOf ? await hookRetryGuard(store, task, hookOf.id) : EMPTY_PART;
  const stopped = await stopHooks(store, task, clock.now(), byHook);
  const hooks = [...stopping, ...stopped.open];
  const context = { at: clock.now(), hooks, sequence, hasOpenSteps, byHook };
  const run = readsTasksBelow
    ? await nextRunAfterHooks(store, last, cause, context)
    : nextRun(last, cause, context);
  const newSpec =
    unreadSignals.length > 0 ? { ...run.spec, signalsAfter: stateRevision } : run.spec;
  const { spec, ...nodePart } =
    cause.is === "retry"
      ? await inheritFromNodes(store, task, { ...run, spec: newSpec }, cause.edit, !hasNewInput)
      : { spec: newSpec, ...EMPTY_PART };
  const schedulePart = await scheduleUpdatePart(store, spec);
  const parts = [removalCheck, noUndoCheck, nodePart, hookCheck, stopped, schedulePart];
  return move(task, run.state, {
    spec,
    guards: [...taskAsRead(task), ...keyGuards, ...parts.flatMap(({ guards }) => guards)],
    also: [
      ...deadlineWrites(spec, formatOf(spec, run.state)),
      ...nextRunWrites(last, cause, run),
      ...lastAttempt(task, last.state),
      // A person has decided, so the new `unique` entry lists no earlier holders to wait for.
      ...(spec.replace ? claimAddition(spec, 0).writes : []),
      ...parts.flatMap(({ writes }) => writes),
    ],
  });
}

/**
 * Finds out whether a workflow has unfinished tasks below it, for which the new run must wait.
 *
 * A cancel without undos leaves a marker (`noUndoKey`) until all tasks and hooks below have been
 * ended. A new run that need not wait would invalidate the marker before the hooks are ended. So
 * they are ended here first, and the returned guard requires the marker to be gone.
 */
async function checkTasksBelow(
  store: Store,
  clock: Clock,
  { id }: StoredTask,
): Promise<Part & { readonly hasOpenSteps: boolean }> {
  let hasHooks = false;
  for await (const below of tasksBelow(store, id)) {
    if (!stepEnded(below)) return { ...EMPTY_PART, hasOpenSteps: true };
    hasHooks ||= below.task.state?.hooks !== undefined;
  }
  if (!hasHooks) return { ...EMPTY_PART, hasOpenSteps: false };
  await terminateBelow(store, clock, id);
  return { guards: [keyAbsent(noUndoKey(id))], writes: [], hasOpenSteps: false };
}

/**
 * The due time that a retry keeps: that of a task which was cancelled, or has failed, before that
 * time. `undefined` if it has come since, or if the retry gives another.
 */
export function keptDueAt(task: StoredTask, edit: Edit, now: number): number | undefined {
  if (edit.dueAt !== undefined) return undefined;
  if (hasFailedBeforeDue(task, now)) return task.spec.dueAt;
  const dueAt = task.state?.state === "cancelled" ? task.state.cancel?.dueAt : undefined;
  return dueAt !== undefined && dueAt > now ? dueAt : undefined;
}

function withKeptDueAt(task: StoredTask, cause: RunCause, now: number): RunCause {
  if (cause.is !== "retry") return cause;
  const dueAt = keptDueAt(task, cause.edit, now);
  return dueAt === undefined ? cause : { ...cause, edit: { ...cause.edit, dueAt, dated: true } };
}

/**
 * Returns a guard that the removal of the workflow has not begun, and throws if it has, because
 * some of its steps are gone then.
 *
 * compat(data): before 0.5.0, a retry with another input removed the steps first, under the same
 * `removing/` key. If that was interrupted, such a retry may be repeated, because it needs no step.
 */
async function checkNotRemoved(
  store: Store,
  task: StoredTask,
  discardsAllSteps: boolean,
): Promise<Part> {
  // A child whose undo has failed can be retried by itself, and is removed with its workflow.
  const [root = task.id] = isUndoing(task.state) ? tasksAbove(task.spec) : [];
  const key = removingKey(root);
  const begun = await store.get(key);
  if (!begun) return { guards: [keyAbsent(key)], writes: [] };
  if (!discardsAllSteps || isBeingRemoved(task)) throw new TaskNotFoundError(task.id);
  const progressUnchanged = keyUnchanged(taskKey(task.id, "progress"), task.progressRevision);
  return { guards: [progressUnchanged], writes: [del(key)] };
}

/**
 * What a retry takes over from the last run's calls at nodes: the permits that are still held, and
 * late results. It takes a late result only if it has the same input and no `from`.
 */
async function inheritFromNodes(
  store: Store,
  task: StoredTask,
  next: NextRun,
  edit: Edit,
  isSameInput: boolean,
) {
  const { spec, guards, writes } = await inheritPermits(store, task, next.spec, isSameInput);
  const retriedAs =
    isSameInput && edit.from === undefined ? editionOf(spec, next.state) : undefined;
  const calls = await lateCallsPart(store, task, retriedAs);
  return { spec, guards: [...guards, ...calls.guards], writes: [...writes, ...calls.writes] };
}

/** The write that adds the last attempt to the history; so far only the end state described it. */
export function lastAttempt({ spec, attempts, progress }: StoredTask, ended: StateRecord): Write[] {
  const { attempt, worker, takenAt, error } = ended;
  if (attempt === 0 || worker === undefined || takenAt === undefined) return [];
  if (attempts.at(-1)?.attempt === attempt) return [];
  const late = progress?.lateExit?.attempt === attempt ? { lateExit: progress.lateExit } : {};
  return [attemptWrite(spec.id, ended, ended.at, outcomeOf(ended), error, late)];
}

function outcomeOf({ state, reason }: StateRecord): AttemptOutcome {
  if (state === "succeeded" || state === "cancelled") return state;
  return reason === "timeout" || reason === "worker-lost" ? reason : "failed";
}

/**
 * A permit stays held after its attempt if a call at a node still needs it. This lets the next run
 * use such permits of its task, so that it does not wait for itself. Returns its spec, whose
 * `limits` lack the covered ones while `inherited` lists all, and the writes that mark the permits.
 *
 * The run inherits no permit that was taken for another input, or by an earlier task of this id.
 * Under a limit of one reboot at a time, it might otherwise take down a second node.
 */
async function inheritPermits(
  store: Store,
  task: StoredTask,
  next: SpecRecord,
  isSameInput: boolean,
): Promise<Part & { readonly spec: SpecRecord }> {
  const { limits = [], ...unlimited } = next;
  const holds = limits.length > 0 ? await listHolds(store, `${task.id}#`) : [];
  const inputSince = next.inputSince ?? task.createRevision;
  const covers = ({ record, revision }: PermitHold, limit: LimitRecord) =>
    isSameInput &&
    (record.since || revision) >= inputSince &&
    parsePermitKey(record.permit)?.semaphore === semaphoreOf(limit);
  const isUsed = (hold: PermitHold) => limits.some((limit) => covers(hold, limit));
  const uncovered = limits.filter((limit) => !holds.some((hold) => covers(hold, limit)));
  const changed = holds.filter((hold) => isUsed(hold) || hold.record.inherited);
  const inheritingSpec = {
    ...unlimited,
    ...(uncovered.length > 0 && { limits: uncovered }),
    inherited: limits,
  };
  return {
    spec: uncovered.length < limits.length ? inheritingSpec : next,
    guards: changed.map(({ record, revision }) => keyUnchanged(heldKey(record), revision)),
    writes: changed.map((hold) => {
      const record = { ...hold.record, inherited: isUsed(hold) ? 1 : undefined };
      return put(heldKey(record), encodeRecord(record));
    }),
  };
}
