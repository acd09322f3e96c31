/**
 * To remove an ended workflow, one must also remove its *belongings*: all of its descendant tasks,
 * the records of steps (`step/`) and signals (`mail/`) of each, and their flags (`FLAG_FAMILIES`).
 * Most workflows are small, so three range reads find all of that, and one commit can remove it.
 * This file does those reads. `remove-tree.ts` uses it, and handles larger workflows.
 *
 * Besides an active descendant, two things can hold up the removal:
 *
 * - A step whose undo has failed can still be retried by itself, so it must stay as it was read.
 * - A cancel with `undo: false` leaves a no-undo marker, which keeps the `onFailed` hooks of failed
 *   descendants from starting. Hooks outlive their tasks, so they would start once it is deleted.
 */
import { PART_OPS_MAX } from "../../store/limits.ts";
import { del, type Guard, keyAbsent, type Part } from "../../store/part.ts";
import type { RangePage, Store } from "../../store/store.ts";
import { stateAsRead } from "../changes/change.ts";
import { familiesRemovedBy, PREFIX, type RemovedBy } from "../keys/families.ts";
import { tasksRange } from "../keys/keyspace.ts";
import { logKeys } from "../keys/log-keys.ts";
import {
  mailBelowRange,
  notificationKey,
  noUndoKey,
  ownerInKey,
  stepsBelowRange,
} from "../keys/step-keys.ts";
import { groupsOf } from "../read/read-tasks.ts";
import { descendantsAddingParents, type TaskBelow } from "../read/steps-of.ts";
import { hasTaskEnded } from "../read/task-reader.ts";
import { isUndoing } from "../records/current.ts";
import { byEntry, failedEntry } from "../records/index-entries.ts";
import { tasksBetween } from "../steps/above.ts";
import { readNoUndoMarker } from "../steps/no-undo-marker.ts";

/** Most entries to read under `mail/`: they may hold inputs of a `ctx.map`, 150 kB each. */
const MAIL_MAX = 20;

/** A workflow's flags: `bell/` (it has news), `over/` (its children must stop) and `removing/`. */
const FLAG_FAMILIES = familiesRemovedBy("mark");

/** Everything that belongs to a task besides its own records. */
export interface Belongings {
  /** Whether all descendants have ended, and no no-undo marker holds their hooks back. */
  readonly isRemovable: boolean;
  /** Whether the tasks are below one with `unique.replace`, whose replacement may read them. */
  readonly isBelowReplace: boolean;
  /** The keys to delete. */
  readonly keys: readonly string[];
  /**
   * Conditions for the deletion: no step with a failed undo was retried since the read, and the
   * workflow did not get a no-undo marker.
   */
  readonly guards: readonly Guard[];
}

/**
 * Reads the belongings of a task. Returns `undefined` if they have more than `keysMax` keys. It
 * reads little more than that many, because each key may have a large value.
 */
export async function readBelongings(
  store: Store,
  id: string,
  keysMax: number,
): Promise<Belongings | undefined> {
  const reading = store.range(tasksRange(`${id}/`), { limit: keysMax });
  const records: Record<RemovedBy<"tree">, Promise<RangePage>> = {
    step: store.range(stepsBelowRange(id), { limit: keysMax, keysOnly: true }),
    mail: store.range(mailBelowRange(id), { limit: MAIL_MAX, keysOnly: true }),
  };
  const [below, ...pages] = await Promise.all([reading, ...Object.values(records)]);
  if (below.more || pages.some(({ more }) => more)) return undefined;
  const workflowIds = new Set([id]);
  const read = { groups: groupsOf(below.entries), revision: below.revision };
  const tasks = [...descendantsAddingParents(read, workflowIds)];
  const recordKeys = pages.flatMap(({ entries }) => entries.map(({ key }) => key));
  const keys = [
    ...tasks.flatMap(keysOf),
    // The ranges may include unrelated tasks with similar ids.
    ...recordKeys.filter((key) => workflowIds.has(ownerInKey(key))),
    // The top task's other flags, `removing/` and `over/`, are deleted last, with the task itself.
    notificationKey(id),
    ...[...workflowIds].filter((each) => each !== id).flatMap(flagKeysOf),
  ];
  if (keys.length > keysMax) return undefined;
  const hookAncestors = new Set(tasks.flatMap((task) => ancestorsIfHooked(id, task)));
  const markedIds = recordKeys.filter((key) => key === noUndoKey(ownerInKey(key))).map(ownerInKey);
  const mayHoldHooks = markedIds.filter((each) => hookAncestors.has(each));
  const ended = tasks.every(stepEnded) && !(await anyHasNoUndoMarker(store, mayHoldHooks));
  const guards = tasks.filter(mayBeRetried).map(({ task }) => stateAsRead(task));
  if (!keys.includes(noUndoKey(id))) guards.push(keyAbsent(noUndoKey(id)));
  const hasClaim = tasks.some(({ task }) => task.spec.parent?.claim);
  return { isRemovable: ended, isBelowReplace: hasClaim, keys, guards };
}

/** If a child task has `onFailed` hooks: the ids of its ancestors, from `top` down. */
export function ancestorsIfHooked(top: string, { task: { spec, state } }: TaskBelow): string[] {
  return state?.hooks && spec.parent ? [top, ...tasksBetween(top, spec.parent.id)] : [];
}

/** Whether one of these tasks has a valid no-undo marker. */
export async function anyHasNoUndoMarker(store: Store, ids: Iterable<string>): Promise<boolean> {
  for (const id of ids) if (await readNoUndoMarker(store, id)) return true;
  return false;
}

/**
 * Adds the deletion of a task's belongings to the part that removes the task itself. Returns
 * `undefined` if that exceeds the size of one part. Several parts would not be atomic, because no
 * part may have a guard on a key that another deletes. Of two writes to a key, the later one
 * counts.
 */
export function withBelongings(own: Part, { keys, guards }: Belongings): Part | undefined {
  const byKey = new Map([...own.writes, ...keys.map(del)].map((write) => [write.key, write]));
  const part = { ...own, guards: [...own.guards, ...guards], writes: [...byKey.values()] };
  return Math.max(part.guards.length, part.writes.length) <= PART_OPS_MAX ? part : undefined;
}

/**
 * The flags that a child workflow may have. They include `removing/`, because a child that a retry
 * has discarded may be partly removed already.
 */
export function flagKeysOf(id: string): string[] {
  return FLAG_FAMILIES.map((family) => `${PREFIX[family]}${id}`);
}

/** Whether a step has ended. */
export function stepEnded({ task }: TaskBelow): boolean {
  return hasTaskEnded(task);
}

/** Whether a step's undo has failed. Only such a step can be retried without its workflow. */
export function mayBeRetried(below: TaskBelow): boolean {
  return stepEnded(below) && isUndoing(below.task.state);
}

/**
 * All keys of a child task: its records, its log, its entry under `by/`, and its `failed/` entry if
 * its undo has failed. They fit into one part.
 */
export function keysOf({ task: { id, spec, state }, entries }: TaskBelow): string[] {
  const keys = entries.map(({ key }) => key);
  if (state) keys.push(...byEntry(spec, state).map(({ key }) => key));
  if (state && isUndoing(state)) keys.push(failedEntry(spec, state).key);
  return state?.logged ? [...keys, ...logKeys(id)] : keys;
}
