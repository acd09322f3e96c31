/**
 * Builds the transaction for a *move*, which is any change of a task's state. The caller names the
 * new state, and this file adds everything that must change atomically with it:
 *
 * - the task's index entries, which follow from its state (`task/records/index-entries.ts`);
 * - at the end of a step, the update of its parent workflow, such as waking it;
 * - at the end of a workflow, the key `over/{id}`, which keeps its remaining steps from starting;
 * - at a failure or expiry, the *hook*: a new task that runs the definition's `onFailed`.
 *
 * The result is a `Part`: guards, and writes that apply only if all guards hold.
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
import { type IndexedTask, isWhole } from "../../task/records/index-entries.ts";
import { amendedEnd } from "../../task/records/next-state.ts";
import { isFinal } from "../../task/records/state.ts";
import { isEnded, type StateRecord } from "../../task/records/state-record.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { overWrite } from "../../task/steps/over.ts";
import { beginUndo, boostedForUndo, undoesFirst, undoFailed } from "./begin-undo.ts";
import { hookFor, hookWrites } from "./hook.ts";
import { moveWrites } from "./move-writes.ts";
import { type ParentSeen, parentUpdate } from "./parent-update.ts";
import { withoutPermits } from "./permits.ts";

/** The inputs of a move besides the old and the new state. */
export interface MoveFacts {
  /** Guards that hold while the task is still as it was when the move was decided. */
  readonly guards: readonly Guard[];
  /** The task's new spec, if the move changes it. */
  readonly spec?: IndexedTask | undefined;
  /** Further writes for the same part. */
  readonly also?: readonly Write[];
  /** Keys that the store reads and returns if the guards fail. */
  readonly otherwise?: readonly string[];
  /** The parent of a step as it was read; required when the step ends. */
  readonly parent?: ParentSeen | undefined;
  /** All of the task's steps have ended, so the Beat need not cancel any. */
  readonly stepsEnded?: boolean | undefined;
  /** The handler may still run, so its permits (its shares of limits) are not freed. */
  readonly leavesPermits?: boolean | undefined;
  /** The store's layout supports seeds for idempotency keys, so a hook gets one. */
  readonly seeds?: boolean | undefined;
}

/**
 * Builds the part that moves a task from the state `from` to `wanted`. There are two exceptions:
 *
 * - A workflow that fails or is cancelled with steps to undo does not end yet. It waits again, so
 *   that a worker runs its undos (`begin-undo.ts`).
 * - A workflow that ends before its undos are complete ends as a failed undo.
 *
 * The state's key is the part's `witness`: after a lost response, its value shows whether the part
 * was applied.
 */
export function movePart(
  task: IndexedTask,
  from: StateRecord,
  wanted: StateRecord,
  facts: MoveFacts,
): Part {
  const { guards, spec = task, also = [], otherwise, parent, stepsEnded, leavesPermits } = facts;
  const { id } = task;
  if (undoesFirst(wanted, wanted.state) && isWhole(task) && wanted.cancel?.undo !== false) {
    const { state, ...undoing } = beginUndo(task, from, wanted, also);
    return movePart(task, from, state, { ...facts, ...undoing });
  }
  // A task goes first in its queue while it is undone, and gets its priority back at its end.
  const boosted = boostedForUndo(spec, from, wanted);
  const end = isUndoing(boosted) && isEnded(boosted) ? undoFailed(id, boosted) : boosted;
  const hook = isFinal(from.state) ? undefined : hookFor(spec, end, facts.seeds);
  const to = hook ? withHook(end, hook.id) : end;
  const parentRef = isFinal(to.state) ? spec.parent : undefined;
  const update = parentRef && parentUpdate(id, to, requireParent(parent), parentRef.wakes === 1);
  const mayHaveOpenSteps = isFinal(to.state) && hasSteps(to) && !stepsEnded;
  const writes = [
    ...(spec === task ? [] : [put(taskKey(id, "spec"), formatOf(spec).encode(spec))]),
    ...moveWrites(task, leavesPermits ? withoutPermits(from, to) : from, to, spec),
    ...(spec !== task && isWhole(spec) && isWhole(task) ? tagWrites(spec, task.tags) : []),
    ...(update?.writes ?? []),
    // From now on, none of the task's steps can start, and the Beat ends the remaining ones.
    ...(mayHaveOpenSteps ? [overWrite(id, to.at)] : []),
    ...also,
  ];
  if (hook) writes.push(...hookWrites(hook, writes));
  return {
    guards: update ? [...guards, ...update.guards] : guards,
    writes,
    ...(otherwise && { otherwise }),
    witness: taskKey(id, "state"),
  };
}

/** Adds the id of the hook to the end state of the failed task. */
function withHook(end: StateRecord, hook: string): StateRecord {
  return isEnded(end) ? amendedEnd(end, { hooks: [...(end.hooks ?? []), hook] }) : end;
}

/** Throws if the parent was not read: the step's end could not wake it, and it would sleep on. */
function requireParent(parent: ParentSeen | undefined): ParentSeen {
  if (parent) return parent;
  throw new Error("A step's parent must be read before the step is ended.");
}

/** Like {@link movePart}, for a task that was just read. By default it must still be unchanged. */
export function move(task: StoredTask, to: StateRecord, facts: Partial<MoveFacts> = {}): Part {
  const from = currentState(task.spec, task.state);
  return movePart(task.spec, from, to, { guards: taskAsRead(task), ...facts });
}
