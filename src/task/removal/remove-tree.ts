/**
 * Removes a tree: an ended workflow and its belongings (`belongings.ts`). Retention, `remove`,
 * `erase` and the Beat all use this, and differ only in the {@link TreeRemoval} that they pass.
 * Nothing is removed before every task of the tree has ended.
 *
 * A small tree is removed by a single part. That part only deletes, so even a full etcd accepts it.
 * A larger tree takes three stages:
 *
 * 1. The first commit writes `removing/{id}`. From then on no task of the tree can be retried, and
 *    the later deletions require that key. Until then a step whose undo has failed can be retried
 *    by itself, so this commit also requires that such steps are unchanged. If steps have hooks, it
 *    requires that the workflow has no no-undo marker.
 * 2. The belongings are deleted: in that same commit if they are few, and otherwise in batches.
 *    Children go before their parents, so that if the process dies, the next one finds the rest.
 * 3. The last commit removes the workflow itself, and `removing/{id}`.
 *
 * When a caller removes a top-level workflow ({@link removalOf}), the first commit also records
 * that intent: readers no longer show the task, and the Beat finishes the removal if the caller
 * dies.
 */

import { PART_OPS_MAX } from "../../store/limits.ts";
import { PageReader, type RangeSource } from "../../store/page-reader.ts";
import {
  del,
  type Guard,
  keyAbsent,
  keyPresent,
  type Part,
  put,
  type Write,
} from "../../store/part.ts";
import { pagesOf, prefixRange } from "../../store/range.ts";
import type { PartResult, Store } from "../../store/store.ts";
import { progressWrite } from "../attempts/progress.ts";
import { stateAsRead, taskAsRead } from "../changes/change.ts";
import { familiesRemovedBy, PREFIX, type RemovedBy } from "../keys/families.ts";
import { notificationKey, noUndoKey, removingKey } from "../keys/step-keys.ts";
import { tasksBelow } from "../read/steps-of.ts";
import { isBeingRemoved, type StoredTask } from "../read/task-reader.ts";
import { currentState, hasSteps } from "../records/current.ts";
import { byEntry, failedEntry } from "../records/index-entries.ts";
import { WITH_STEPS } from "../records/task-format.ts";
import { treeStopWrite } from "../steps/over.ts";
import {
  ancestorsIfHooked,
  anyHasNoUndoMarker,
  type Belongings,
  flagKeysOf,
  keysOf,
  mayBeRetried,
  readBelongings,
  stepEnded,
  withBelongings,
} from "./belongings.ts";
import { removePart } from "./remove-part.ts";

/** Most deletions per commit, a small share of the store's time. */
export const DELETIONS_MAX = 200;

/** Most steps with a failed undo that get a guard each. More might not fit into one part. */
const UNDO_GUARDS_MAX = 21;

/** Entries per read. An entry under `mail/` may have 150 kB. */
const PAGE_SIZE: Record<RemovedBy<"tree">, number> = { step: DELETIONS_MAX, mail: 50 };

/** An ended task as it was read, and what its removal writes. */
export interface TreeRemoval {
  readonly id: string;
  /** Guards that hold while the task is as it was read. */
  readonly guards: readonly Guard[];
  /** Further writes of the first commit, such as those that hide the task. */
  readonly intent?: readonly Write[];
  /**
   * The part that removes the task itself. A caller with many trees omits it, and removes their top
   * tasks together afterwards.
   */
  readonly last?: Part;
}

/** How far a removal has come. */
export interface RemovedTree {
  /** Whether everything that belongs to the task is gone. */
  readonly areBelongingsGone: boolean;
  /** The result of `last`, if that was committed. */
  readonly result?: PartResult | undefined;
}

/**
 * The writes that hide a task from users while it is being removed. They replace its progress
 * record with one that has only the note `removing`. Every reader of the task gets that record, and
 * every version of etask deletes it with the task. The task also leaves the lists.
 */
export function hidingWrites(task: StoredTask): Write[] {
  if (isBeingRemoved(task)) return [];
  const state = currentState(task.spec, task.state);
  const { attempt, at } = state;
  const note = { percent: 0, silent: 1, attempt, at, removing: task.stateRevision } as const;
  const entries = byEntry(task.spec, state);
  if (state.state === "failed") entries.push(failedEntry(task.spec, state));
  return [progressWrite(task.id, note), ...entries.map(({ key }) => del(key))];
}

/**
 * Describes the removal of an ended top-level workflow at a caller's request. `also` has further
 * writes for the first commit.
 */
export function removalOf(task: StoredTask, also: readonly Write[] = []): TreeRemoval {
  const { id } = task;
  const hiding = hidingWrites(task);
  // The Beat looks at every workflow with an `over/` key, and so finds an unfinished removal.
  const intent = hiding.length > 0 ? [...hiding, treeStopWrite(id, task.state?.at ?? 0)] : [];
  return { id, guards: taskAsRead(task), intent: [...intent, ...also], last: removePart(task) };
}

/** Removes a tree, unless one of its tasks is active or a guard fails. */
export async function removeTree(store: Store, tree: TreeRemoval): Promise<RemovedTree> {
  for (const removal = removingTree(store, tree); ;) {
    const { done, value } = await removal.next();
    if (done) return value;
  }
}

/** Like {@link removeTree}, and yields between the commits of a large tree. */
export async function* removingTree(
  store: Store,
  tree: TreeRemoval,
): AsyncGenerator<void, RemovedTree> {
  const fewBelongings = await readBelongings(store, tree.id, DELETIONS_MAX);
  if (fewBelongings && !fewBelongings.isRemovable) return { areBelongingsGone: false };
  const singlePart = fewBelongings && asSinglePart(tree, fewBelongings);
  if (singlePart) {
    const [result] = await store.commit([singlePart]);
    return { areBelongingsGone: result?.applied === true, result };
  }
  const isEmpty = yield* deleteBelongings(store, tree, fewBelongings);
  const [result] = isEmpty && tree.last ? await store.commit([tree.last]) : [];
  return { areBelongingsGone: isEmpty, result };
}

/**
 * The whole removal as one part, if it fits. Where `intent` puts a key that `last` deletes, the
 * deletion wins.
 */
function asSinglePart(
  { guards, intent = [], last }: TreeRemoval,
  all: Belongings,
): Part | undefined {
  if (!last) return undefined;
  const writes = [...intent, ...last.writes];
  return withBelongings({ ...last, guards: [...guards, ...last.guards], writes }, all);
}

/** Stages 1 and 2. Returns whether all belongings are gone. */
async function* deleteBelongings(
  store: Store,
  tree: TreeRemoval,
  fewBelongings: Belongings | undefined,
): AsyncGenerator<void, boolean> {
  const { id, guards, intent = [] } = tree;
  const firstWrites = [put(removingKey(id), WITH_STEPS.encode({})), ...intent];
  // Few belongings go in one commit of several parts. Each part repeats all guards, so this works
  // only if no guard is on a key that one of the parts deletes.
  if (fewBelongings?.guards.every(({ key }) => !fewBelongings.keys.includes(key))) {
    const writes = [...firstWrites, ...fewBelongings.keys.map(del)];
    return commitAll(store, [...guards, ...fewBelongings.guards], writes);
  }
  if (!(await beginRemoval(store, tree, firstWrites))) return false;
  const whileRemoving = [keyPresent(removingKey(id))];
  let deletes: Write[] = [];
  for await (const keys of keysInOrder(store, id)) {
    if (deletes.length + keys.length > DELETIONS_MAX) {
      if (!(await commitAll(store, whileRemoving, deletes))) return false;
      deletes = [];
      yield;
    }
    deletes.push(...keys.map(del));
  }
  return commitAll(store, whileRemoving, deletes);
}

/** Stage 1: commits `writes` unless the removal is held up. Returns whether it may go on. */
async function beginRemoval(
  store: Store,
  { id, guards }: TreeRemoval,
  writes: readonly Write[],
): Promise<boolean> {
  const undoGuards: Guard[] = [];
  const hasRoomForGuard = () => undoGuards.length < UNDO_GUARDS_MAX;
  const hookAncestors = new Set<string>();
  for await (const below of tasksBelow(store, id)) {
    if (!stepEnded(below)) return false;
    for (const ancestor of ancestorsIfHooked(id, below)) hookAncestors.add(ancestor);
    if (mayBeRetried(below) && hasRoomForGuard()) undoGuards.push(stateAsRead(below.task));
  }
  if (await anyHasNoUndoMarker(store, hookAncestors)) return false;
  const unmarked = hookAncestors.has(id) ? [keyAbsent(noUndoKey(id))] : [];
  const part = { guards: [...guards, ...undoGuards, ...unmarked], writes };
  const [result] = await store.commit([part]);
  if (!result?.applied) return false;
  if (hasRoomForGuard()) return true;
  // Some steps may have had no guard, so check that none was retried before the commit.
  for await (const below of tasksBelow(store, id)) {
    if (!stepEnded(below)) return false;
  }
  return true;
}

/** The keys of all belongings, children first. The keys of one group must be deleted together. */
async function* keysInOrder(store: Store, id: string): AsyncGenerator<readonly string[], void> {
  const source = new PageReader(store);
  const parents: { readonly id: string; readonly keys: readonly string[] }[] = [];
  for await (const below of tasksBelow(store, id)) {
    const keys = keysOf(below);
    if (hasSteps(below.task.state)) parents.push({ id: below.task.id, keys });
    else yield keys;
  }
  for (const parent of parents.reverse()) {
    yield* storedSteps(source, parent.id);
    yield [...flagKeysOf(parent.id), ...parent.keys];
  }
  yield* storedSteps(source, id);
  yield [notificationKey(id)];
}

/** The keys of the records of a task's steps and signals, page by page. */
async function* storedSteps(source: RangeSource, id: string): AsyncGenerator<string[], void> {
  for (const family of familiesRemovedBy("tree")) {
    const range = prefixRange(`${PREFIX[family]}${id}#`);
    const pages = pagesOf(source, range, { limit: PAGE_SIZE[family], keysOnly: true });
    for await (const { entries } of pages) yield entries.map(({ key }) => key);
  }
}

/** Commits all writes at once if the guards hold, else none. */
async function commitAll(
  store: Store,
  guards: readonly Guard[],
  writes: readonly Write[],
): Promise<boolean> {
  const parts: Part[] = [];
  for (let from = 0; from < writes.length; from += PART_OPS_MAX) {
    parts.push({ guards, writes: writes.slice(from, from + PART_OPS_MAX) });
  }
  const results = parts.length === 0 ? [] : await store.commit(parts);
  return results.every(({ applied }) => applied);
}
