/**
 * Removes what belongs to a task besides its own records: all tasks below it, and the records of
 * its steps. They exist exactly as long as the task does.
 *
 * Nothing is removed before all of them have ended. Then `removing/{id}` is written, after which
 * the task cannot be retried; it also guards all further deletions. If little belongs to the task,
 * the same commit deletes everything. Otherwise children are deleted before their parents, so that
 * if the process dies half way, the next one finds the rest. The commit that removes the task
 * itself, last of all, deletes `removing/{id}` as well.
 */

import { PART_OPS_MAX } from "../store/limits.ts";
import { PageReader, type RangeSource } from "../store/page-reader.ts";
import { del, type Guard, keyPresent, type Part, put, type Write } from "../store/part.ts";
import { pagesOf } from "../store/range.ts";
import { readingSince } from "../store/read-since.ts";
import type { Revision, Store } from "../store/store.ts";
import { keysOf, readBelongings, stepEnded } from "./belongings.ts";
import { bellKey, mailRange, overKey, removingKey, stepRange } from "./keys/step-keys.ts";
import { tasksBelow } from "./read/steps-of.ts";
import { WITH_STEPS } from "./records/form.ts";

/** Most deletions per commit, a small share of the store's time. */
export const DELETIONS_MAX = 200;

/** Mail entries per read: each may have 150 kB. */
const MAIL_PAGE = 50;

/** An ended task as it was read. */
export interface EndedTask {
  readonly id: string;
  /** The revision of its end, or a later one: earlier reads may miss some of its steps. */
  readonly since: Revision;
  /** Guards that hold while the task is as it was read. */
  readonly guards: readonly Guard[];
}

/** Removes everything that belongs to an ended task. Returns whether all of it is gone. */
export async function removeSteps(store: Store, task: EndedTask): Promise<boolean> {
  const { id, since, guards } = task;
  const note = put(removingKey(id), WITH_STEPS.encode({}));
  const few = await readBelongings(store, id, since, DELETIONS_MAX);
  if (few) return few.ended && commitAll(store, guards, [note, ...few.keys.map(del)]);
  for await (const below of tasksBelow(store, id, { since })) if (!stepEnded(below)) return false;
  return (await commitAll(store, guards, [note])) && removeMany(store, task);
}

/** Removes, in several commits, what belongs to a task whose `removing/{id}` is written. */
async function removeMany(store: Store, { id, since }: EndedTask): Promise<boolean> {
  const guards = [keyPresent(removingKey(id))];
  const source = readingSince(new PageReader(store), since);
  let deletes: Write[] = [];
  const remove = async (keys: readonly string[]) => {
    const full = deletes.length + keys.length > DELETIONS_MAX;
    const held = !full || (await commitAll(store, guards, deletes));
    if (full) deletes = [];
    for (const key of keys) deletes.push(del(key));
    return held;
  };
  const forget = async (owner: string) => {
    for await (const keys of storedSteps(source, owner)) if (!(await remove(keys))) return false;
    return remove([bellKey(owner), overKey(owner)]);
  };
  const parents: { readonly id: string; readonly keys: readonly string[] }[] = [];
  for await (const below of tasksBelow(store, id, { since })) {
    const keys = keysOf(below);
    if (below.task.state?.steps === 1) parents.push({ id: below.task.id, keys });
    else if (!(await remove(keys))) return false;
  }
  for (const parent of parents.reverse()) {
    if (!(await forget(parent.id)) || !(await remove(parent.keys))) return false;
  }
  return (await forget(id)) && commitAll(store, guards, deletes);
}

/** The keys of a task's step records and mail, page by page. */
async function* storedSteps(source: RangeSource, id: string): AsyncGenerator<string[], void> {
  const steps = pagesOf(source, stepRange(id), { limit: DELETIONS_MAX });
  for (const pages of [steps, pagesOf(source, mailRange(id), { limit: MAIL_PAGE })]) {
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
