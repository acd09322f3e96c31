/**
 * Writes a task's state together with its index entries, which follow from the state
 * (`task/records/index-entries.ts`). So every move of a task only has to name the new state.
 *
 * For speed, two frequent moves have code of their own: taking a task (`take.ts`) and a successful
 * end (`finish.ts`). A test checks that they write the same as this would.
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

/** What a move needs besides the states. */
export interface MoveFacts {
  /** Hold while the task is as it was when the move was decided. */
  readonly guards: readonly Guard[];
  /** A changed spec, written as well. */
  readonly spec?: IndexedTask | undefined;
  readonly also?: readonly Write[];
  readonly otherwise?: readonly string[];
  /** The parent of a step as it was read; required when the step ends. */
  readonly parent?: ParentSeen | undefined;
  /** All of its steps have ended, so Beat need not end them. */
  readonly stepsEnded?: boolean | undefined;
  /** Its handler may still run, so its permits stay taken; see `permits.ts`. */
  readonly leavesPermits?: boolean | undefined;
  /** For a move that may start a hook: the store has seeds; see `task/steps/seeds.ts`. */
  readonly seeds?: boolean | undefined;
}

/**
 * Moves a task from one state to the next. The state is the witness. A task with steps to undo does
 * not end yet; see `begin-undo.ts`. A failure starts the task's hook; see `hook.ts`.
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
  const boosted = boostedForUndo(spec, from, wanted);
  const end = isUndoing(boosted) && isEnded(boosted) ? undoFailed(id, boosted) : boosted;
  const hook = isFinal(from.state) ? undefined : hookFor(spec, end, facts.seeds);
  const to = hook ? withHook(end, hook.id) : end;
  const parentRef = isFinal(to.state) ? spec.parent : undefined;
  const update = parentRef && parentUpdate(id, to, required(parent), parentRef.wakes === 1);
  const leavesSteps = isFinal(to.state) && hasSteps(to) && !stepsEnded;
  const writes = [
    ...(spec === task ? [] : [put(taskKey(id, "spec"), formatOf(spec).encode(spec))]),
    ...moveWrites(task, leavesPermits ? withoutPermits(from, to) : from, to, spec),
    ...(spec !== task && isWhole(spec) && isWhole(task) ? tagWrites(spec, task.tags) : []),
    ...(update?.writes ?? []),
    // From now on, none of its steps can start, and Beat ends the remaining ones.
    ...(leavesSteps ? [overWrite(id, to.at)] : []),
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

/** The end of a task whose failure starts a hook. */
function withHook(end: StateRecord, hook: string): StateRecord {
  return isEnded(end) ? amendedEnd(end, { hooks: [...(end.hooks ?? []), hook] }) : end;
}

/** Without the parent's state, the end of a step could not wake it, so it would sleep for ever. */
function required(parent: ParentSeen | undefined): ParentSeen {
  if (parent) return parent;
  throw new Error("A step's parent must be read before the step is ended.");
}

/** Moves a task of which all records were read. */
export function move(task: StoredTask, to: StateRecord, facts: Partial<MoveFacts> = {}): Part {
  const from = currentState(task.spec, task.state);
  return movePart(task.spec, from, to, { guards: taskAsRead(task), ...facts });
}
