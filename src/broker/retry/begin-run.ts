/**
 * Begins a new run of a task that has ended: reads what `next-run.ts` needs, and builds one part.
 *
 * The part is guarded by the spec and the state as they were read. So if several callers try, one
 * succeeds, and the others find that the task has not ended. A refused part has changed nothing.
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
import { requireFree } from "../moves/claim-holder.ts";
import { claimAddition } from "../moves/claim-part.ts";
import { failedAhead } from "../moves/earlier-holders.ts";
import type { Edit } from "../moves/edit.ts";
import { move } from "../moves/move.ts";
import { terminateBelow } from "../moves/terminate.ts";
import { attemptWrite } from "../moves/wait-again.ts";
import { nextRunAfterHooks } from "./forgotten-hooks.ts";
import { lateCallsPart } from "./late-calls.ts";
import { type NextRun, nextRun, nextRunWrites, type Way } from "./next-run.ts";
import { runAgain } from "./scheduled-run.ts";
import { stillFailed, stopHooks } from "./stop-hooks.ts";

/** What the caller supplies for a new run. */
export interface BeginFacts {
  readonly clock: Clock;
  /** A fresh ULID: its position in the queue. */
  readonly sequence: string;
  /** The part will not be committed. */
  readonly dryRun?: boolean | undefined;
  /** The hooks of resolved steps, which the same commit asks to stop. */
  readonly stopping?: readonly string[];
  /** The hook that makes the call; see `stop-hooks.ts`. */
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
  given: Way,
  { clock, sequence, dryRun, stopping = [], byHook }: BeginFacts,
): Promise<Part> {
  const way = keepingTime(task, given, clock.now());
  const { id, stateRevision: since } = task;
  const last = { ...task, state: currentState(task.spec, task.state) };
  const isWorkflow = hasSteps(last.state);
  const isOther = way.is === "retry" && isOtherInput(task.spec, way.edit.input);
  const isAnew = isOther && isWorkflow;
  const kept = isWorkflow ? await notRemoved(store, task, isAnew) : NOTHING;
  const claimant = (way.is === "restart" && way.call) || task.spec;
  const free = await requireFree(store, claimant, clock.now());
  const discards = isOther && (await discardedSignals(store, id, since)).length > 0;
  const { hasOpenSteps, ...unmarked } =
    isWorkflow && !dryRun
      ? await checkTasksBelow(store, clock, task)
      : { ...NOTHING, hasOpenSteps: false };
  const { hookOf } = task.spec;
  const current = hookOf ? await stillFailed(store, task, hookOf.id) : NOTHING;
  const stopped = await stopHooks(store, task, clock.now(), byHook);
  const hooks = [...stopping, ...stopped.open];
  const facts = { at: clock.now(), hooks, sequence, hasOpenSteps, byHook };
  const run =
    isWorkflow && !dryRun
      ? await nextRunAfterHooks(store, last, way, facts)
      : nextRun(last, way, facts);
  const own = discards ? { ...run.spec, signalsAfter: since } : run.spec;
  const { spec, ...atNodes } =
    way.is === "retry"
      ? await inheritance(store, task, { ...run, spec: own }, way.edit, !isOther)
      : { spec: own, ...NOTHING };
  const parts = [kept, unmarked, atNodes, current, stopped, await runAgain(store, spec)];
  return move(task, run.state, {
    spec,
    guards: [...taskAsRead(task), ...free, ...parts.flatMap(({ guards }) => guards)],
    also: [
      ...deadlineWrites(spec, formatOf(spec, run.state)),
      ...nextRunWrites(last, way, run),
      ...lastAttempt(task, last.state),
      // A person has decided, so the new entry lists no earlier holders.
      ...(spec.replace ? claimAddition(spec, 0).writes : []),
      ...parts.flatMap(({ writes }) => writes),
    ],
  });
}

/**
 * Whether tasks below a workflow are open. If none is, the new run lifts the marker of a cancel
 * without undos at once, so the hooks below such a marker are ended first.
 */
async function checkTasksBelow(
  store: Store,
  clock: BeginFacts["clock"],
  { id }: StoredTask,
): Promise<Part & { readonly hasOpenSteps: boolean }> {
  let hasHooks = false;
  for await (const below of tasksBelow(store, id)) {
    if (!stepEnded(below)) return { ...NOTHING, hasOpenSteps: true };
    hasHooks ||= below.task.state?.hooks !== undefined;
  }
  if (!hasHooks) return { ...NOTHING, hasOpenSteps: false };
  await terminateBelow(store, clock, id);
  return { guards: [keyAbsent(noUndoKey(id))], writes: [], hasOpenSteps: false };
}

/** A task that has failed before it was due keeps its time, unless the retry gives another. */
function keepingTime(task: StoredTask, way: Way, now: number): Way {
  if (way.is !== "retry" || way.edit.dueAt !== undefined || !failedAhead(task, now)) return way;
  return { ...way, edit: { ...way.edit, dueAt: task.spec.dueAt as number } };
}

const NOTHING: Part = { guards: [], writes: [] };

/**
 * Holds while no step of the task was removed. compat(data): before 0.5.0, a retry with another
 * input removed them first. If that was interrupted, such a retry still needs none of them.
 */
async function notRemoved(store: Store, task: StoredTask, isAnew: boolean): Promise<Part> {
  // A child whose undo has failed can be retried by itself, and is removed with its workflow.
  const [root = task.id] = isUndoing(task.state) ? tasksAbove(task.spec) : [];
  const key = removingKey(root);
  const begun = await store.get(key);
  if (!begun) return { guards: [keyAbsent(key)], writes: [] };
  if (!isAnew || isBeingRemoved(task)) throw new TaskNotFoundError(task.id);
  const flag = keyUnchanged(taskKey(task.id, "progress"), task.progressRevision);
  return { guards: [flag], writes: [del(key)] };
}

/** The permits and calls that the last run has left at nodes, and the spec that uses them. */
async function inheritance(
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

/** Records the last attempt, which until now only the state described. */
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
 * The spec of the next run, and what its commit needs. It inherits no permit that was taken for
 * another input, or by an earlier task of this id, because it may take down another node.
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
  const open = limits.filter((limit) => !holds.some((hold) => covers(hold, limit)));
  const changed = holds.filter((hold) => isUsed(hold) || hold.record.inherited);
  const heir = { ...unlimited, ...(open.length > 0 && { limits: open }), inherited: limits };
  return {
    spec: open.length < limits.length ? heir : next,
    guards: changed.map(({ record, revision }) => keyUnchanged(heldKey(record), revision)),
    writes: changed.map((hold) => {
      const record = { ...hold.record, inherited: isUsed(hold) ? 1 : undefined };
      return put(heldKey(record), encodeRecord(record));
    }),
  };
}
