/**
 * Builds the part for a *move*, which is any change of a task's state. The caller names the new
 * state, and this file adds everything that must change atomically with it:
 *
 * - the task's index entries, which follow from its state (`move-writes.ts`);
 * - at the end of a step, the update of its parent workflow, such as waking it;
 * - at the end of a workflow, the key `over/{id}`, which keeps its remaining steps from starting;
 * - at a failure or expiry, the hook: a new task that runs the definition's `onFailed`.
 *
 * For speed, two frequent moves have code of their own: taking a task (`take.ts`) and a successful
 * end (`finish.ts`). A test checks that they write the same as this file would.
 */
import { type Guard, type Part, put, type Write } from "../../store/part.ts";
import { taskAsRead } from "../../task/changes/change.ts";
import { tagWrites } from "../../task/indexes/tag-index.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState, hasSteps, isUndoing } from "../../task/records/current.ts";
import { type IndexedTask, isFullSpec } from "../../task/records/index-entries.ts";
import { amended, amendedEnd, toRunning } from "../../task/records/next-state.ts";
import { isFinal } from "../../task/records/state.ts";
import { isEnded, type StateRecord } from "../../task/records/state-record.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { treeStopWrite } from "../../task/steps/over.ts";
import { asFailedUndo, beginUndo, undoesFirst, withUndoPriority } from "./begin-undo.ts";
import { hookFor, hookWrites } from "./hook.ts";
import { moveWrites } from "./move-writes.ts";
import { type ParentSnapshot, parentUpdate } from "./parent-update.ts";

/** The inputs of a move besides the old and the new state. */
export interface MoveContext {
  /** Guards that hold while the task is still as it was when the move was decided. */
  readonly guards: readonly Guard[];
  /** The task's new spec, if the move changes it. */
  readonly spec?: IndexedTask | undefined;
  /** Further writes for the same part. */
  readonly also?: readonly Write[];
  /** Keys that the store reads and returns if the guards fail. */
  readonly otherwise?: readonly string[];
  /** The parent of a step as it was read; required when the step ends. */
  readonly parent?: ParentSnapshot | undefined;
  /** All of the task's steps have ended, so the Beat need not cancel any. */
  readonly stepsEnded?: boolean | undefined;
  /** The handler may still run, so the task's permits of limits are not freed. */
  readonly leavesPermits?: boolean | undefined;
  /** Whether a hook that this move creates gets a seed; see `hook.ts`. */
  readonly seeds?: boolean | undefined;
}

/**
 * Builds the part that moves a task from the state `from` to `wanted`. There are two exceptions:
 *
 * - A workflow that fails or is cancelled with steps to undo does not end yet. It waits again, so
 *   that a worker runs its undos (`begin-undo.ts`).
 * - A workflow that ends before its undos are complete ends as a failed undo.
 *
 * `task` is the spec before the move, or only a summary of it. Undos and hooks need the whole spec.
 */
export function movePart(
  task: IndexedTask,
  from: StateRecord,
  wanted: StateRecord,
  context: MoveContext,
): Part {
  const { guards, spec: newSpec = task, also: extraWrites = [], otherwise } = context;
  const { id } = task;
  const skipsUndos = wanted.cancel?.undo === false;
  if (undoesFirst(wanted, wanted.state) && isFullSpec(task) && !skipsUndos) {
    const { spec, state, writes } = beginUndo(task, from, wanted, extraWrites);
    return movePart(task, from, state, { ...context, spec, also: writes });
  }
  let to = withUndoPriority(newSpec, from, wanted);
  if (isUndoing(to) && isEnded(to)) to = asFailedUndo(id, to);
  const hook = isFinal(from.state) ? undefined : hookFor(newSpec, to, context.seeds);
  if (hook && isEnded(to)) to = amendedEnd(to, { hooks: [...(to.hooks ?? []), hook.id] });

  const ends = isFinal(to.state);
  const parentRef = ends ? newSpec.parent : undefined;
  const freesMapSlot = parentRef?.wakes === 1;
  const update = parentRef && parentUpdate(id, to, requireParent(context.parent), freesMapSlot);
  const changesSpec = newSpec !== task;
  const writes = changesSpec ? [put(taskKey(id, "spec"), formatOf(newSpec).encode(newSpec))] : [];
  const oldState = context.leavesPermits ? hidePermits(from, to) : from;
  writes.push(...moveWrites(task, oldState, to, newSpec));
  if (changesSpec && isFullSpec(newSpec) && isFullSpec(task)) {
    writes.push(...tagWrites(newSpec, task.tags));
  }
  if (update) writes.push(...update.writes);
  // From now on, none of the task's steps can start, and the Beat ends the remaining ones.
  if (ends && hasSteps(to) && !context.stepsEnded) writes.push(treeStopWrite(id, to.at));
  writes.push(...extraWrites);
  if (hook) writes.push(...hookWrites(hook, writes));
  return {
    guards: update ? [...guards, ...update.guards] : guards,
    writes,
    ...(otherwise && { otherwise }),
    witness: taskKey(id, "state"),
  };
}

/**
 * Returns the old state without the permits that must stay taken. `moveWrites` deletes the permits
 * that only the old state lists, so those that it does not see there remain in the store.
 */
function hidePermits(from: StateRecord, to: StateRecord): StateRecord {
  const kept = isFinal(to.state) ? undefined : from.kept;
  if (from.state !== "running") return amended(from, { kept });
  return toRunning(from, from.at, { permits: undefined, kept });
}

/** Throws if the parent was not read: the step's end could not wake it, and it would sleep on. */
function requireParent(parent: ParentSnapshot | undefined): ParentSnapshot {
  if (parent) return parent;
  throw new Error("A step's parent must be read before the step is ended.");
}

/** Like {@link movePart}, for a task that was just read. By default it must still be unchanged. */
export function move(task: StoredTask, to: StateRecord, context: Partial<MoveContext> = {}): Part {
  const from = currentState(task.spec, task.state);
  return movePart(task.spec, from, to, { guards: taskAsRead(task), ...context });
}
