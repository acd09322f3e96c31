/**
 * Removes a tree: an ended task, all tasks below it, and the records of their steps. Retention,
 * `remove`, `erase` and the Beat differ only in the {@link TreeRemoval} that they pass.
 *
 * Nothing is removed before all of them have ended. A tree that fits one part is removed by that
 * part, which only deletes, so a full etcd accepts it.
 *
 * For a larger one, `removing/{id}` is written, after which the task cannot be retried; it also
 * guards all further deletions. If little belongs to the task, the same commit deletes all of that.
 * Otherwise children are deleted before their parents, so that if the process dies half way, the
 * next one finds the rest. The commit that removes the task itself, last of all, deletes
 * `removing/{id}` as well.
 *
 * A step whose undo has failed can be retried until `removing/{id}` exists. So the commit that
 * writes that key is also guarded by the states of such steps.
 *
 * For a top-level task, the first commit is a recorded intent ({@link removalOf}): readers no
 * longer show the task, and the Beat finishes the removal if its caller dies.
 */

import { PART_OPS_MAX } from "../../store/limits.ts";
import { PageReader, type RangeSource } from "../../store/page-reader.ts";
import { del, type Guard, keyPresent, type Part, put, type Write } from "../../store/part.ts";
import { pagesOf, prefixRange } from "../../store/range.ts";
import type { PartResult, Store } from "../../store/store.ts";
import { progressWrite } from "../attempts/progress.ts";
import { taskAsRead } from "../changes/change.ts";
import { familiesRemovedBy, PREFIX, type RemovedBy } from "../keys/families.ts";
import { bellKey, removingKey } from "../keys/step-keys.ts";
import { tasksBelow } from "../read/steps-of.ts";
import { isBeingRemoved, type StoredTask } from "../read/task-reader.ts";
import { currentState, hasSteps } from "../records/current.ts";
import { failedEntry } from "../records/index-entries.ts";
import { WITH_STEPS } from "../records/task-format.ts";
import { overWrite } from "../steps/over.ts";
import {
  aboveHooks,
  type Belongings,
  isAnyMarked,
  keysOf,
  markersOf,
  mayBeRetried,
  readBelongings,
  stepEnded,
  unretried,
  withBelongings,
} from "./belongings.ts";
import { removePart } from "./remove-part.ts";

/** Most deletions per commit, a small share of the store's time. */
export const DELETIONS_MAX = 200;

/** With more failed undos than this, their guards may not fit into one part. */
const UNDO_GUARDS_MAX = 20;

/** Entries per read. An entry under `mail/` may have 150 kB. */
const PAGE: Record<RemovedBy<"tree">, number> = { step: DELETIONS_MAX, mail: 50 };

/** An ended task as it was read, and what its removal writes. */
export interface TreeRemoval {
  readonly id: string;
  /** Guards that hold while the task is as it was read. */
  readonly guards: readonly Guard[];
  /** Further writes of the first commit. */
  readonly intent?: readonly Write[];
  /** Removes the task itself. A caller with many trees omits it, and commits these together. */
  readonly last?: Part;
}

/** How far a removal has come. */
export interface RemovedTree {
  /** Whether everything that belongs to the task is gone. */
  readonly isEmpty: boolean;
  /** The result of `last`, if that was committed. */
  readonly result?: PartResult | undefined;
}

/**
 * The writes that hide a task. The marker is in its progress, which every reader of the task gets,
 * and every release removes with it.
 */
export function hidingWrites(task: StoredTask): Write[] {
  if (isBeingRemoved(task)) return [];
  const state = currentState(task.spec, task.state);
  const { attempt, at } = state;
  const progress = progressWrite(task.id, {
    percent: 0,
    silent: 1,
    attempt,
    at,
    removing: task.stateRevision,
  });
  return state.state === "failed" ? [progress, del(failedEntry(task.spec, state).key)] : [progress];
}

/** The removal of an ended top-level workflow that a caller asks for, with further writes. */
export function removalOf(task: StoredTask, also: readonly Write[] = []): TreeRemoval {
  const { id } = task;
  const hiding = hidingWrites(task);
  const intent = hiding.length > 0 ? [...hiding, overWrite(id, task.state?.at ?? 0)] : [];
  return { id, guards: taskAsRead(task), intent: [...intent, ...also], last: removePart(task) };
}

/** Removes a tree, unless one of its tasks is active or a guard fails. */
export async function removeTree(store: Store, tree: TreeRemoval): Promise<RemovedTree> {
  for (const removal = removingTree(store, tree); ; ) {
    const { done, value } = await removal.next();
    if (done) return value;
  }
}

/** Like {@link removeTree}, and yields between the commits of a large tree. */
export async function* removingTree(
  store: Store,
  tree: TreeRemoval,
): AsyncGenerator<void, RemovedTree> {
  const belongings = await readBelongings(store, tree.id, DELETIONS_MAX);
  if (belongings && !belongings.ended) return { isEmpty: false };
  const whole = belongings && wholePart(tree, belongings);
  if (whole) {
    const [result] = await store.commit([whole]);
    return { isEmpty: result?.applied === true, result };
  }
  const isEmpty = yield* deleteBelongings(store, tree, belongings);
  const [result] = isEmpty && tree.last ? await store.commit([tree.last]) : [];
  return { isEmpty, result };
}

/** The whole removal in one part, if it fits. `last` deletes what `intent` would put. */
function wholePart({ guards, intent = [], last }: TreeRemoval, all: Belongings): Part | undefined {
  if (!last) return undefined;
  const writes = [...intent, ...last.writes];
  return withBelongings({ ...last, guards: [...guards, ...last.guards], writes }, all);
}

async function* deleteBelongings(
  store: Store,
  task: TreeRemoval,
  belongings: Belongings | undefined,
): AsyncGenerator<void, boolean> {
  const { id, guards, intent = [] } = task;
  const first = [put(removingKey(id), WITH_STEPS.encode({})), ...intent];
  // Each part has all guards, so they must not name a key that one of the parts deletes.
  if (belongings?.guards.every(({ key }) => !belongings.keys.includes(key))) {
    const writes = [...first, ...belongings.keys.map(del)];
    return commitAll(store, [...guards, ...belongings.guards], writes);
  }
  if (!(await beginRemoval(store, task, first))) return false;
  const begun = [keyPresent(removingKey(id))];
  let deletes: Write[] = [];
  for await (const keys of keysInOrder(store, id)) {
    if (deletes.length + keys.length > DELETIONS_MAX) {
      if (!(await commitAll(store, begun, deletes))) return false;
      deletes = [];
      yield;
    }
    deletes.push(...keys.map(del));
  }
  return commitAll(store, begun, deletes);
}

/** Commits `first` if all tasks below have ended. Returns whether they may be deleted now. */
async function beginRemoval(
  store: Store,
  { id, guards }: TreeRemoval,
  first: readonly Write[],
): Promise<boolean> {
  const undos: Guard[] = [];
  const hooked = new Set<string>();
  for await (const below of tasksBelow(store, id)) {
    if (!stepEnded(below)) return false;
    for (const above of aboveHooks(id, below)) hooked.add(above);
    if (!mayBeRetried(below) || undos.length > UNDO_GUARDS_MAX) continue;
    undos.push(unretried(below));
  }
  if (await isAnyMarked(store, hooked)) return false;
  const [result] = await store.commit([{ guards: [...guards, ...undos], writes: first }]);
  if (!result?.applied) return false;
  if (undos.length <= UNDO_GUARDS_MAX) return true;
  // Some steps had no guard. If one was retried, the removal goes on once it has ended again.
  for await (const below of tasksBelow(store, id)) {
    if (!stepEnded(below)) return false;
  }
  return true;
}

/** The keys of all that belongs to a task, children first, in groups that go in one commit. */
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
    yield [...markersOf(parent.id), ...parent.keys];
  }
  yield* storedSteps(source, id);
  yield [bellKey(id)];
}

/** The keys of a task's step records and mail, page by page. */
async function* storedSteps(source: RangeSource, id: string): AsyncGenerator<string[], void> {
  for (const family of familiesRemovedBy("tree")) {
    const range = prefixRange(`${PREFIX[family]}${id}#`);
    const pages = pagesOf(source, range, { limit: PAGE[family], keysOnly: true });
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
