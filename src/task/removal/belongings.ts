/**
 * Everything that belongs to an ended task besides its own records: all tasks below it, and the
 * step records of each. Most workflows are small, so three reads return all of it, and one commit
 * can remove it; `remove-tree.ts` handles larger ones.
 */
import { PART_OPS_MAX } from "../../store/limits.ts";
import { del, type Guard, keyAbsent, keyUnchanged, type Part } from "../../store/part.ts";
import type { RangePage, Store } from "../../store/store.ts";
import { familiesRemovedBy, PREFIX, type RemovedBy } from "../keys/families.ts";
import { taskKey, tasksRange } from "../keys/keyspace.ts";
import { logKeys } from "../keys/log-keys.ts";
import {
  bellKey,
  mailBelowRange,
  noUndoKey,
  ownerInKey,
  stepsBelowRange,
} from "../keys/step-keys.ts";
import { groupsOf } from "../read/read-tasks.ts";
import { amongThese, type TaskBelow } from "../read/steps-of.ts";
import { currentState, isUndoing } from "../records/current.ts";
import { failedEntry } from "../records/index-entries.ts";
import { isFinal } from "../records/state.ts";
import { tasksBetween } from "../steps/above.ts";
import { readNoUndoMarker } from "../steps/no-undo-marker.ts";

/** Most mail entries to read: they may hold inputs of a `ctx.map`, 150 kB each. */
const MAIL_MAX = 20;

const MARKERS = familiesRemovedBy("mark");

/** Everything that belongs to a task besides its own records. */
export interface Belongings {
  /** Whether all tasks below it have ended, and no cancel without undos is ending their hooks. */
  readonly ended: boolean;
  /** Whether they are below a task with `unique.replace`, whose successor may read them. */
  readonly hasClaim: boolean;
  readonly keys: readonly string[];
  /** Hold until a step that {@link mayBeRetried} is retried, or the task gets such a marker. */
  readonly guards: readonly Guard[];
}

/**
 * Reads what belongs to a task; `undefined` if that is more than `most` keys. It reads little
 * beyond these keys, because each may have a payload.
 */
export async function readBelongings(
  store: Store,
  id: string,
  most: number,
): Promise<Belongings | undefined> {
  const reading = store.range(tasksRange(`${id}/`), { limit: most });
  const records: Record<RemovedBy<"tree">, Promise<RangePage>> = {
    step: store.range(stepsBelowRange(id), { limit: most, keysOnly: true }),
    mail: store.range(mailBelowRange(id), { limit: MAIL_MAX, keysOnly: true }),
  };
  const [below, ...pages] = await Promise.all([reading, ...Object.values(records)]);
  if (below.more || pages.some(({ more }) => more)) return undefined;
  const owners = new Set([id]);
  const read = { groups: groupsOf(below.entries), revision: below.revision };
  const tasks = [...amongThese(read, owners)];
  const storedSteps = pages.flatMap(({ entries }) => entries.map(({ key }) => key));
  const keys = [
    ...tasks.flatMap(keysOf),
    ...storedSteps.filter((key) => owners.has(ownerInKey(key))),
    // `removing/` and `over/` are deleted only with the task: they record the intent to remove it.
    bellKey(id),
    ...[...owners].slice(1).flatMap(markersOf),
  ];
  if (keys.length > most) return undefined;
  const markers = pages
    .flatMap(({ entries }) => entries)
    .filter(({ key }) => key === noUndoKey(ownerInKey(key)));
  const hooked = new Set(tasks.flatMap((task) => aboveHooks(id, task)));
  const marked = markers.map(({ key }) => ownerInKey(key)).filter((owner) => hooked.has(owner));
  const ended = tasks.every(stepEnded) && !(await isAnyMarked(store, marked));
  const guards = tasks.filter(mayBeRetried).map(unretried);
  if (!keys.includes(noUndoKey(id))) guards.push(keyAbsent(noUndoKey(id)));
  const hasClaim = tasks.some(({ task }) => task.spec.parent?.claim);
  return { ended, hasClaim, keys, guards };
}

/** If a child task has `onFailed` hooks: the ids of its ancestors, from `top` down. */
export function aboveHooks(top: string, { task: { spec, state } }: TaskBelow): string[] {
  return state?.hooks && spec.parent ? [top, ...tasksBetween(top, spec.parent.id)] : [];
}

/**
 * Whether a cancel without undos is under way below one of these tasks. Hooks outlive their tasks,
 * so they would start if a removal deleted its marker.
 */
export async function isAnyMarked(store: Store, ids: Iterable<string>): Promise<boolean> {
  for (const id of ids) if (await readNoUndoMarker(store, id)) return true;
  return false;
}

/** The guard that holds until a step is retried. */
export function unretried({ task }: TaskBelow): Guard {
  return keyUnchanged(taskKey(task.id, "state"), task.stateRevision);
}

/**
 * Extends the part that removes a task to all that belongs to it; `undefined` if one part cannot
 * hold that. Several parts would not be atomic, because none may be guarded by a key that another
 * deletes. Of two writes to a key, the later one counts.
 */
export function withBelongings(own: Part, { keys, guards }: Belongings): Part | undefined {
  const byKey = new Map([...own.writes, ...keys.map(del)].map((write) => [write.key, write]));
  const part = { ...own, guards: [...own.guards, ...guards], writes: [...byKey.values()] };
  return Math.max(part.guards.length, part.writes.length) <= PART_OPS_MAX ? part : undefined;
}

/** The markers that a child workflow may have. The removal of a forgotten one may have begun. */
export function markersOf(id: string): string[] {
  return MARKERS.map((family) => `${PREFIX[family]}${id}`);
}

/** Whether a step has ended. */
export function stepEnded({ task: { spec, state } }: TaskBelow): boolean {
  return isFinal(currentState(spec, state).state);
}

/** Whether a step's undo has failed. Only such a step can be retried without its workflow. */
export function mayBeRetried(below: TaskBelow): boolean {
  return stepEnded(below) && isUndoing(below.task.state);
}

/** All keys of a step that is a task. They fit into one part. */
export function keysOf({ task: { id, spec, state }, entries }: TaskBelow): string[] {
  const letter = state && isUndoing(state) ? [failedEntry(spec, state)] : [];
  return [...[...entries, ...letter].map(({ key }) => key), ...(state?.logged ? logKeys(id) : [])];
}
