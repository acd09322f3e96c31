/**
 * Cancels tasks. `cancelTask` is the entry point.
 *
 * A waiting task ends at once: its state becomes `cancelled`, and it leaves its queue. A workflow
 * with steps to undo first returns to its queue to undo them; with `undo: false`, `terminate.ts`
 * ends it by force instead.
 *
 * Without that option, a running task is only asked to stop. The commit writes a request beside its
 * state, a message to its worker, and a deadline for the Beat, in case the handler does not stop
 * within the grace period. The state itself stays unchanged, so the attempt can still write, and if
 * the handler finishes first, its outcome counts. Once the request exists, the task never waits
 * again, because every commit that would make it wait requires that there is no request.
 *
 * If the caller dies before the commit, nothing was requested; after it, the request stands. If the
 * worker dies, the process that cleans up after it finds the request, and ends the task as
 * cancelled. If the Beat dies, the next one finds the deadline.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { InvalidOptionsError, isEtaskError } from "../../base/errors.ts";
import { durationMs } from "../../base/time/duration.ts";
import { requireBoolean, requireKnownKeys, requireText } from "../../base/values/options.ts";
import type { Extras } from "../../store/extras.ts";
import { keyAbsent, keyPresent, keyUnchanged, type Part, put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { actOnTask } from "../../task/changes/actions.ts";
import { changeTask, type Decision, stateAsRead } from "../../task/changes/change.ts";
import type { CancelOptions, CancelReceipt } from "../../task/define/control.ts";
import { TaskNotFoundError } from "../../task/failure.ts";
import { deadlineWrite } from "../../task/indexes/deadline-entries.ts";
import { signalKey, taskKey } from "../../task/keys/keyspace.ts";
import { requireId } from "../../task/keys/names.ts";
import { usesSeeds } from "../../task/processes/known-layout.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState, isUndoing } from "../../task/records/current.ts";
import { toEnded } from "../../task/records/next-state.ts";
import { type CancelDetails, type CancelRecord, encodeRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { UNDOS_GIVEN_UP, waitsForKey } from "../../task/steps/paused.ts";
import { cancelsSteps } from "../../task/steps/undo.ts";
import { holdingPermits } from "../limits/held-permits.ts";
import { undoesFirst } from "./begin-undo.ts";
import { withChosenDueAt } from "./cancel-facts.ts";
import { withPublishedHook } from "./hook.ts";
import { move } from "./move.ts";
import { type ParentSnapshot, readParent } from "./parent-update.ts";
import { releaseSuccessor } from "./release-successor.ts";
import { readTaskRetention } from "./retention.ts";
import { terminateBelow, terminatePart } from "./terminate.ts";

const GRACE_MS_DEFAULT = 10_000;
const GRACE_MS_MAX = 86_400_000;

const REASON_LENGTH_MAX = 500;
const BY_LENGTH_MAX = 100;

type Author = { reason?: string; by?: string };
type Answer = Omit<CancelReceipt, "revision">;

/** A decision that changes the task. */
type Change = Decision<Answer> & { readonly part: Part };

/**
 * Cancels a waiting task, or asks the worker of a running one to stop it.
 *
 * `isMeant` lets the caller check that the task with this id is the intended one. If it returns
 * false, the task counts as missing, even if it was created between the read and the commit.
 * `isFromUser` is false if etask itself cancels. `extras` are the caller's additions to the commit.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) before anything is written.
 * @throws TaskNotFoundError (`TASK_NOT_FOUND`) when there is no such task.
 */
export async function cancelTask(
  store: Store,
  { clock, extras }: Pick<Runtime, "clock"> & { readonly extras?: Extras | undefined },
  id: string,
  options: CancelOptions = {},
  isMeant: (task: StoredTask) => boolean = () => true,
  isFromUser = false,
): Promise<CancelReceipt> {
  const { graceMs, author } = resolveCancel(options);
  const skipsUndos = options.undo === false;
  let lastRead: StoredTask | undefined;
  const decide = async (task: StoredTask): Promise<Decision<Answer>> => {
    if (!isMeant(task)) throw new TaskNotFoundError(id);
    lastRead = task;
    const cancel = { ...author, at: clock.now() };
    const decision = skipsUndos
      ? await decideTerminate(store, task, { ...cancel, graceMs })
      : await decideCancel(store, task, cancel, graceMs);
    // With `confirm`, an answer that needs no commit, such as "ended", never rests on a stale read.
    return { ...decision, extras, confirm: isFromUser };
  };
  // An action enters the task's audit trail if it has an author, which only a user gives it.
  const action = { action: "cancel", at: clock.now(), ...(isFromUser && author) } as const;
  const { answer, revision } = await actOnTask(store, requireId(id), action, decide, options);
  if (skipsUndos && lastRead) {
    await terminateBelow(store, clock, id).catch(leaveToBeat);
    // A task with `unique.replace` may be waiting for this task's handler to stop. If this task had
    // ended before, to end that wait is the whole point of the call, so an error must be thrown.
    if (answer.outcome === "ended") await releaseSuccessor(store, lastRead.spec);
    else await releaseSuccessor(store, lastRead.spec).catch(leaveToBeat);
  }
  return { ...answer, revision };
}

/** Swallows an error of etask in the cleanup after a committed cancel, which the Beat finishes. */
function leaveToBeat(error: unknown): void {
  if (!isEtaskError(error)) throw error;
}

/** Decides a cancel with `undo: false`, which ends the task at once, even if it is running. */
async function decideTerminate(
  store: Store,
  task: StoredTask,
  cancel: CancelRecord,
): Promise<Decision<Answer>> {
  const { id } = task;
  const { state } = currentState(task.spec, task.state);
  const answer: Answer = isFinal(state)
    ? { id, outcome: "ended", state }
    : { id, outcome: "cancelled", state: "cancelled" };
  const part = await terminatePart(store, task, cancel);
  return part ? { part, answer } : { answer };
}

/** Decides an ordinary cancel. There is no part if the task has ended or is stopping already. */
export async function decideCancel(
  store: Store,
  task: StoredTask,
  cancel: CancelDetails,
  graceMs: number = GRACE_MS_DEFAULT,
): Promise<Decision<Answer>> {
  const { id } = task;
  const current = currentState(task.spec, task.state);
  const { state } = current;
  if (isFinal(state)) return { answer: { id, outcome: "ended", state } };
  // An undo normally cannot be cancelled. But if it is stuck because no worker can decrypt the
  // task, a cancel without a grace period gives it up.
  const isUndoStuck = isUndoing(current) && waitsForKey(current);
  if (isUndoStuck && graceMs === 0) return failUndos(store, task, current, cancel.at);
  const isRunning = state === "running";
  const isStopping = isUndoing(current) || (isRunning && task.cancel !== undefined);
  if (isStopping) return { answer: { id, outcome: "already-requested", state } };
  if (isRunning) return cancelRunning(task, current, { ...cancel, graceMs });
  return cancelWaiting(store, task, current, cancel);
}

/** Cancels a child task whose parent workflow has ended. Returns whether the child has ended. */
export async function cancelOrphan(
  store: Store,
  { clock }: Pick<Runtime, "clock">,
  id: string,
): Promise<boolean> {
  const decide = async (task: StoredTask): Promise<Decision<boolean>> => {
    const current = currentState(task.spec, task.state);
    if (isFinal(current.state)) return { answer: true };
    const parent = await readParent(store, task.spec);
    if (!parent || task.cancel || isUndoing(current)) return { answer: false };
    const isRunning = current.state === "running";
    const guards = [keyUnchanged(taskKey(parent.id, "state"), parent.revision)];
    if (parent.state && !cancelsSteps(parent.state)) {
      // The parent has not ended, or was retried, so the child normally goes on. But a running
      // child stops as soon as its parent is asked to cancel, since the parent's attempt will end.
      const parentCancel = taskKey(parent.id, "cancel");
      if (!isRunning || !(await store.get(parentCancel))) return { answer: false };
      guards.push(keyPresent(parentCancel));
    }
    const cancel = orphanCancelReason(parent.id, clock.now());
    const { part, answer } = isRunning
      ? cancelRunning(task, current, { ...cancel, graceMs: GRACE_MS_DEFAULT })
      : await cancelWaiting(store, task, current, cancel);
    const hasEnded = answer.outcome === "cancelled";
    return { part: { ...part, guards: [...part.guards, ...guards] }, answer: hasEnded };
  };
  try {
    return (await changeTask(store, id, decide)).answer;
  } catch (error) {
    if (!(error instanceof TaskNotFoundError)) throw error;
    // A task with unreadable records also counts as not found. It has ended only if it is really
    // gone.
    return (await store.get(taskKey(id, "spec"))) === undefined;
  }
}

/** The reason stored with a step that is cancelled because its parent has ended. */
export function orphanCancelReason(parent: string, at: number): CancelDetails {
  return { reason: `Its parent task ${parent} has ended`, at };
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed. */
export function resolveCancel(options: CancelOptions): { graceMs: number; author: Author } {
  requireKnownKeys("cancel", options, ["reason", "by", "grace", "undo", "ifRevision", "tx"]);
  if (!requireBoolean("undo", options.undo ?? true) && options.tx !== undefined) {
    throw new InvalidOptionsError(
      "undo: false ends a task at once, so it cannot wait for a transaction. Remove tx, and cancel " +
        "after the commit.",
    );
  }
  const graceMs = durationMs("grace", options.grace ?? GRACE_MS_DEFAULT, 0, GRACE_MS_MAX);
  return { graceMs, author: whoAndWhy(options) };
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) if `by` or `reason` is not a short string. */
export function whoAndWhy({ reason, by }: { reason?: unknown; by?: unknown }): Author {
  return {
    ...(reason === undefined ? {} : { reason: requireText("reason", reason, REASON_LENGTH_MAX) }),
    ...(by === undefined ? {} : { by: requireText("by", by, BY_LENGTH_MAX) }),
  };
}

/** Ends a waiting task, or begins its undo. */
export async function cancelWaiting(
  store: Store,
  task: StoredTask,
  current: StateRecord,
  cancel: CancelDetails,
): Promise<Change> {
  const { spec } = task;
  const { failedMs } = await readTaskRetention(store, task);
  const parent = await readParent(store, spec);
  const part = cancelledPart(task, current, cancel, { failedMs, parent });
  return {
    part: await holdingPermits(store, task, part),
    answer: undoesFirst(current, "cancelled")
      ? { id: spec.id, outcome: "requested", state: "pending" }
      : { id: spec.id, outcome: "cancelled", state: "cancelled" },
  };
}

/**
 * Gives up the undo of a workflow whose encryption key may be gone for good, and ends it as failed.
 * A manual retry still runs its undos.
 */
async function failUndos(
  store: Store,
  task: StoredTask,
  current: StateRecord,
  at: number,
): Promise<Decision<Answer>> {
  const { id, spec } = task;
  const { failedMs } = await readTaskRetention(store, task);
  const failed = { error: UNDOS_GIVEN_UP, reason: "no-retry" } as const;
  const final = toEnded(current, "failed", at, failedMs, failed);
  const parent = await readParent(store, spec);
  const seeds = usesSeeds(store);
  const part = move(await withPublishedHook(store, task), final, { parent, seeds });
  return {
    part: await holdingPermits(store, task, part),
    answer: { id, outcome: "cancelled", state: "failed" },
  };
}

/** Builds the part that ends a waiting task as cancelled, and keeps it for `failedMs`. */
export function cancelledPart(
  task: StoredTask,
  current: StateRecord,
  cancel: CancelDetails,
  { failedMs, parent }: { readonly failedMs: number; readonly parent: ParentSnapshot | undefined },
): Part {
  const facts = withChosenDueAt(cancel, task.spec, current);
  const final = toEnded(current, "cancelled", cancel.at, failedMs, { cancel: facts });
  return move(task, final, { parent });
}

/** Asks the worker of a running task to stop it. */
export function cancelRunning(
  task: StoredTask,
  { worker = "" }: StateRecord,
  cancel: CancelRecord,
): Change {
  const { id } = task.spec;
  const cancelKey = taskKey(id, "cancel");
  const part: Part = {
    guards: [stateAsRead(task), keyAbsent(cancelKey)],
    writes: [
      put(cancelKey, encodeRecord(cancel)),
      put(signalKey(worker, id), encodeRecord({ kind: "cancel" })),
      deadlineWrite(cancel.at + cancel.graceMs, id, formatOf(task.spec, task.state)),
    ],
    witness: cancelKey,
  };
  return { part, answer: { id, outcome: "requested", state: "running" } };
}
